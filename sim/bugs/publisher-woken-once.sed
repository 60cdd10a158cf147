# The log can wake a stream that publishes to the node only once.
# in node/src/server
/^ *entry\.waker\.on_taken();$/d
