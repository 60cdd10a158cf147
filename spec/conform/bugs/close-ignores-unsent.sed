# Records that were never sent do not hold up a close without a connection.
# in core/sender.py
# only publisher/
s/return self.queued - self.acknowledged/return self._published - self.acknowledged/
