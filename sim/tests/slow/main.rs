//! Many seeds of each simulation.

mod bucket;
#[cfg(unix)] // its programs share a data directory
mod life;
mod links;
mod members;
