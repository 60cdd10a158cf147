# The node forgets the time at which a stream that publishes needs its next turn.
# in node/src/server
s/Summary { deadline: stream\.deadline(),/Summary { deadline: None,/
