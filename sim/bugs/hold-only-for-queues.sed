# Limits and the cleaning remove records that a cursor holds, unless the channel is a queue.
# in store/src/log
s/\(Cause::Cleaning { \.\. } if \)\(!pins\.is_pinned(&this, before, is_queue) => true,\)/\1!is_queue || \2/
