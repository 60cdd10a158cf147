//! The embedded files of `cases/`: cases, and the definitions of the steps that they share.

use std::fmt;
use std::sync::LazyLock;

use clap::ValueEnum;

use crate::Profile;
use crate::seeded::Verb;
use crate::syntax::Expression::{self, Literal, Word};
use crate::syntax::{self, Line};

macro_rules! files {
    ($($name:literal),+) => {
        &[$((concat!("cases/", $name, ".txt"), include_str!(concat!("../cases/", $name, ".txt")))),+]
    };
}

const FILES: &[(&str, &str)] = files![
    "steps",
    "connection",
    "client-handshake",
    "client-tls",
    "receiver",
    "publisher",
    "worker",
    "strict",
    "server-handshake",
    "server-receiving",
    "server-publishing",
    "server-appends",
    "server-requests",
    "server-workers"
];

static LIBRARY: LazyLock<Library> = LazyLock::new(|| Library::parse().expect("the embedded cases are valid"));

/// A script or a seeded run that checks one statement in one profile. It is displayed as its name.
#[derive(Debug)]
#[non_exhaustive]
pub struct Case {
    /// The role of the peer.
    pub profile: Profile,
    /// The id of the statement.
    pub statement: &'static str,
    /// The situation that the peer is put in.
    pub title: String,
    /// True if the kit sends something that the peer has to refuse, or to report as an error.
    pub is_negative: bool,
    /// True if the case belongs to the [strict profile](crate::Options::strict).
    pub is_strict: bool,
    pub(crate) steps: Vec<Line>,
    /// A seeded case has this instead of steps.
    pub(crate) verb: Option<Verb>,
}

impl Case {
    /// The word `positive`, `negative`, `strict` or `seeded`, and the name.
    pub fn listed(&self) -> String {
        match (self.is_strict, self.is_negative) {
            _ if self.verb.is_some() => format!("seeded {self}"),
            (true, _) => format!("strict {self}"),
            (false, true) => format!("negative {self}"),
            (false, false) => format!("positive {self}"),
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{} {}", self.profile, self.statement, self.title)
    }
}

pub(crate) struct Definition {
    profile: Profile,
    name: &'static str,
    pub(crate) parameters: Vec<&'static str>,
    pub(crate) steps: Vec<Line>,
}

/// All scripted cases, ordered by profile and statement.
pub fn cases() -> &'static [Case] {
    &LIBRARY.cases
}

pub(crate) fn definition(profile: Profile, name: &str) -> Option<&'static Definition> {
    LIBRARY.definitions.iter().find(|definition| definition.profile == profile && definition.name == name)
}

#[derive(Default)]
struct Library {
    cases: Vec<Case>,
    definitions: Vec<Definition>,
}

impl Library {
    fn parse() -> Result<Library, String> {
        let mut library = Library::default();
        for (file, text) in FILES {
            let mut profiles = Vec::new();
            for block in syntax::parse(file, text)?.chunk_by(|_, next| next.is_indented) {
                let (head, steps) = (&block[0], &block[1..]);
                library.add(head, steps, &mut profiles).map_err(|why| format!("{}: {why}", head.source))?;
            }
        }
        library.cases.sort_by_key(|case| (case.profile, case.statement));
        Ok(library)
    }

    fn add(&mut self, head: &Line, steps: &[Line], profiles: &mut Vec<Profile>) -> Result<(), String> {
        let arguments = &head.arguments.positional[..];
        if head.verb == "profiles" && steps.is_empty() {
            *profiles = words(arguments)?
                .iter()
                .map(|name| Profile::from_str(name, false))
                .collect::<Result<_, _>>()?;
            return Ok(());
        }
        ensure!(!profiles.is_empty() && !steps.is_empty(), "profiles or steps are missing");
        for &profile in profiles.iter() {
            let steps = steps.to_vec();
            match (head.verb, arguments) {
                ("define", [Word(name), parameters @ ..]) => {
                    self.definitions.push(Definition {
                        profile,
                        name,
                        parameters: words(parameters)?,
                        steps,
                    });
                }
                (verb @ ("positive" | "negative" | "strict"), [Word(statement), Literal(title)]) => {
                    let title = String::from_utf8_lossy(title.bytes()?).into_owned();
                    self.cases.push(Case {
                        profile,
                        statement,
                        title,
                        is_negative: verb == "negative",
                        is_strict: verb == "strict",
                        verb: None,
                        steps,
                    });
                }
                _ => return Err("expected a case or a definition".into()),
            }
        }
        Ok(())
    }
}

fn words(expressions: &[Expression]) -> Result<Vec<&'static str>, String> {
    let word = |expression: &Expression| match expression {
        Word(word) => Ok(*word),
        _ => Err("expected only words".to_owned()),
    };
    expressions.iter().map(word).collect()
}
