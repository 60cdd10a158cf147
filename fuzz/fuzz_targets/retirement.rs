//! Runs [`netchan_fuzz::retirement`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::retirement(data));
