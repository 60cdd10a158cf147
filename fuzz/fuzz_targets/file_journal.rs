//! Runs [`netchan_fuzz::file_journal`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::file_journal(data));
