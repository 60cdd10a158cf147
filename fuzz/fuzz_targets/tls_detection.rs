//! Runs [`netchan_fuzz::tls_detection`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::tls_detection(data));
