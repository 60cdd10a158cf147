# A publisher that sleeps on a shared link is not woken by its queue.
# in node/src/client/publisher/link
s/if let Some(index) = self\.wake(number) {/if let Some(index) = self.awake.iter().position(|it| it.number == number) {/
