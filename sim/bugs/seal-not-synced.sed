# A seal is reported as durable without a sync, so the channel is open again after a power cut.
# in store/src/log
/fn seal(&mut self, log: &LogCore, now: Timestamp) {/,/^    }/ {/^ *log\.sync_segment(&\*file)?;$/d}
