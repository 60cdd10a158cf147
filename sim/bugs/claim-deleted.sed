# A clean-up deletes claims like other entries.
# in proto/src/bucket
# with --bucket
s/let claims = self\.claims\.iter()/&.take(0)/
