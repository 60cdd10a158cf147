# The cleaner moves a record although a newer one of its key is queued.
# in store/src/log/keys
# with --keys
s/for_each(|(_, at)| is_doubtful\[\*at\] = true)/for_each(|(_, at)| is_doubtful[*at] = false)/
