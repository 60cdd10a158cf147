# After a lost connection the node looks for calls only after the end of the channel, and stores them again.
# in node/src/client
s/(first, from.min(next))/(first, from.max(next))/
