//! The program: lines through a pipe to `netchan send`, a `netchan serve`, and through a pipe from `netchan recv`.

use std::io::{BufReader, BufWriter, Read, Write};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::{About, Case, Program, Setup, Sink, Source, System, Tally, Work};
use crate::process::Process;

/// The capacity of a pipe.
const BUFFER: usize = 64 << 10;

pub struct NetchanCli;

impl System for NetchanCli {
    fn about(&self) -> About {
        About {
            id: "netchan-cli",
            name: "netchan send and recv",
            durability: "fdatasync",
            server: Some(Program::Netchan),
        }
    }

    fn lacks(&self, case: &Case) -> Option<&'static str> {
        (!matches!(case.work, Work::Stream | Work::Publish | Work::CatchUp)
            || case.variant == super::Variant::Keys)
            .then_some("only the rates of one channel without keys are measured")
    }

    fn send(&self, setup: &Setup, source: &mut Source) -> Result<()> {
        let mut send = Process::spawn(command("send", setup).stdin(Stdio::piped()).stdout(Stdio::null()))?;
        let mut lines = BufWriter::with_capacity(BUFFER, send.0.stdin.take().context("no pipe to send")?);
        source.ready()?;
        while let Some(record) = source.next() {
            lines.write_all(record.payload)?;
            lines.write_all(b"\n")?;
        }
        drop(lines.into_inner()?);
        ensure!(send.0.wait()?.success(), "netchan send has failed");
        source.finish()
    }

    fn receive(&self, setup: &Setup, sink: &Sink) -> Result<Vec<Tally>> {
        let mut recv = Process::spawn(
            command("recv", setup).args(["--from", "earliest"]).stdin(Stdio::null()).stdout(Stdio::piped()),
        )?;
        let mut lines = BufReader::with_capacity(BUFFER, recv.0.stdout.take().context("no pipe from recv")?);
        let (mut line, mut tally) = (vec![0; setup.size + 1], sink.tally(1));
        sink.ready()?;
        while tally.expects_more() {
            lines.read_exact(&mut line)?;
            tally.add(line.strip_suffix(b"\n").context("a line has the wrong length")?);
        }
        Ok(vec![tally])
    }
}

fn command(verb: &str, setup: &Setup) -> Command {
    let mut command = Program::Netchan.command();
    command.args([verb, &format!("{}/bench", setup.address), "--quiet"]).env("NETCHAN_DATA_DIR", &setup.dir);
    command
}
