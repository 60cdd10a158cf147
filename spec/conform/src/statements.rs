//! The texts of the numbered statements, from the embedded pages of the specification.

macro_rules! pages {
    ($($name:literal),+) => { &[$(include_str!(concat!("../../", $name, ".md"))),+] };
}

const PAGES: &[&str] = pages![
    "01-invariants",
    "02-types",
    "03-frames",
    "04-handshake",
    "05-streams",
    "06-flow",
    "07-batch",
    "09-position",
    "10-publish",
    "11-errors",
    "12-limits",
    "14-filters",
    "15-extending",
    "17-cursors",
    "18-patterns",
    "21-minimal",
    "23-workers",
    "29-append"
];

/// Returns the text of the statement with this id, if it is on a page that the cases cover.
pub fn statement(id: &str) -> Option<String> {
    let label = format!("**[{id}]** ");
    let (_, rest) = PAGES.iter().find_map(|page| page.split_once(&label))?;
    Some(rest.lines().take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n"))
}
