# An append without a condition is stored like other records, so a large one is split into several batches.
# in node/src/server
# with --appends
s/self\.log\.append_atomic_batch(.*)$/if append.if_next.is_none() { self.log.append_batch(\&self.claim, \&batch) } else { & }/
