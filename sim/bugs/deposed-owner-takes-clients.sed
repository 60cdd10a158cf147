# An owner that wakes up after a takeover tells new clients its old state.
# in node/src/core
# with --takeover
s/|(_, replica)| !replica.is_sole_owner())/|(_, replica)| !replica.is_sole_owner() \&\& false)/
