# A receiver by pattern with a cursor is told that it has missed deletions although none of the dropped ones matched its pattern.
# in store/src/state_log
/^ *&& name\.as_str()\.starts_with(stored\.pattern\.prefix())$/d
/^ *&& stored\.pattern\.matcher()\.covers(&name)$/d
