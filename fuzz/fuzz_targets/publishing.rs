//! Runs [`netchan_fuzz::publishing`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::publishing(data));
