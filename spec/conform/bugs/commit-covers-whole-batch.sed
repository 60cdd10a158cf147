# The position includes the records of a batch that the program has not taken.
# in core/receiver.py
# only receiver/
s/replace(self._taken, offset=self.ready\[0\].offset)/self._taken/
