//! Every command and option has an example in its help, and every example runs.
//!
//! The tests parse the output of `--help`. Examples are the lines under `Examples:`. An option that has the same help in several commands
//! needs one example.

mod environment;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{LazyLock, Mutex};

use environment::{Channels, ExampleHost};

use crate::documentation::repository;
use crate::program::{TestDir, needs_missing_tool};

/// Examples with these texts are not run, because they fail on a busy machine. `bench.rs` runs similar ones.
const DEPEND_ON_SPEED: &[&str] = &["netchan bench soak", "--check"];

fn depends_on_speed(example: &str) -> bool {
    DEPEND_ON_SPEED.iter().any(|words| example.contains(words))
}

/// This example would send to all machines of the network. A test in network namespaces runs a similar one.
const REACHES_OTHERS: &str = "--lan";

/// `demo.rs` runs this example, and checks its output.
const DEMO: &str = "netchan demo --keep";

/// A command, parsed from its help.
#[derive(Debug)]
struct Help {
    /// `recv`, `bench soak`; empty for the program itself.
    command: String,
    text: String,
    flags: Vec<Flag>,
    examples: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Flag {
    long: String,
    short: Option<char>,
    help: String,
}

/// The help of the program, its commands and their subcommands.
fn everything() -> &'static [Help] {
    static ALL: LazyLock<Vec<Help>> = LazyLock::new(read_everything);
    &ALL
}

fn read_everything() -> Vec<Help> {
    let dir = TestDir::new();
    let mut all = Vec::new();
    let mut open = vec![String::new()];
    while let Some(command) = open.pop() {
        let text = String::from_utf8(dir.run(&format!("{command} --help")).success().stdout).unwrap();
        for under in commands(&text) {
            open.push(format!("{command} {under}").trim().to_owned());
        }
        all.push(Help { flags: flags(&text), examples: examples(&text), command, text });
    }
    assert!(all.len() > 12, "some commands are missing: {all:?}");
    all
}

/// The names in the lists of commands, which stand between the usage and the options.
fn commands(help: &str) -> Vec<String> {
    let lines =
        help.lines().skip_while(|line| !line.starts_with("Usage:")).take_while(|line| *line != "Options:");
    let entries =
        lines.filter_map(|line| line.strip_prefix("  ")).filter(|line| line.starts_with(char::is_alphabetic));
    let names = entries.filter_map(|entry| entry.split_whitespace().next());
    names.filter(|name| *name != "help").map(str::to_owned).collect()
}

fn flags(help: &str) -> Vec<Flag> {
    let mut flags: Vec<Flag> = Vec::new();
    for line in help.lines() {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        if (2..=6).contains(&indent) && text.starts_with('-') {
            let (short, rest) = match text.split_once(", --") {
                Some((short, rest)) => (short.chars().nth(1), rest),
                None => (None, text.strip_prefix("--").unwrap_or_default()),
            };
            let long: String = rest.chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '-').collect();
            assert!(!long.is_empty(), "{line}");
            flags.push(Flag { long, short, help: text.to_owned() });
        } else if indent > 6
            && let Some(flag) = flags.last_mut()
        {
            flag.help.push_str(text);
        }
    }
    flags.retain(|flag| !["help", "version"].contains(&&*flag.long));
    flags
}

fn examples(help: &str) -> Vec<String> {
    let lines = help.lines().skip_while(|line| *line != "Examples:").skip(1);
    lines.take_while(|line| !line.is_empty()).map(|line| line.trim().to_owned()).collect()
}

/// The arguments that an example gives to a command.
fn given(example: &str, command: &str) -> Vec<String> {
    let words: Vec<_> =
        example.split_whitespace().map(|word| word.trim_matches(['\'', '"', '(', ')'])).collect();
    let mut given = Vec::new();
    for (at, _) in words.iter().enumerate().filter(|(_, word)| **word == "netchan") {
        let own =
            words[at + 1..].iter().take_while(|word| !matches!(**word, "|" | "&&" | ";" | "#" | "netchan"));
        let own: Vec<_> = own.map(|word| (*word).to_owned()).collect();
        let names: Vec<_> = own.iter().filter(|word| !word.starts_with('-')).collect();
        if command.split_whitespace().zip(names).filter(|(wanted, name)| wanted == *name).count()
            == command.split_whitespace().count()
        {
            given.extend(own);
        }
    }
    given
}

fn shows(words: &[String], flag: &Flag) -> bool {
    words.iter().any(|word| match word.strip_prefix("--") {
        Some(long) => long.split('=').next() == Some(&flag.long),
        None => word.strip_prefix('-').is_some_and(|short| flag.short.is_some_and(|own| short.contains(own))),
    })
}

#[test]
fn every_command_and_every_flag_has_an_example() {
    let all = everything();
    let mut missing = BTreeSet::new();
    let examples: Vec<&String> = all.iter().flat_map(|help| &help.examples).collect();
    let words_for = |command: &str| -> Vec<String> {
        examples.iter().flat_map(|example| given(example, command)).collect()
    };
    let mut shown: BTreeMap<Flag, bool> = BTreeMap::new();
    for help in all {
        let words = words_for(&help.command);
        if words.is_empty() {
            missing.insert(format!("netchan {} has no example", help.command));
        }
        for flag in &help.flags {
            *shown.entry(flag.clone()).or_default() |= shows(&words, flag);
        }
    }
    for (flag, _) in shown.iter().filter(|(_, shown)| !**shown) {
        let with: Vec<_> =
            all.iter().filter(|help| help.flags.contains(flag)).map(|help| &*help.command).collect();
        missing.insert(format!("--{} of `{}` occurs in no example", flag.long, with.join(", ")));
    }
    assert!(missing.is_empty(), "{}", missing.into_iter().collect::<Vec<_>>().join("\n"));
}

#[test]
fn examples_fit_into_100_columns() {
    for help in everything() {
        for example in &help.examples {
            // A longer line would be wrapped, and its rest has no `netchan`.
            assert!(example.contains("netchan"), "{}: this line was too long: ... {example}", help.command);
        }
    }
}

#[test]
fn every_example_runs() {
    let all = everything();
    let examples =
        all.iter().flat_map(|help| help.examples.clone()).filter(|example| !depends_on_speed(example));
    let examples =
        examples.filter(|example| !example.contains(REACHES_OTHERS) && !needs_missing_tool(example));
    let examples: BTreeSet<String> = examples.filter(|example| example != DEMO).collect();
    assert!(examples.len() > 30, "examples were not found: {examples:?}");
    let left = Mutex::new(examples.into_iter().collect::<Vec<_>>());
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                loop {
                    let Some(example) = left.lock().unwrap().pop() else { break };
                    let began = std::time::Instant::now();
                    let channels =
                        match example.contains("netchan recv") || example.starts_with("netchan work") {
                            true => Channels::Sealed,
                            false => Channels::Open,
                        };
                    if let Err(why) = ExampleHost::new(channels).run(&example) {
                        failed.lock().unwrap().push(format!("{example}\n{why}"));
                    }
                    println!("{:>6} ms  {example}", began.elapsed().as_millis());
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "{} examples fail:\n\n{}", failed.len(), failed.join("\n\n"));
}

#[test]
fn the_help_shows_no_values_of_variables() {
    let dir = TestDir::new();
    let mut command = dir.netchan("recv --help");
    command.env("NETCHAN_TOKEN", "a-secret-token").env("NETCHAN_DATA_DIR", "/a/private/place");
    let help = String::from_utf8(dir.spawn_command(command).wait().success().stdout).unwrap();
    assert!(help.contains("[env: NETCHAN_TOKEN]") && help.contains("[env: NETCHAN_DATA_DIR]"), "{help}");
    assert!(!help.contains("a-secret-token") && !help.contains("/a/private/place"), "{help}");
}

#[test]
fn all_examples_are_printed_at_once() {
    let printed = TestDir::new().run("examples").success().lines();
    for help in everything() {
        // The examples of a subcommand are in its own help.
        if !help.command.contains(' ') {
            for example in &help.examples {
                assert!(printed.contains(example), "{example}");
            }
        }
    }
}

#[test]
fn the_short_help_fits_on_a_screen() {
    let dir = TestDir::new();
    for help in everything() {
        let lines = dir.run(&format!("{} -h", help.command)).success().lines();
        assert!(lines.len() <= 60, "netchan {} -h has {} lines", help.command, lines.len());
    }
}

#[test]
fn an_option_has_at_most_four_lines_besides_its_values() {
    for help in everything() {
        let lines: Vec<&str> = help.text.lines().filter(|line| !line.trim().is_empty()).collect();
        for description in lines.split(|line| !line.starts_with("          ")) {
            let prose = description.iter().take_while(|line| line.trim() != "Possible values:");
            assert!(prose.count() <= 4, "{}: {description:#?}", help.command);
        }
    }
}

#[test]
fn the_pages_that_the_help_names_exist() {
    let text: String = everything().iter().map(|help| &*help.text).collect();
    let page = regex::Regex::new(r"docs/\S+\.md").unwrap();
    assert!(page.is_match(&text));
    for name in page.find_iter(&text).map(|found| found.as_str()) {
        assert!(repository().join(name).exists(), "{name}");
    }
}

#[test]
fn kcat_users_find_their_options_on_the_first_screen() {
    for words in ["--help", "recv --help"] {
        let screen = TestDir::new().run(words).success().lines()[..24].join(" ");
        for text in ["Coming from kcat", "-b ", "-t ", "-G"] {
            assert!(screen.contains(text), "{text} in: {screen}");
        }
    }
}
