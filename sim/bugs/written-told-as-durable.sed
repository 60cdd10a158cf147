# In a channel that does not sync each commit, a publisher is told that records are durable once they are written.
# in node/src/server/publish_stream
s/match level == AckLevel::Durable || ack\.is_atomic {/match self.is_sync || ack.is_atomic {/
