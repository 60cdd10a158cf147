//! `netchan bench`: measures channels, and compares them with the limits of the machine.
//!
//! The measured processes run this program: `netchan bench --role` for workers, and `netchan serve` for nodes.
//!
//! | module | job |
//! |---|---|
//! | `cases` | one measurement of each kind, with its processes |
//! | `json_filter` | measures filters on JSON lines, without processes |
//! | `workers`, `streams`, `raw_tcp` | the work of a process: with channels on each runtime, or with plain TCP |
//! | `protocol` | the orders for workers, and how they report |
//! | `processes` | starts and stops workers and nodes |
//! | `machine` | measures the limits of the machine |
//! | `clock`, `latency`, `resources` | time and constant rates; latencies of records; memory, descriptors and threads of a process |
//! | `figures`, `targets` | results, medians and ratios; the values that they must reach |
//! | `report`, `plot` | prints and draws the results |
//! | `soak` | `netchan bench soak` |

mod cases;
mod clock;
mod figures;
mod json_filter;
mod latency;
mod machine;
mod plot;
mod processes;
mod protocol;
mod raw_tcp;
mod report;
mod resources;
mod soak;
mod streams;
mod targets;
mod workers;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use self::cases::Site;
use self::figures::{Subject, Table};
use self::latency::Stamps;
use self::machine::Machine;
use self::protocol::{Address, Load, Sending};
use crate::args::{self, Bench, Case, Durability, Mode};
use crate::exit::Exit;
use crate::stop::Stop;
use crate::terminal::status::Status;

pub(crate) async fn run(args: Bench, status: Status) -> Result<Exit> {
    if args.role {
        return workers::run().await;
    }
    let mut stop = Stop::listen()?;
    crate::limits::raise_descriptors();
    let asked = stop.clone();
    let mut measured = tokio::task::spawn_blocking(move || match &args.mode {
        Some(Mode::Soak(soak)) => soak::run(soak, status, &asked),
        None => measure(&args, status, &asked),
    });
    let ended = tokio::select! {
        ended = &mut measured => ended,
        _ = stop.wait() => {
            processes::kill_all();
            measured.await
        }
    };
    ended?.or_else(|error| stop.asked().ok_or(error))
}

/// Creates a directory for channels, which is deleted when it is dropped.
fn temp_dir(dir: Option<&Path>) -> Result<tempfile::TempDir> {
    let mut builder = tempfile::Builder::new();
    let named = builder.prefix("netchan-bench.");
    let made = match dir {
        Some(dir) => named.tempdir_in(dir),
        None => named.tempdir(),
    };
    made.context("cannot create a temporary directory for the channels")
}

/// Creates the directory for plots.
fn plots_dir(dir: Option<&PathBuf>) -> Result<Option<&Path>> {
    if let Some(dir) = dir {
        std::fs::create_dir_all(dir)
            .with_context(|| format!("cannot create the directory {}", dir.display()))?;
    }
    Ok(dir.map(PathBuf::as_path))
}

fn measure(args: &Bench, status: Status, stop: &Stop) -> Result<Exit> {
    let dir = temp_dir(args.dir.as_deref())?;
    let plots = plots_dir(args.plots.as_ref())?;
    let machine = Machine::describe(dir.path());
    let mut table = Table::default();
    let address = |addr: &String| Address { addr: addr.clone(), token: args.token.clone(), tls: false };
    let mut site = Site::new(dir.path(), args.connect.as_ref().map(address));
    for run in 1..=args.runs.get() {
        let tell = |what: &str| {
            status.say(format_args!("run {run} of {}: {what}", args.runs));
            if stop.asked().is_some() { bail!("stopped") } else { Ok(()) }
        };
        // The first one may have an advantage, so each run starts with another.
        let mut runtimes = args.runtimes.clone();
        runtimes.rotate_left((run as usize - 1) % args.runtimes.len());
        one_run(args, &runtimes, &mut site, &mut table, dir.path(), &tell)?;
    }
    let verdicts = targets::judge(&table);
    if args.json {
        anstream::println!("{}", report::json(&machine, args, &table, &verdicts));
    } else {
        report::print(&machine, args, &table, &verdicts);
    }
    if let Some(dir) = plots {
        plot::latency(&table, &dir.join("latency.svg"))?;
        plot::sizes(&table, &dir.join("sizes.svg"))?;
    }
    let misses_target = args.check && verdicts.iter().any(|verdict| !verdict.holds);
    Ok(if misses_target { Exit::Error } else { Exit::Done })
}

/// Measures the limits of the machine, and then each case once.
fn one_run(
    args: &Bench,
    runtimes: &[args::Runtime],
    site: &mut Site,
    table: &mut Table,
    dir: &Path,
    tell: &dyn Fn(&str) -> Result<()>,
) -> Result<()> {
    let wants = |case| args.cases.is_empty() || args.cases.contains(&case);
    let wants_any = |cases: &[Case]| cases.iter().any(|&case| wants(case));
    let mode = args.durability.unwrap_or(Durability::Sync);
    let first = args.size.first().copied().unwrap_or(100);

    tell("the machine's limits")?;
    table.add(MEMCPY, machine::copy());
    if wants_any(&[Case::Publish, Case::Stream, Case::CatchUp, Case::FanOut]) {
        for &size in &args.size {
            let raw = RAW.size(size);
            tell(&raw.to_string())?;
            table.add(raw, site.raw(size, args.seconds)?);
        }
        tell("warming up")?;
        site.warm_up(&sending(args, first, mode)?, args.seconds)?;
        tell(&GROUP_SYNC.to_string())?;
        table.add(GROUP_SYNC, machine::group_sync(dir, args.seconds)?);
    }
    tell("the disk's limits")?;
    table.add(WRITE_SYNC, machine::write_sync(dir, args.seconds)?);
    table.add(SYNC, machine::sync_alone(dir, args.seconds)?);

    for &size in &args.size {
        let sending = sending(args, size, mode)?;
        let of = |what| Subject::of(what).durability(word(mode)).size(size);
        let limit = table.latest(&RAW.size(size), "records_per_s");
        let disk = table.latest(&GROUP_SYNC, "mb_per_s");
        let add = |table: &mut Table, subject: Subject, mut done: figures::Done| {
            done.figures.set_ratio("of_raw_tcp", "records_per_s", limit);
            done.figures.set_ratio("of_write_sync", "mb_per_s", disk);
            table.add(subject, done);
        };
        // Fan-out is compared with a stream of the same run.
        if wants_any(&[Case::Stream, Case::FanOut]) {
            let mut streams = Vec::new();
            for &on in runtimes {
                let subject = running(args, on, of("stream"));
                tell(&subject.to_string())?;
                let sending = Sending { on, ..sending.clone() };
                let plain = site.stream(&sending, 1, args.seconds)?;
                if args.tls {
                    let subject = running(args, on, of("stream with TLS"));
                    tell(&subject.to_string())?;
                    let mut done = site.with_tls(|site| site.stream(&sending, 1, args.seconds))?;
                    done.figures.set_ratio("of_plain", "records_per_s", plain.figures.get("records_per_s"));
                    add(table, subject, done);
                }
                streams.push((subject, plain));
            }
            let rates = streams.iter().filter_map(|(_, done)| done.figures.get("records_per_s"));
            let best = rates.reduce(f64::max).filter(|_| streams.len() > 1);
            for (subject, mut done) in streams {
                done.figures.set_ratio("of_best_runtime", "records_per_s", best);
                add(table, subject, done);
            }
        }
        if wants(Case::FanOut) {
            let subject = of("fan-out").count(args.receivers.get());
            tell(&subject.to_string())?;
            let mut done = site.stream(&sending, args.receivers.get(), args.seconds)?;
            let one = table.latest(&running(args, args::Runtime::Tokio, of("stream")), "records_per_s");
            done.figures.set_ratio("of_one_receiver", "records_per_s", one);
            add(table, subject, done);
        }
        if wants_any(&[Case::Publish, Case::CatchUp]) {
            tell(&of("publish, then catch-up").to_string())?;
            let (published, caught_up) = site.publish_and_catch_up(&sending, args.seconds)?;
            if args.tls {
                let subject = of("catch-up with TLS");
                tell(&subject.to_string())?;
                let (_, mut done) =
                    site.with_tls(|site| site.publish_and_catch_up(&sending, args.seconds))?;
                done.figures.set_ratio("of_plain", "records_per_s", caught_up.figures.get("records_per_s"));
                add(table, subject, done);
            }
            add(table, of("publish"), published);
            add(table, of("catch-up"), caught_up);
        }
        if wants(Case::Filter) {
            let subject = of("filter that passes 1 %");
            tell(&subject.to_string())?;
            table.add(subject, site.filter(&sending, args.seconds)?);
        }
    }
    let size = first.max(Stamps::LEN as u64);
    let load = Load { seconds: args.seconds, per_second: Some(args.rate.get()) };
    if wants(Case::Latency) {
        let raw = RAW_LATENCY.size(size);
        tell(&raw.to_string())?;
        table.add(raw.clone(), site.raw_latency(size, load)?);
        let modes = args.durability.map_or(vec![Durability::Os, Durability::Sync], |mode| vec![mode]);
        let sides = |mode| runtimes.iter().map(move |&on| (mode, on));
        for (mode, on) in modes.into_iter().flat_map(sides) {
            let subject = running(args, on, Subject::of("latency").durability(word(mode)).size(size));
            tell(&subject.to_string())?;
            let sending = Sending { on, ..sending(args, size, mode)? };
            let mut done = site.latency(&sending, load)?;
            if args.tls {
                let subject =
                    running(args, on, Subject::of("latency with TLS").durability(word(mode)).size(size));
                tell(&subject.to_string())?;
                let mut encrypted = site.with_tls(|site| site.latency(&sending, load))?;
                if let (Some(with), Some(without)) =
                    (encrypted.figures.get("p50_us"), done.figures.get("p50_us"))
                {
                    encrypted.figures.set("added_p50_us", with - without);
                }
                table.add(subject, encrypted);
            }
            for figure in ["p50", "p99", "sent_p50", "sent_p99"] {
                let name = format!("{figure}_us");
                let limit = table.latest(&raw, &name);
                done.figures.set_ratio(&format!("{figure}_of_raw_tcp"), &name, limit);
            }
            table.add(subject, done);
        }
    }
    if wants(Case::Filter) {
        tell("filter on JSON")?;
        table.add(Subject::of("filter over lines of JSON"), json_filter::measure(args.seconds)?);
    }
    if wants(Case::Channels) {
        let of = Subject::of("channels").count(args.channels.get());
        let subject = of.durability(word(mode)).size(size);
        tell(&subject.to_string())?;
        table.add(subject, site.channels(&sending(args, size, mode)?, args.channels.get(), load)?);
    }
    if wants(Case::Idle) && !site.is_elsewhere() {
        tell("idle")?;
        let still = std::time::Duration::from_secs_f64(args.settle);
        let connections = args.connections.get();
        for (subject, done) in site.idle_connections(connections, still)? {
            table.add(subject, done);
        }
        if args.tls {
            let [_, (subject, done)] = site.with_tls(|site| site.idle_connections(connections, still))?;
            table.add(subject, done);
        }
        let (subject, done) = site.idle_channels(args.channels.get(), still)?;
        table.add(subject, done);
    }
    Ok(())
}

const MEMCPY: Subject = Subject::of("memcpy");
const WRITE_SYNC: Subject = Subject::of("write 1 MiB + fdatasync");
const GROUP_SYNC: Subject = Subject::of("write 4 MiB + fdatasync");
const SYNC: Subject = Subject::of("fdatasync of 4 KiB");
const RAW: Subject = Subject::of("raw framed TCP");
const RAW_LATENCY: Subject = Subject::of("latency of raw framed TCP");

/// Adds the runtime to the subject, unless only the default runtime is measured.
fn running(args: &Bench, on: args::Runtime, subject: Subject) -> Subject {
    let name = match on {
        args::Runtime::Tokio => "tokio",
        args::Runtime::Smol => "smol",
        args::Runtime::Std => "std",
    };
    if args.runtimes == [args::Runtime::Tokio] { subject } else { subject.on(name) }
}

fn sending(args: &Bench, size: u64, mode: Durability) -> Result<Sending> {
    let size = usize::try_from(size)?;
    let keys = args.keys.map_or(0, |keys| keys.get());
    Ok(Sending {
        on: args::Runtime::Tokio,
        channel: String::new(),
        size,
        durability: word(mode).to_owned(),
        keys,
    })
}

fn word(mode: args::Durability) -> &'static str {
    match mode {
        Durability::Sync => "sync",
        Durability::Interval => "interval",
        Durability::Os => "os",
    }
}
