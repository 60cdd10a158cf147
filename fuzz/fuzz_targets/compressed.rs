//! Runs [`netchan_fuzz::compressed`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::compressed(data));
