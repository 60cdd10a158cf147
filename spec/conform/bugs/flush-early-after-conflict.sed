# After a conflict, flush waits for too few records.
# in core/sender.py
# only publisher/
s/return self.queued + self._withdrawn/return self.queued/
