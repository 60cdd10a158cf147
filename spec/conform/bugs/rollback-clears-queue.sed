# A rollback also discards the queued records before it.
# in core/receiver.py
# only receiver/
s/^\( *\)self._report(Truncated(end), /\1self._queue.clear()\n&/
