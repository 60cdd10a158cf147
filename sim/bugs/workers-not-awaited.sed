# A shutdown closes the senders while its workers still have jobs.
# in node/src/driver/node_runtime
/workers\.wait(began/d
s/in \[workers, publishers\]/in [publishers]/
