//! Runs [`netchan_fuzz::key_file`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::key_file(data));
