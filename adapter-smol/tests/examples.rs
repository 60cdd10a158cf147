//! Runs the test at the end of each example.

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
#[cfg(all(feature = "json", feature = "encryption"))]
#[path = "../examples/typed.rs"]
mod typed;
