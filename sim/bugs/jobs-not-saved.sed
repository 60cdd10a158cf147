# Jobs are handed out before that is stored.
# in node/src/server
s/group.save(self.now, node.job_clock().moment()).map_err(error_frame)?;/if worked.messages.is_empty() { group.save(self.now, node.job_clock().moment()).map_err(error_frame)?; }/
