# A clean-up keeps only half of the history.
# in proto/src/bucket
# with --bucket
s/self\.history\.as_nanos()/& \/ 2/
