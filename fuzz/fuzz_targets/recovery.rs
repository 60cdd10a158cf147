//! Runs [`netchan_fuzz::recovery`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::recovery(data));
