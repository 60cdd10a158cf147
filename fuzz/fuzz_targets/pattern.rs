//! Runs [`netchan_fuzz::pattern`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::pattern(data));
