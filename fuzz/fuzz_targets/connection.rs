//! Runs [`netchan_fuzz::connection`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::connection(data));
