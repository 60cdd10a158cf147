//! Runs the test at the end of each example.
#![cfg(all(feature = "json", feature = "postcard", feature = "encryption"))]

#[path = "../examples/account.rs"]
mod account;
#[path = "../examples/capitalize.rs"]
mod capitalize;
#[path = "../examples/fan_out.rs"]
mod fan_out;
#[path = "../examples/hello.rs"]
mod hello;
#[path = "../examples/mixing.rs"]
mod mixing;
#[allow(dead_code, reason = "its test does not call `main`")]
#[path = "../examples/pickup.rs"]
mod pickup;
#[path = "../examples/pipeline.rs"]
mod pipeline;
#[path = "../examples/rewind.rs"]
mod rewind;
#[path = "../examples/sensor.rs"]
mod sensor;
#[path = "../examples/stage.rs"]
mod stage;
#[path = "../examples/typed.rs"]
mod typed;
#[allow(dead_code, reason = "its test does not call `main`")]
#[path = "../examples/typed_rate.rs"]
mod typed_rate;
