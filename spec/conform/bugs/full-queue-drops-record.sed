# A record that finds the queue full is dropped.
# in blocking.py
# only publisher/
/self._wait(partial(self._session.send, /d
