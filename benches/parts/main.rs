//! Benchmarks of single parts: `cargo bench -p netchan-benches --bench parts [FILTER]`.

mod connection;
mod filter;
mod format;
mod log;

criterion::criterion_main!(connection::benches, filter::benches, format::benches, log::benches);
