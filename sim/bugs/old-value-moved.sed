# The cleaner moves a record although a newer one of its key is queued.
# in store/src/log/keys
# with --keys
s/self\.is_doubtful\[\*number\] = true;/self.is_doubtful[*number] = false;/
