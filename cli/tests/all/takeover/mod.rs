//! Clients go on with the node that has taken over: by a list of addresses, and by name in a cluster.

mod clients;
