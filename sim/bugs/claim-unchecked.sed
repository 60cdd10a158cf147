# A claim counts although a later checkpoint exists.
# in proto/src/bucket
# with --bucket
s/newest(&outcome) > claim\.number/claim.number == 0/
