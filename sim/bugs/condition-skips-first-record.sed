# A condition on keys overlooks the record right at its position, so an append succeeds although its key has changed.
# in store/src/log/keys
# with --keys
s/let Some(mut later) = recent\.since(since\.offset) else {/let Some(mut later) = recent.since(since.offset.plus(1)) else {/
