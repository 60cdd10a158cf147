# A condition whose position is older than the keys in memory holds although the index has a newer record.
# in store/src/log/keys
# with --keys
s/&& search\.newest(&view, &keys, since\.offset)?\.iter()\.all(Option::is_none)/\&\& search.newest(\&view, \&keys, since.offset).is_ok()/
