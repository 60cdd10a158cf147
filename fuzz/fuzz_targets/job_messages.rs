//! Runs [`netchan_fuzz::job_messages`] with libFuzzer.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| netchan_fuzz::job_messages(data));
