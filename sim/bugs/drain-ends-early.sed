# A node ends the stream of a stopping worker that still has jobs, so these are done again after a clean stop.
# in node/src/server
s/if self\.is_draining && !self\.group\.holds_any(self\.worker) {/if self.is_draining {/
