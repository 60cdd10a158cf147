//! The links of the manual lead to files and headings that exist.

use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

use super::repository;

/// The anchors of a page's headings, as Markdown viewers derive them.
fn anchors(page: &Path) -> Vec<String> {
    let text = fs::read_to_string(page).unwrap().to_lowercase();
    let headings = text.lines().filter(|line| line.starts_with('#')).filter_map(|line| line.split_once(' '));
    let is_dropped = |c: char| !c.is_alphanumeric() && !"-_".contains(c);
    headings.map(|(_, heading)| heading.replace(' ', "-").replace(is_dropped, "")).collect()
}

/// The Markdown files below `dir`, without those in build directories and hidden ones.
fn pages(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in dir.read_dir().unwrap().map(Result::unwrap) {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.ends_with(".md") {
            found.push(entry.path());
        } else if entry.file_type().unwrap().is_dir()
            && !["node_modules", "target", "venv"].contains(&&*name)
            && !name.starts_with('.')
        {
            found.extend(pages(&entry.path()));
        }
    }
    found
}

#[test]
fn the_index_lists_every_page_of_the_manual() {
    let index = super::read_page("docs/README.md");
    for page in pages(&repository().join("docs")) {
        let name = page.file_name().unwrap().to_str().unwrap();
        assert!(name == "README.md" || index.contains(&format!("]({name})")), "{name}");
    }
}

#[test]
fn every_link_has_a_target() {
    let relative_link = Regex::new(r"\]\(([^:#)]*)#?([^:)]*)\)").unwrap();
    let mut count = 0;
    for page in pages(&repository()) {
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
