# Changes are acknowledged when their entry is sent, and not when the bucket has it.
# in store/src/bucket
# with --bucket
s/self\.appending = count;/& self.drafts.range(..count).for_each(|draft| self.tracker.confirm(draft.ticket.unwrap_or_default()));/
