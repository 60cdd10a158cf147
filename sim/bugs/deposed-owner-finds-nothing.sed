# An owner that finds itself deposed during a lookup answers that there are no records, instead of leaving the lookup to the new owner.
# in node/src/core
# with --takeover
s/Err(LogError::NotOwner) => Ok(None),/Err(LogError::NotOwner) => Ok(Some(LookupReply::new(netchan_proto::Position { log: log.id(), epoch: log.epoch_before(log.visible()), offset: log.visible() }))),/
