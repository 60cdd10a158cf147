//! Runs [`netchan_fuzz::csv`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::csv(data));
