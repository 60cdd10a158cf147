//! Many seeds of each simulation.

mod appends;
mod bucket;
mod members;
mod seeds;
