# A receiver is not told that records it asked for are gone.
# in node/src/client/receiver
s/Some(self\.report(gap, reconnect))/{ let _ = gap; None }/
