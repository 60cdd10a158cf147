//! The tests of the simulator, in one binary.

mod members;
mod seeds;
