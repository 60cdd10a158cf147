//! Runs [`netchan_fuzz::relay`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::relay(data));
