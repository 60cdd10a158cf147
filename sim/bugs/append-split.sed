# An append without a condition is stored like other records, so a large one is split into several batches.
# in node/src/server
s/self\.log\.append_published(.*)$/if append.if_next.is_none() \&\& append.keys_unchanged.is_empty() { self.log.append_batch(\&self.claim, plain) } else { & }/
