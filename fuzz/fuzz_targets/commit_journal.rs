//! Runs [`netchan_fuzz::commit_journal`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::commit_journal(data));
