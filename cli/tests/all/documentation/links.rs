//! The links of the manual lead to files and headings that exist.

use std::fs;
use std::path::Path;

use regex::Regex;

use super::repository;

/// The anchors of a page's headings, as Markdown viewers derive them.
fn anchors(page: &Path) -> Vec<String> {
    let text = fs::read_to_string(page).unwrap().to_lowercase();
    let headings = text.lines().filter(|line| line.starts_with('#')).filter_map(|line| line.split_once(' '));
    let is_dropped = |c: char| !c.is_alphanumeric() && !"-_".contains(c);
    headings.map(|(_, heading)| heading.replace(' ', "-").replace(is_dropped, "")).collect()
}

#[test]
fn every_link_has_a_target() {
    let relative_link = Regex::new(r"\]\(([^:#)]*)#?([^:)]*)\)").unwrap();
    let files = [repository(), repository().join("docs")].into_iter().flat_map(|dir| dir.read_dir().unwrap());
    let pages = files.map(|file| file.unwrap().path()).filter(|path| path.extension() == Some("md".as_ref()));
    let mut count = 0;
    for page in pages {
        for found in relative_link.captures_iter(&fs::read_to_string(&page).unwrap()) {
            let (link, [file, anchor]) = found.extract();
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            assert!(target.exists(), "{page:?}: {link}");
            assert!(anchor.is_empty() || anchors(&target).contains(&anchor.into()), "{page:?}: {link}");
            count += 1;
        }
    }
    assert!(count > 100, "only {count} links were found");
}
