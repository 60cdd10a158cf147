# The announcement of another log under a known name is ignored.
# in core/subscriber.py
# only receiver/
s/if name in self._parts and self._parts\[name\].log != log:/if False:/
