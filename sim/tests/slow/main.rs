//! Many seeds of each simulation.

mod appends;
mod bucket;
#[cfg(unix)] // its programs share a data directory
mod life;
mod members;
mod seeds;
