//! Runs [`netchan_fuzz::encoding`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::encoding(data));
