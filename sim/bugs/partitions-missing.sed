# A sender that opens an existing partition does not create the missing ones.
# in store/src/store
s/^        self\.create_partitioned(&base, count, options)$/if self.open_existing(name)?.is_some() { return Ok(()); } &/
