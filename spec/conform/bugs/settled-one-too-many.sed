# Settled also drops the answer after those that it counts.
# in core/worker.py
# only worker/
s/next(iter(self._unsettled)) <= count:/next(iter(self._unsettled)) <= count + 1:/
