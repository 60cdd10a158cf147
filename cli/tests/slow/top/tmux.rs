//! A terminal for tests: a window of tmux.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use unicode_width::UnicodeWidthStr;

/// Longest time to wait for a screen.
const TIMEOUT: Duration = Duration::from_secs(180);
/// How often the screen is read.
const PAUSE: Duration = Duration::from_millis(20);

/// A terminal with its own tmux server, which ends when it is dropped.
pub(crate) struct Terminal {
    socket: PathBuf,
    size: (usize, usize),
}

impl Terminal {
    /// Runs a shell command in a terminal of this size. The socket of tmux is in `dir`.
    pub(crate) fn run(
        dir: &Path,
        (columns, lines): (usize, usize),
        variables: &[(&str, &str)],
        command: &str,
    ) -> Terminal {
        static NUMBER: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let terminal = Terminal { socket: dir.join(format!("tmux.{number}")), size: (columns, lines) };
        let mut tmux = terminal.tmux();
        tmux.args(["-f", "/dev/null", "new-session", "-d"]);
        tmux.args(["-x", &columns.to_string(), "-y", &lines.to_string()]);
        for (name, value) in variables {
            tmux.args(["-e", &format!("{name}={value}")]);
        }
        tmux.arg(command).current_dir(dir).env_remove("TMUX").env_remove("NO_COLOR");
        let done = tmux.output().unwrap();
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        terminal
    }

    fn tmux(&self) -> Command {
        let mut tmux = Command::new("tmux");
        tmux.arg("-u").arg("-S").arg(&self.socket).stdin(Stdio::null());
        tmux
    }

    fn ask(&self, words: &[&str]) -> String {
        let done = self.tmux().args(words).output().unwrap();
        assert!(done.status.success(), "tmux {words:?}: {}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8(done.stdout).unwrap()
    }

    /// The lines on the screen, without trailing blanks.
    pub(crate) fn screen(&self) -> Vec<String> {
        self.ask(&["capture-pane", "-p"]).lines().map(|line| line.trim_end().to_owned()).collect()
    }

    /// The screen with its escape sequences.
    pub(crate) fn coloured_screen(&self) -> String {
        self.ask(&["capture-pane", "-p", "-e"])
    }

    /// The value of a tmux variable of the window.
    pub(crate) fn fact(&self, name: &str) -> String {
        self.ask(&["display-message", "-p", &format!("#{{{name}}}")]).trim_end().to_owned()
    }

    /// Presses keys, by their tmux names.
    pub(crate) fn press(&self, keys: &[&str]) {
        self.ask(&[&["send-keys"], keys].concat());
    }

    /// Types a text.
    pub(crate) fn write(&self, text: &str) {
        self.ask(&["send-keys", "-l", text]);
    }

    pub(crate) fn resize(&mut self, columns: usize, lines: usize) {
        self.size = (columns, lines);
        self.ask(&["resize-window", "-x", &columns.to_string(), "-y", &lines.to_string()]);
    }

    /// Waits until `ready` returns a value for two equal screens in a row, because one may be half drawn.
    #[track_caller]
    pub(crate) fn until<T>(&self, what: &str, mut ready: impl FnMut(&[String]) -> Option<T>) -> T {
        let since = Instant::now();
        let mut before = Vec::new();
        loop {
            let screen = self.screen();
            if let Some(value) = ready(&screen).filter(|_| screen == before) {
                return value;
            }
            before.clone_from(&screen);
            assert!(since.elapsed() < TIMEOUT, "timeout while waiting for {what}:\n{}", screen.join("\n"));
            std::thread::sleep(PAUSE);
        }
    }

    /// Waits until the screen contains these texts, and returns it.
    #[track_caller]
    pub(crate) fn shows(&self, texts: &[&str]) -> Vec<String> {
        self.until(&format!("{texts:?}"), |screen| {
            let all = texts.iter().all(|text| screen.iter().any(|line| line.contains(text)));
            all.then(|| screen.to_vec())
        })
    }

    /// Checks that the screen is not larger than the terminal.
    #[track_caller]
    pub(crate) fn fits(&self, screen: &[String]) {
        let (columns, lines) = self.size;
        assert!(screen.len() <= lines, "{} lines of {lines}:\n{}", screen.len(), screen.join("\n"));
        for line in screen {
            assert!(line.width() <= columns, "{} columns of {columns}: {line}", line.width());
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.tmux().arg("kill-server").stderr(Stdio::null()).status();
    }
}
