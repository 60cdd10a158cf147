//! Runs [`netchan_fuzz::filter`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::filter(data));
