//! Runs the steps of one case. The README has the table of their verbs.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use clap::ValueEnum;

use crate::cases::{Case, definition};
use crate::connection::{Connection, Context};
use crate::driver::{Driver, Environment};
use crate::input::{Input, Source};
use crate::layouts::{Place, TABLES};
use crate::report::Verdict;
use crate::syntax::Expression::{self, Word};
use crate::syntax::{Line, Named};
use crate::value::Value::{self, Bytes, Number};
use crate::{Feature, Options, Peer, Profile, Stop};

/// The interval at which a waiting step looks for a new connection and for the driver's exit.
const POLL: Duration = Duration::from_millis(4);

pub(crate) fn run(case: &Case, peer: &Peer, options: &Options) -> Verdict {
    let mut run = Run {
        profile: case.profile,
        peer,
        options,
        context: Context::default(),
        input: Input::new(),
        driver: None,
        connections: Vec::new(),
        current: 0,
        timeout: options.timeout,
        stack: Vec::new(),
    };
    if let Peer::Server { token, sample, .. } = peer {
        run.context.scope.set("token", token.as_deref().unwrap_or_default());
        run.context.scope.set("sample", sample.as_deref().unwrap_or_default());
    }
    match run.call("setup", &[]).and_then(|()| run.lines(&case.steps)) {
        Ok(()) => Verdict::Passed,
        Err(Stop::Skipped(reason)) => Verdict::Skipped { reason },
        Err(Stop::Failed(reason)) => {
            let stack: String = run.stack.iter().rev().map(|source| format!("at {source}\n")).collect();
            let transcript = run.context.transcript.to_string();
            let _ = run.pause(); // a driver may close its socket before it says why
            let stderr = run.driver.as_ref().map(Driver::stderr).unwrap_or_default();
            Verdict::Failed { reason, details: format!("{stack}\n{transcript}{stderr}") }
        }
    }
}

struct Run<'a> {
    profile: Profile,
    peer: &'a Peer,
    options: &'a Options,
    context: Context,
    input: Input,
    /// Dropped before the connections, so that it does not reconnect to a port that is free again.
    driver: Option<Driver>,
    connections: Vec<Connection>,
    current: usize,
    /// The time that the running step waits, which `within` shortens.
    timeout: Duration,
    /// The running step, after those that have called it.
    stack: Vec<&'a str>,
}

impl<'a> Run<'a> {
    fn lines(&mut self, lines: &'a [Line]) -> Result<(), Stop> {
        for line in lines {
            self.stack.push(&line.source);
            self.step(line.verb, &line.arguments.positional, &line.arguments.named)?;
            self.stack.pop();
        }
        Ok(())
    }

    fn step(&mut self, verb: &str, positional: &[Expression], named: &[Named]) -> Result<(), Stop> {
        let scope = &mut self.context.scope;
        match (verb, positional) {
            ("send", [Word(name)]) => self.send(name, named)?,
            ("expect", [Word(name)]) => self.expect(name, named, None)?,
            ("before", [Word(later), Word("expect"), Word(name)]) => self.expect(name, named, Some(later))?,
            ("within", [milliseconds, Word(inner), rest @ ..]) => {
                let outer = self.timeout;
                self.timeout = outer.min(Duration::from_millis(scope.evaluate(milliseconds)?.number()?));
                self.step(inner, rest, named)?;
                self.timeout = outer;
            }
            ("let", []) => {
                for (name, _, value) in named {
                    scope.set(name, scope.evaluate(value)?);
                }
            }
            ("if" | "unless", [condition, Word(inner), rest @ ..]) => {
                if scope.evaluate(condition)?.is_true() == (verb == "if") {
                    self.step(inner, rest, named)?;
                }
            }
            ("repeat", [count, Word(inner), rest @ ..]) => {
                for _ in 0..scope.evaluate(count)?.number()? {
                    self.step(inner, rest, named)?;
                }
            }
            ("needs", [Word(feature)]) => {
                if self.options.without.contains(&Feature::from_str(feature, false)?) {
                    return Err(Stop::Skipped(format!("--without {feature}")));
                }
            }
            _ => {
                ensure!(named.is_empty(), "{verb} takes no fields");
                let values = scope.evaluate_all(positional)?;
                self.step_with_values(verb, &values)?;
            }
        }
        Ok(())
    }

    fn step_with_values(&mut self, verb: &str, values: &[Value]) -> Result<(), Stop> {
        match (verb, values) {
            ("connect", []) => self.connect()?,
            ("use", [Number(number @ 1..)]) => self.current = *number as usize - 1,
            ("disconnect", []) => {
                self.context
                    .transcript
                    .add(format!("{} kit:  end of the byte stream", self.current + 1), &[]);
                self.connection()?.disconnect();
            }
            ("bytes", [Bytes(bytes)]) => {
                let (connection, context) = self.connection_and_context()?;
                connection.write("bytes", bytes, context);
            }
            ("data", [Bytes(bytes)]) => self.data(bytes)?,
            ("write-size", [Number(size @ 1..)]) => self.connection()?.write_size = *size as usize,
            ("range-size", [Number(size @ 1..)]) => self.connection()?.range_size = *size as usize,
            ("has-room", []) => self.wait_on_connection("room", |run| Ok(run.connection()?.room > 0))?,
            ("acknowledge-all", []) => self.connection()?.acknowledges = true,
            ("stop-settling", []) => self.connection()?.settles = false,
            ("closes", [] | [_]) => self.closes(values.first())?,
            ("gives-up", [] | [_]) => self.gives_up(values.first())?,
            ("pause", []) => self.pause()?,
            ("quiet", []) => self.quiet()?,
            ("start", arguments) => self.start(arguments)?,
            ("input", [Bytes(line)]) => self.driver()?.write_line(line),
            ("end-input", []) => self.driver()?.end_input(),
            ("prints", [line]) => self.prints(line)?,
            ("exits", [Number(status)]) => self.exits(*status)?,
            ("skip", [reason]) => return Err(Stop::Skipped(text(reason)?)),
            ("fail", [reason]) => return Err(Stop::Failed(text(reason)?)),
            _ => self.call(verb, values)?,
        }
        Ok(())
    }

    fn call(&mut self, name: &str, values: &[Value]) -> Result<(), Stop> {
        let found = definition(self.profile, name).filter(|found| found.parameters.len() == values.len());
        let found = found.ok_or_else(|| format!("no step {name} takes these arguments"))?;
        for (parameter, value) in found.parameters.iter().zip(values) {
            self.context.scope.set(parameter, value.clone());
        }
        self.lines(&found.steps)
    }

    fn connection_and_context(&mut self) -> Result<(&mut Connection, &mut Context), String> {
        Ok((self.connections.get_mut(self.current).ok_or("the case has not connected")?, &mut self.context))
    }

    fn connection(&mut self) -> Result<&mut Connection, String> {
        Ok(self.connection_and_context()?.0)
    }

    fn driver(&mut self) -> Result<&mut Driver, String> {
        Ok(self.driver.as_mut().ok_or("the case has not started the driver")?)
    }

    fn stream(&self) -> Result<u64, String> {
        self.context.scope.get("stream")?.number()
    }

    fn start(&mut self, arguments: &[Value]) -> Result<(), String> {
        let Peer::Client { command } = self.peer else { return Err("a server has no driver".into()) };
        let arguments = arguments.iter().map(text).collect::<Result<Vec<_>, _>>()?;
        let (token, tls) =
            (text(self.context.scope.get("token")?)?, self.context.scope.get("tls")?.is_true());
        let driver =
            Driver::start(command, &arguments, Environment { token: &token, tls, tags: false }, &self.input);
        self.driver = Some(driver.map_err(|error| format!("cannot start {command:?}: {error}"))?);
        Ok(())
    }

    fn connect(&mut self) -> Result<(), Stop> {
        let socket = match self.peer {
            Peer::Server { address, .. } => TcpStream::connect_timeout(address, self.options.timeout)
                .map_err(|error| format!("cannot connect to {address}: {error}"))?,
            Peer::Client { .. } => self.wait_on_driver("a connection", |driver| Ok(driver.accept()?))?,
        };
        let reader = socket.try_clone()?;
        self.current = self.connections.len();
        self.connections.push(Connection::new(self.current + 1, self.profile, socket, self.options.timeout)?);
        Ok(self.input.add(Source::Connection(self.current), reader)?)
    }

    fn send(&mut self, name: &'static str, fields: &[Named]) -> Result<(), Stop> {
        let stream = if TABLES.place(name) == Place::Connection { 0 } else { self.stream()? };
        let (connection, context) = self.connection_and_context()?;
        connection.send(context.scope.item(name, fields)?.with("stream", stream), context)
    }

    fn data(&mut self, bytes: &[u8]) -> Result<(), Stop> {
        let stream = self.stream()?;
        let (connection, context) = self.connection_and_context()?;
        connection.stream(stream)?.queue(bytes);
        connection.flush(stream, context)?;
        self.wait_on_connection("credit", |run| Ok(run.connection()?.stream(stream)?.is_flushed()))
    }

    /// Only the items of one stream have an order, so those of the others stay for later steps.
    fn expect(&mut self, name: &str, patterns: &[Named], before: Option<&str>) -> Result<(), Stop> {
        let stream = match (TABLES.place(name), patterns.iter().find(|(field, ..)| *field == "stream")) {
            (Place::Opening, _) | (Place::Connection, None) => 0,
            (_, Some((_, _, stream))) => self.context.scope.evaluate(stream)?.number()?,
            (_, None) => self.stream()?,
        };
        self.wait_on_connection(name, |run| {
            let (connection, context) = run.connection_and_context()?;
            while let Some(item) = connection.next_item(stream) {
                if item.name == name && context.scope.matches(&item, patterns)? {
                    return Ok(true);
                }
                ensure!(before != Some(item.name), "expected {name} before {}", item.name);
                let refuses_filter = name == "OPENED" && item.number("code") == TABLES.codes.number("FILTER");
                if refuses_filter && connection.stream(stream)?.has_filter() {
                    return Err(Stop::Skipped("the peer does not support filters".into()));
                }
                ensure!(TABLES.incidental.contains(&item.name), "unexpected {}", TABLES.describe(&item));
            }
            Ok(false)
        })
    }

    fn closes(&mut self, code: Option<&Value>) -> Result<(), Stop> {
        self.wait("the end of the byte stream", |run| {
            run.ensure_nothing_sent(0, code)?;
            Ok(run.connection()?.is_closed.then_some(()))
        })
    }

    fn gives_up(&mut self, line: Option<&Value>) -> Result<(), Stop> {
        let stream = self.stream()?;
        self.wait("the end of the stream or the connection", |run| {
            if line.is_some() && run.driver()?.lines.front() == line {
                run.driver()?.lines.pop_front();
                return Ok(Some(()));
            }
            run.ensure_nothing_printed()?;
            let connection = run.connection()?;
            let has_closed =
                std::iter::from_fn(|| connection.next_item(stream)).any(|item| item.name == "CLOSE");
            Ok((has_closed || connection.is_closed || connection.error.is_some()).then_some(()))
        })
    }

    fn pause(&mut self) -> Result<(), Stop> {
        let began = Instant::now();
        while began.elapsed() < self.options.quiet {
            self.read()?;
        }
        Ok(())
    }

    fn quiet(&mut self) -> Result<(), Stop> {
        self.pause()?;
        self.ensure_nothing_printed()?;
        self.ensure_nothing_sent(self.stream()?, None)
    }

    fn prints(&mut self, expected: &Value) -> Result<(), Stop> {
        let line =
            self.wait_on_driver(&format!("the line {expected}"), |driver| Ok(driver.lines.pop_front()))?;
        ensure!(line == *expected, "the driver printed {line} instead of {expected}");
        Ok(())
    }

    fn exits(&mut self, expected: u64) -> Result<(), Stop> {
        let status = self.wait("the driver's exit", |run| {
            run.ensure_nothing_printed()?;
            Ok(run.driver()?.status()?)
        })?;
        ensure!(
            status.code() == Some(expected as i32),
            "the driver ended with {status} instead of {expected}"
        );
        Ok(())
    }

    fn ensure_nothing_sent(&mut self, stream: u64, allowed_error: Option<&Value>) -> Result<(), Stop> {
        while let Some(item) = self.connection()?.next_item(stream) {
            let is_allowed = match item.name {
                "ERROR" => Some(item.get("code")?) == allowed_error,
                name => name == "CLOSE" || TABLES.incidental.contains(&name),
            };
            ensure!(is_allowed, "unexpected {}", TABLES.describe(&item));
        }
        Ok(())
    }

    /// A crash is no way to refuse something, so it fails too.
    fn ensure_nothing_printed(&mut self) -> Result<(), Stop> {
        let Some(driver) = &mut self.driver else { return Ok(()) };
        if let Some(line) = driver.lines.front() {
            return Err(format!("the driver printed the unexpected line {line}").into());
        }
        if let Some(status) = driver.status()? {
            ensure!(matches!(status.code(), Some(0 | 1)), "the driver crashed with {status}");
        }
        Ok(())
    }

    fn wait_on_connection(
        &mut self,
        what: &str,
        mut is_done: impl FnMut(&mut Self) -> Result<bool, Stop>,
    ) -> Result<(), Stop> {
        self.wait(what, |run| {
            if is_done(run)? {
                return Ok(Some(()));
            }
            let connection = run.connection()?;
            if let Some(error) = &connection.error {
                return Err(format!("expected {what}, but got {}", TABLES.describe(error)).into());
            }
            ensure!(!connection.is_closed, "expected {what}, but the byte stream ended");
            Ok(None)
        })
    }

    fn wait_on_driver<T>(
        &mut self,
        what: &str,
        mut poll: impl FnMut(&mut Driver) -> Result<Option<T>, Stop>,
    ) -> Result<T, Stop> {
        self.wait(what, |run| match (run.driver()?.status()?, poll(run.driver()?)?) {
            (Some(status), None) => {
                Err(format!("expected {what}, but the driver ended with {status}").into())
            }
            (_, found) => Ok(found),
        })
    }

    fn wait<T>(
        &mut self,
        what: &str,
        mut poll: impl FnMut(&mut Self) -> Result<Option<T>, Stop>,
    ) -> Result<T, Stop> {
        let (began, timeout) = (Instant::now(), self.timeout);
        loop {
            if let Some(found) = poll(self)? {
                return Ok(found);
            }
            ensure!(began.elapsed() < timeout, "expected {what} within {timeout:?}");
            self.read()?;
        }
    }

    fn read(&mut self) -> Result<(), Stop> {
        let Some((source, bytes)) = self.input.next(POLL)? else { return Ok(()) };
        match (source, &mut self.driver) {
            (Source::Connection(index), _) if bytes.is_empty() => {
                self.connections[index].on_end(&mut self.context)
            }
            (Source::Connection(index), _) => self.connections[index].on_bytes(&bytes, &mut self.context)?,
            (_, Some(driver)) => driver.on_output(source, &bytes, &mut self.context.transcript),
            (_, None) => {}
        }
        Ok(())
    }
}

fn text(value: &Value) -> Result<String, String> {
    Ok(String::from_utf8_lossy(value.bytes()?).into_owned())
}
