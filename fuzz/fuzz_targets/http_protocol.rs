//! Runs [`netchan_fuzz::http_protocol`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::http_protocol(data));
