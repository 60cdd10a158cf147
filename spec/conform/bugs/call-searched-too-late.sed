# A repeated call names the latest end of the channel.
# in core/caller.py
# only publisher/
s/min(call.stored_from, self._end)/self._end/
