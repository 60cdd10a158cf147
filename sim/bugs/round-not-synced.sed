# A round of the commit journal is acknowledged without its sync.
# in store/src/journal
s/\(let synced = self\.counters\.time_sync(&\*self\.options\.clock, \)|| open\.sync());/\1|| Ok::<(), io::Error>(()));/
