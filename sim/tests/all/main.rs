//! The tests of the simulator, in one binary.

mod bucket;
mod members;
mod seeds;
