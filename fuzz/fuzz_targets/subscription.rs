//! Runs [`netchan_fuzz::subscription`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::subscription(data));
