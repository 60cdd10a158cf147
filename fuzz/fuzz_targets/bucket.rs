//! Runs [`netchan_fuzz::bucket`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::bucket(data));
