# A clean-up keeps only half of the history.
# in proto/src/bucket
# with --bucket
s/-nanos(self\.history)/& \/ 2/
