//! Arranges the help: commands in groups, the variable of each option, and short examples for `-h`.

use clap::builder::Resettable;
use clap::{Arg, CommandFactory};
use rustix::termios::tcgetwinsize;

use super::Cli;

/// The line above the examples in a command's help.
pub(crate) const EXAMPLES: &str = "Examples:";
/// Number of examples that `-h` shows. `--help` shows all.
const SHORT_EXAMPLES: usize = 4;

/// Width of the help where no terminal says another.
const WIDTH: usize = 100;
/// The most columns that the help takes.
pub(super) const MAX_WIDTH: usize = 110;

/// The commands in `netchan --help`, those that are needed first at the top.
const GROUPS: [(&str, &[&str]); 4] = [
    (
        "Send and receive",
        &["send", "recv", "get", "work", "call", "copy", "bridge", "load", "serve", "token", "demo"],
    ),
    ("Manage channels", &["ls", "info", "create", "set", "seal", "truncate", "rm", "cursor", "retire"]),
    ("Monitor and repair", &["top", "members", "find", "doctor", "verify", "repair", "restore", "bench"]),
    ("Help and settings", &["examples", "config", "completions", "man"]),
];

/// The command line with its help. The help names the variable of an option, but never the value that it has on this machine.
pub(crate) fn command() -> clap::Command {
    let command = arranged(Cli::command());
    let template = template(&command);
    command.help_template(template)
}

fn arranged(command: clap::Command) -> clap::Command {
    let short = examples(&command).take(SHORT_EXAMPLES).map(|example| format!("\n  {example}"));
    let short = short.collect::<String>();
    let command = if short.is_empty() { command } else { command.after_help(format!("{EXAMPLES}{short}")) };
    let command = match command.get_after_long_help().map(|text| wrapped(&text.to_string(), width())) {
        Some(text) => command.after_long_help(text),
        None => command,
    };
    let command = command.mut_args(|arg| match variable(&arg) {
        Some(name) => {
            let help = arg.get_long_help().or_else(|| arg.get_help()).cloned().unwrap_or_default();
            arg.long_help(format!("{help} [env: {name}]")).env(Resettable::Reset)
        }
        None => arg,
    });
    command.mut_subcommands(arranged)
}

/// The columns of the help, as clap finds them.
fn width() -> usize {
    let terminal = tcgetwinsize(std::io::stdout()).ok().map(|size| usize::from(size.ws_col));
    terminal.filter(|columns| *columns > 0).unwrap_or(WIDTH).min(MAX_WIDTH)
}

/// Breaks long lines and keeps their indent, which clap would lose. Examples stay as they are.
fn wrapped(text: &str, width: usize) -> String {
    let mut lines = Vec::new();
    let mut is_example = false;
    for line in text.lines() {
        is_example = line == EXAMPLES || (is_example && !line.is_empty());
        let indent = &line[..line.len() - line.trim_start().len()];
        let mut rest = line.to_owned();
        while !is_example && rest.len() > width {
            let at = rest.get(..=width).and_then(|start| start.rfind(' ')).filter(|at| *at > indent.len());
            let Some(at) = at else { break };
            let next = format!("{indent}{}", rest[at..].trim_start());
            rest.truncate(at);
            lines.push(std::mem::replace(&mut rest, next));
        }
        lines.push(rest);
    }
    lines.join("\n")
}

/// The environment variable that sets an option.
pub(crate) fn variable(arg: &Arg) -> Option<String> {
    arg.get_env().map(|name| name.to_string_lossy().into_owned())
}

/// The examples in a command's help.
pub(crate) fn examples(command: &clap::Command) -> impl Iterator<Item = String> + use<> {
    let help = command.get_after_long_help().map(ToString::to_string).unwrap_or_default();
    let lines = help.lines().skip_while(|line| *line != EXAMPLES).skip(1);
    let examples = lines.take_while(|line| line.starts_with("  ")).map(|line| line.trim_start().to_owned());
    examples.collect::<Vec<_>>().into_iter()
}

/// The help of the program itself: clap's own has all commands in one list.
fn template(command: &clap::Command) -> String {
    let (header, literal) = (command.get_styles().get_header(), command.get_styles().get_literal());
    let mut text = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        text.push_str(&format!("\n{header}{heading}:{header:#}\n"));
        for name in names {
            let about = command.find_subcommand(name).and_then(clap::Command::get_about);
            let about = about.cloned().unwrap_or_default();
            text.push_str(&format!("  {literal}{name:11}{literal:#}  {about}\n"));
        }
    }
    text.push_str(&format!(
        "\n`netchan COMMAND -h` explains a command briefly, `netchan help COMMAND` in full.\n\n{header}Options:{header:#}\n"
    ));
    text + "{options}{after-help}\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_are_wrapped_with_their_indent() {
        let text = "Title:\n  one two three\n\nExamples:\n  netchan one two three\n\n  a  b  c";
        let expected = "Title:\n  one two\n  three\n\nExamples:\n  netchan one two three\n\n  a  b  c";
        assert_eq!(wrapped(text, 10), expected);
        for command in command().get_subcommands() {
            let text = command.get_after_long_help().map(ToString::to_string).unwrap_or_default();
            let sections = text.split("\n\n").filter(|section| !section.starts_with(EXAMPLES));
            for line in sections.flat_map(|section| section.lines().skip(1)) {
                assert!(line.starts_with("  ") && line.len() <= MAX_WIDTH, "{}: {line}", command.get_name());
            }
        }
    }

    #[test]
    fn every_command_is_in_one_group() {
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        let command = command();
        let mut commands: Vec<&str> = command.get_subcommands().map(clap::Command::get_name).collect();
        grouped.sort_unstable();
        commands.sort_unstable();
        assert_eq!(grouped, commands);
    }
}
