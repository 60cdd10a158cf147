"""The protocol without IO: bytes, time and random numbers come from the caller.

`session` describes the loop that drives the state machines of `sender`, `receiver`, `worker` and `caller`.
`publisher` and `subscriber` combine those of several logs, for partitions and patterns. `lookup` finds keys.
"""
