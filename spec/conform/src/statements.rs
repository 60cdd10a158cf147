//! The numbered statements and their tags, from the embedded pages of the specification.

use std::fmt;
use std::sync::LazyLock;

use clap::ValueEnum;

macro_rules! pages {
    ($($name:literal)+) => { &[$(($name, include_str!(concat!("../../", $name, ".md")))),+] };
}

const PAGES: &[(&str, &str)] = pages![
    "01-invariants" "02-types" "03-frames" "04-handshake" "05-streams" "06-flow" "07-batch" "08-disk"
    "09-position" "10-publish" "11-errors" "12-limits" "13-status" "14-filters" "15-extending" "16-values"
    "17-cursors" "18-patterns" "19-administration" "20-partitions" "21-minimal" "22-members" "23-workers"
    "24-tls" "25-holders" "26-bucket" "27-takeover" "28-files" "29-append" "30-fleets" "31-http"
    "32-removal" "33-keys" "34-journal" "35-worker" "37-relays" "38-reference"
];

const CLIENTS: [Role; 4] = [Role::Receiver, Role::Publisher, Role::Worker, Role::Caller];

/// A part that a program plays, and for which it has to keep statements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Role {
    /// A client that receives a channel.
    Receiver,
    /// A client that publishes to a channel.
    Publisher,
    /// A client that does the jobs of a channel.
    Worker,
    /// A client that sends jobs and waits for their results.
    Caller,
    /// The side that has the channels.
    Node,
    /// A member of a cluster.
    Member,
    /// A program that reads or writes a stored format.
    Store,
    /// Whoever writes a later version of the specification.
    Author,
}

/// How a statement binds a [`Role`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Level {
    /// Every implementation of the role keeps it.
    Required,
    /// It belongs to a feature that may be left out, and binds those that have the feature.
    Optional,
    /// It says what the reference implementation does.
    Descriptive,
}

impl fmt::Display for Level {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// A numbered statement of the specification.
#[derive(Debug)]
#[non_exhaustive]
pub struct Statement {
    /// Its number, such as `NC-FRM-001`.
    pub id: &'static str,
    /// The name of its page, such as `03-frames`.
    pub page: &'static str,
    /// Its paragraph, without the number and the tag.
    pub text: String,
    levels: Vec<(Role, Level)>,
}

impl Statement {
    /// Returns `None` if the statement does not apply to the role.
    pub fn level(&self, role: Role) -> Option<Level> {
        self.levels.iter().find(|(other, _)| *other == role).map(|(_, level)| *level)
    }

    /// Parses a paragraph from after its `**[` on.
    fn parse(page: &'static str, rest: &'static str) -> Result<Statement, String> {
        let lines: Vec<_> = rest.lines().take_while(|line| !line.is_empty()).collect();
        let first = lines.first().copied().unwrap_or_default();
        let (id, tagged) = first.split_once("]** *(").ok_or_else(|| format!("no tag: {first}"))?;
        let (tag, beginning) =
            tagged.split_once(")* ").ok_or_else(|| format!("no end of the tag: {first}"))?;
        let levels = parse_tag(tag).map_err(|why| format!("{id}: {why}"))?;
        Ok(Statement { id, page, text: [&[beginning], &lines[1..]].concat().join("\n"), levels })
    }
}

/// Parses a tag such as `receiver, worker: required; node: optional`.
fn parse_tag(tag: &str) -> Result<Vec<(Role, Level)>, String> {
    let mut levels: Vec<(Role, Level)> = Vec::new();
    for group in tag.split("; ") {
        let (names, level) = group.split_once(": ").ok_or("a level is missing")?;
        for name in names.split(", ") {
            let roles = match name {
                "client" => CLIENTS.to_vec(),
                "all" => [&CLIENTS[..], &[Role::Node]].concat(),
                name => vec![Role::from_str(name, false)?],
            };
            for role in roles {
                ensure!(levels.iter().all(|(other, _)| *other != role), "{name} repeats a role");
                levels.push((role, Level::from_str(level, false)?));
            }
        }
    }
    Ok(levels)
}

/// All statements, in the order of the pages.
pub fn statements() -> &'static [Statement] {
    static STATEMENTS: LazyLock<Vec<Statement>> = LazyLock::new(|| {
        let parsed = PAGES
            .iter()
            .flat_map(|(page, text)| text.split("\n**[").skip(1).map(|rest| Statement::parse(page, rest)));
        parsed.collect::<Result<_, _>>().expect("each embedded statement has a valid tag")
    });
    &STATEMENTS
}

/// Returns the text of the statement with this id.
pub fn statement(id: &str) -> Option<String> {
    statements().iter().find(|statement| statement.id == id).map(|statement| statement.text.clone())
}
