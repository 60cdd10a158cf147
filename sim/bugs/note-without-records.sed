# A pending note counts although the log lacks its records.
# in store/src/state_log
s/notes\.settle(claim\.next_sequence)/notes.settle(u64::MAX)/
