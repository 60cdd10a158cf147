# Limits and the cleaning remove records that a cursor holds, unless the channel is a queue.
# in store/src/log
s/_ if !is_needed() => Verdict::Remove,/_ if !is_queue || !is_needed() => Verdict::Remove,/
