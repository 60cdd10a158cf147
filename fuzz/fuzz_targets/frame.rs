//! Runs [`netchan_fuzz::frame`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::frame(data));
