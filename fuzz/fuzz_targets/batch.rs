//! Runs [`netchan_fuzz::batch`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::batch(data));
