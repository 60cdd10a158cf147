# A producer is forgotten once enough others have sent.
# in store/src/state_log
s/mark\.filter(|_| !claim\.is_known)/mark.filter(|_| false)/
