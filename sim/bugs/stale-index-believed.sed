# The file of an index is used although its segment has other batches by now.
# in store/src/log/keys
# with --keys
s/Ok(self\.header(&bytes)\.is_some_and(is_last)\.then_some(head))/{ let _ = is_last; Ok(Some(head)) }/
