# The saved state of a group joins open jobs across finished ones, which are done again when the group is restored.
# in proto/src/groups
s/Some(run) if run\.end == range\.start && (run\.attempts/Some(run) if run.end <= range.start \&\& (run.attempts/
