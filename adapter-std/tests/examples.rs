//! Runs the test at the end of each example.
#![cfg(all(feature = "postcard", feature = "encryption"))]

#[path = "../examples/fan_out.rs"]
mod fan_out;
#[path = "../examples/hello.rs"]
mod hello;
#[path = "../examples/pipeline.rs"]
mod pipeline;
#[path = "../examples/rewind.rs"]
mod rewind;
#[path = "../examples/sensor.rs"]
mod sensor;
#[path = "../examples/typed.rs"]
mod typed;
