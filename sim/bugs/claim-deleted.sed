# A clean-up deletes claims like other entries.
# in proto/src/bucket
# with --bucket
s/checkpoint\.claims\.iter()/&.take(0)/
