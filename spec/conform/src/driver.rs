//! The process of a client under test, and the port that it connects to.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::{Child, Command, ExitStatus};
use std::sync::mpsc::{self, Sender};
use std::thread;

use crate::input::{Input, Source};
use crate::transcript::Transcript;
use crate::value::Value;

const EVENTS: &[&str] = &["record ", "gap ", "truncated ", "job "];
const SHOWN_STDERR: usize = 4096;

/// The settings that a driver gets in variables.
#[derive(Clone, Copy, Default)]
pub(crate) struct Environment<'a> {
    /// It is empty if the client has none.
    pub(crate) token: &'a str,
    pub(crate) tls: bool,
    pub(crate) tags: bool,
}

pub(crate) struct Driver {
    child: Child,
    listener: TcpListener,
    /// Leads to a thread, since the driver may not read until the case goes on.
    stdin: Option<Sender<Vec<u8>>>,
    partial_line: Vec<u8>,
    stderr: Vec<u8>,
    open_pipes: usize,
    /// Lines that begin otherwise are ignored, since launchers and build tools print their own.
    pub(crate) events: &'static [&'static str],
    pub(crate) lines: VecDeque<Value>,
}

impl Driver {
    /// Starts `command`, with the kit's address after the first of `arguments`.
    pub(crate) fn start(
        command: &[String],
        arguments: &[String],
        Environment { token, tls, tags }: Environment<'_>,
        input: &Input,
    ) -> io::Result<Driver> {
        let ([program, own @ ..], [verb, rest @ ..]) = (command, arguments) else {
            return Err(io::Error::other("the command is empty"));
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let mut command = Command::new(program);
        command.args(own).arg(verb).arg(listener.local_addr()?.to_string()).args(rest);
        for (name, value, is_set) in [
            ("NETCHAN_TOKEN", token, !token.is_empty()),
            ("NETCHAN_TLS", "1", tls),
            ("NETCHAN_TAGS", "1", tags),
        ] {
            if is_set {
                command.env(name, value)
            } else {
                command.env_remove(name)
            };
        }

        let (stdin, mut to_stdin) = io::pipe()?;
        let (sender, lines) = mpsc::channel::<Vec<u8>>();
        thread::Builder::new().spawn(move || lines.iter().try_for_each(|line| to_stdin.write_all(&line)))?;
        let pipe =
            |source| io::pipe().and_then(|(reader, writer)| input.add(source, reader).map(|()| writer));
        Ok(Driver {
            child: command
                .stdin(stdin)
                .stdout(pipe(Source::Stdout)?)
                .stderr(pipe(Source::Stderr)?)
                .spawn()?,
            listener,
            stdin: Some(sender),
            partial_line: Vec::new(),
            stderr: Vec::new(),
            open_pipes: 2,
            events: EVENTS,
            lines: VecDeque::new(),
        })
    }

    pub(crate) fn accept(&self) -> io::Result<Option<TcpStream>> {
        match self.listener.accept() {
            Ok((socket, _)) => Ok(Some(socket)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn write_line(&self, line: &[u8]) {
        if let Some(stdin) = &self.stdin {
            // If the driver has ended, a later step reports that.
            let _ = stdin.send([line, b"\n"].concat());
        }
    }

    pub(crate) fn end_input(&mut self) {
        self.stdin = None;
    }

    pub(crate) fn kill(&mut self) {
        let _ = self.child.kill();
    }

    pub(crate) fn on_output(&mut self, source: Source, bytes: &[u8], transcript: &mut Transcript) {
        self.open_pipes -= usize::from(bytes.is_empty());
        if let Source::Stderr = source {
            self.stderr.extend(bytes);
            self.stderr.drain(..self.stderr.len().saturating_sub(SHOWN_STDERR));
            return;
        }
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.partial_line.extend(piece);
            if piece.ends_with(b"\n") {
                let line = Value::from(self.partial_line.trim_ascii_end());
                transcript.add(format!("printed {line}"), &[]);
                if self.events.iter().any(|event| self.partial_line.starts_with(event.as_bytes())) {
                    self.lines.push_back(line);
                }
                self.partial_line.clear();
            }
        }
    }

    /// The exit status, once all output has been read.
    pub(crate) fn status(&mut self) -> io::Result<Option<ExitStatus>> {
        if self.open_pipes == 0 { self.child.try_wait() } else { Ok(None) }
    }

    /// The end of standard error, without the characters that would upset a terminal or XML.
    pub(crate) fn stderr(&self) -> String {
        let is_unsafe = |letter: char| letter.is_control() || matches!(letter, '\u{fffe}' | '\u{ffff}');
        let text = String::from_utf8_lossy(&self.stderr);
        text.lines().map(|line| format!("stderr: {}\n", line.replace(is_unsafe, " "))).collect()
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.kill();
        let _ = self.child.wait();
    }
}
