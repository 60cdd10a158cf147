//! Commands say so when they did less than was asked, and their advice works.

mod filters;
mod nodes;
mod output;
mod sending;
mod starts;
mod values;

#[track_caller]
fn assert_says(stderr: &str, texts: &[&str]) {
    for text in texts {
        assert!(stderr.contains(text), "{text:?} in: {stderr}");
    }
}
