# After a reconnect, an append is sent without APPEND.
# in core/sender.py
# only publisher/
s/^            if sent.append:$/            if sent.append and sent.end > self._published:/
