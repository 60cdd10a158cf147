# A publisher that sleeps on a shared link does not learn that the connection was replaced.
# in node/src/client/publisher/link
s/self\.awake\.extend(std::mem::take(&mut self\.asleep)\.into_values());/if self.len() == 1 { self.awake.extend(std::mem::take(\&mut self.asleep).into_values()); }/
