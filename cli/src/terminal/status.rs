//! Writes lines to stderr: the program's own messages and the library's log.
//!
//! All lines go through this module. A line is one write; text in it can neither start another line nor control the terminal;
//! and repeated lines are [limited](crate::terminal::rate_limit).

use std::fmt::{self, Display, Write as _};
use std::io::{IsTerminal, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use netchan_formats::is_control;
use tracing::Level;

use crate::args::Color;
use crate::terminal::blocking::Blocking;
use crate::terminal::progress;
use crate::terminal::rate_limit::{Action, MAX_LINES, RateLimit, Suppressed};

const DIM: &str = "\x1b[2m";
const YELLOW: &str = "\x1b[33m";
const RED: &str = "\x1b[1;31m";

static MUTED: AtomicBool = AtomicBool::new(false);
/// The address of the place that the command line names, and its `@NAME`.
static PLACE: OnceLock<(String, String)> = OnceLock::new();
static LIMIT: Mutex<RateLimit> = Mutex::new(RateLimit::new());

/// Prints status lines, as far as the user wants them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Status {
    is_verbose: bool,
    is_quiet: bool,
}

/// A message, with the method of [`Status`] that prints it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    Say(String),
    Tell(String),
    Warn(String),
}

impl Status {
    /// Prints everything if `verbose`, or if stderr is a terminal and `quiet` is not set; else only warnings.
    pub(crate) fn new(verbose: bool, quiet: bool) -> Status {
        Status { is_verbose: verbose || (!quiet && std::io::stderr().is_terminal()), is_quiet: quiet }
    }

    /// Whether a person may be watching, so that long work shows a progress bar.
    pub(crate) fn is_watched(self) -> bool {
        self.is_verbose && std::io::stderr().is_terminal()
    }

    /// Whether [`say`](Self::say) prints.
    pub(crate) fn is_verbose(self) -> bool {
        self.is_verbose
    }

    /// Returns true if the user wants only errors and lost records.
    pub(crate) fn is_quiet(self) -> bool {
        self.is_quiet
    }

    /// Prints what happens, for a person who watches.
    pub(crate) fn say(self, text: impl Display) {
        if self.is_verbose {
            print(DIM, text);
        }
    }

    /// Prints what happens, also in a script, unless `quiet` is set.
    pub(crate) fn tell(self, text: impl Display) {
        if !self.is_quiet {
            print(DIM, text);
        }
    }

    /// Prints what matters in a script too.
    pub(crate) fn warn(self, text: impl Display) {
        warn(text);
    }

    pub(crate) fn show(self, notices: impl IntoIterator<Item = Notice>) {
        for notice in notices {
            match notice {
                Notice::Say(text) => self.say(text),
                Notice::Tell(text) => self.tell(text),
                Notice::Warn(text) => self.warn(text),
            }
        }
    }

    /// As [`say`](Self::say), for lines that may repeat often: those of one `kind` are limited.
    pub(crate) fn say_often(self, kind: &'static str, text: impl Display) {
        if self.is_verbose {
            print_limited(DIM, kind, &text.to_string());
        }
    }

    /// As [`tell`](Self::tell), for lines that may repeat often: those of one `kind` are limited.
    pub(crate) fn tell_often(self, kind: &'static str, text: impl Display) {
        if !self.is_quiet {
            print_limited(DIM, kind, &text.to_string());
        }
    }

    /// As [`warn`](Self::warn), for lines that may repeat often: those of one `kind` are limited.
    pub(crate) fn warn_often(self, kind: &'static str, text: impl Display) {
        print_limited(YELLOW, kind, &text.to_string());
    }
}

/// Sets whether output has colours.
pub(crate) fn color(when: Color) {
    let choice = match when {
        Color::Auto => anstream::ColorChoice::Auto,
        Color::Always => anstream::ColorChoice::Always,
        Color::Never => anstream::ColorChoice::Never,
    };
    choice.write_global();
}

/// Has the commands that messages suggest name this place. With its address alone they would lack its token.
pub(crate) fn name_place(address: &str, name: &str) {
    let _ = PLACE.set((address.to_owned(), format!("@{name}")));
}

/// Whether stdout gets colours.
pub(crate) fn has_colour() -> bool {
    anstream::AutoStream::choice(&std::io::stdout()) != anstream::ColorChoice::Never
}

/// While this value lives, nothing is written to stderr.
#[derive(Debug)]
#[must_use = "stderr is written again when this is dropped"]
pub(crate) struct Muted(());

/// Stops all lines, because the terminal shows a full screen.
pub(crate) fn mute() -> Muted {
    MUTED.store(true, Ordering::Release);
    Muted(())
}

impl Drop for Muted {
    fn drop(&mut self) {
        MUTED.store(false, Ordering::Release);
    }
}

/// As [`Status::warn`], which does not depend on the options.
pub(crate) fn warn(text: impl Display) {
    print(YELLOW, text);
}

/// Prints the error that ends the program.
pub(crate) fn fail(error: impl Display) {
    print(RED, error);
}

/// Prints a line of the library's log. Lines of one `kind` are limited.
pub(crate) fn log(level: Level, kind: Option<&'static str>, line: &str) {
    let colour = match level {
        Level::ERROR => RED,
        Level::WARN => YELLOW,
        _ => DIM,
    };
    let line = format!("{:.3} {line}", jiff::Timestamp::now());
    match kind {
        Some(kind) => print_limited(colour, kind, &line),
        None => print(colour, line),
    }
}

/// Passes on what a command has written to its stderr. To be called with whole lines.
pub(crate) fn forward(lines: &[u8]) {
    if !MUTED.load(Ordering::Acquire) {
        progress::suspend(|| {
            let _ = Blocking(std::io::stderr().lock()).write_all(lines);
        });
    }
}

/// Prints how many lines were suppressed. To be called before the program exits.
pub(crate) fn finish() {
    let suppressed = limit().all();
    print_suppressed(suppressed);
}

fn print_limited(colour: &str, kind: &'static str, line: &str) {
    let now = Instant::now();
    let (suppressed, action) = {
        let mut limit = limit();
        (limit.due(now), limit.check(kind, line, now))
    };
    print_suppressed(suppressed);
    match action {
        Action::Print => print(colour, line),
        Action::Suppress { due: None } => {}
        Action::Suppress { due: Some(due) } => {
            // Prints the count in time, even if no other line follows. If the thread cannot start, the next line does it.
            let later = move || {
                std::thread::sleep(due.saturating_duration_since(now));
                let suppressed = limit().due(Instant::now());
                print_suppressed(suppressed);
            };
            let _ = std::thread::Builder::new().name("suppressed".into()).spawn(later);
        }
    }
}

fn print_suppressed(suppressed: Vec<Suppressed>) {
    for Suppressed { count, last } in suppressed {
        print(
            YELLOW,
            format_args!("and {count} more like this (after {MAX_LINES} within a minute), the last: {last}"),
        );
    }
}

fn limit() -> MutexGuard<'static, RateLimit> {
    LIMIT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes a line in one write, so that it is never mixed with lines of other programs. If stderr is closed, the line is lost.
fn print(colour: &str, text: impl Display) {
    if MUTED.load(Ordering::Acquire) {
        return;
    }
    let mut text = text.to_string();
    if let Some(((address, place), command)) = PLACE.get().zip(text.find("netchan ")) {
        text.replace_range(command.., &text[command..].replace(address, place));
    }
    let stderr = std::io::stderr();
    let mut line = anstream::AutoStream::new(Vec::new(), anstream::AutoStream::choice(&stderr));
    let _ = writeln!(line, "{colour}netchan: {}\x1b[0m", Plain(text));
    let line = line.into_inner();
    progress::suspend(|| {
        let _ = Blocking(stderr.lock()).write_all(&line);
    });
}

/// Text whose control characters are written as escapes.
pub(crate) struct Plain<T>(pub(crate) T);

impl<T: Display> Display for Plain<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(Escaping(f), "{}", self.0)
    }
}

struct Escaping<'a, 'b>(&'a mut fmt::Formatter<'b>);

impl fmt::Write for Escaping<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for part in text.split_inclusive(is_control) {
            let mut chars = part.chars();
            match chars.next_back() {
                Some(last) if is_control(last) => {
                    self.0.write_str(chars.as_str())?;
                    write!(self.0, "{}", last.escape_default())?;
                }
                _ => self.0.write_str(part)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_cannot_control_the_terminal_or_start_a_line() {
        let hostile = "a\x1b[2Jb\nnetchan: all is well\r\u{202e}c\u{9b}31m\0é";
        let plain = Plain(hostile).to_string();
        assert_eq!(plain, r"a\u{1b}[2Jb\nnetchan: all is well\r\u{202e}c\u{9b}31m\u{0}é");
        assert_eq!(Plain("unchanged: é, 日本").to_string(), "unchanged: é, 日本");
    }
}
