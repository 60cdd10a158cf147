//! Runs [`netchan_fuzz::batch_stream`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::batch_stream(data));
