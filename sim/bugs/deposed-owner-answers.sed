# An owner answers lookups although its lease is over.
# in store/src/link
# with --bucket-keys
s/time < self.end/time < self.end || true/
