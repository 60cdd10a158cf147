# Two jobs with the same key are handed out at the same time.
# in proto/src/groups
s/if is_behind \(&& number < UNSTORED \)\?{/if is_behind \&\& number % 2 == 0 \1{/
