//! Runs [`netchan_fuzz::json_fields`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::json_fields(data));
