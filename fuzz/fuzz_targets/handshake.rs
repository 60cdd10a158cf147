//! Runs [`netchan_fuzz::handshake`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::handshake(data));
