# A worker that stops without a connection drops its answers.
# in core/worker.py
# only worker/
s/not (is_open or self._running or self._unsent)/not (is_open or self._running)/
