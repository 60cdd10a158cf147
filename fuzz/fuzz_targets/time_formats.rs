//! Runs [`netchan_fuzz::time_formats`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::time_formats(data));
