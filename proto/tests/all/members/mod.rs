//! Members of a cluster, connected by a simulated network.

mod addresses;
mod finding;
mod fleets;
mod hostile;
mod joining;
mod leaving;
mod messages;
mod net;
mod tokens;
