# A channel that was created between two runs with a cursor begins at the start of the first run.
# in core/subscriber.py
# only receiver/
/self._cursor_found = True/{n;d}
