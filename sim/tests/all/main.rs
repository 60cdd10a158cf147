//! The tests of the simulator, in one binary.

mod appends;
mod bucket;
mod members;
mod seeds;
