//! `netchan repair`: repairs a data directory of this machine while no node has it open, and reports what was done.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, anyhow, bail};
use netchan::Target;
use netchan_proto::ChannelName;
use netchan_store::bucket::{linked_url, mend};
use netchan_store::{RepairReport, RepairStep, StoreError, renew_ids, repair};
use serde_json::{Value, json};

use super::data_dir::{self, BytesProgress, in_use, log_name, lost};
use super::restore;
use crate::args;
use crate::exit::Exit;
use crate::input::STATE_DIR;
use crate::terminal::progress::suspend;
use crate::terminal::status::Status;
use crate::terminal::stdout::line;
use crate::terminal::units::{bytes, counted};

pub(crate) fn run(args: &args::Repair, status: Status) -> Result<Exit> {
    let (dir, name) = find(args)?;
    if args.new_id {
        if let Some(name) = name {
            bail!("--new-id is for a whole data directory, and {name} is none");
        }
        return new_id(&dir, args.json, status);
    }
    let disk = data_dir::open(&dir)?;
    if !args.without_bucket
        && let Some(url) = linked_url(&disk).map_err(not_mended)?
    {
        match args.dry_run {
            true => {
                status.warn(format_args!("--dry-run does not ask {url}, which may have what is lost here"))
            }
            false => mend_from(&url, &dir, status)?,
        }
    }
    let names: Vec<ChannelName> = name.into_iter().collect();
    let mut progress = BytesProgress::default();
    let (mut steps, mut is_complete, mut printed) = (0, true, Ok(()));
    let each = |log: RepairReport| {
        steps += log.steps.len();
        is_complete &= log.unrepaired.is_empty();
        if printed.is_ok() {
            suspend(|| printed = print_log(&log, args.json));
        }
    };
    let repaired = repair(&disk, &names, args.dry_run, each, |now| progress.set(now.read, now.total, status));
    drop(progress);
    printed?;
    repaired.map_err(|error| match error {
        StoreError::Locked { .. } => in_use(&dir),
        StoreError::Renewing | StoreError::ForeignJournal | StoreError::Mixed { .. } => error.into(),
        StoreError::NoChannel { name } => {
            anyhow!("there is no channel {name} in {}; netchan verify lists the existing ones", dir.display())
        }
        error => anyhow!(error).context(
            "the repair failed halfway; what was done remains, and the next netchan repair continues",
        ),
    })?;
    if steps > 0 {
        match args.dry_run {
            true => status.warn("nothing was changed: --dry-run only prints what would be done"),
            false => status.warn(
                "damaged data was set aside in files that end in .bad: keep them until the lost records were sent again",
            ),
        }
    }
    if is_complete {
        return Ok(Exit::Done);
    }
    status.warn("not everything could be repaired: the lines with LEFT say what to do");
    Ok(Exit::Error)
}

/// Fetches from the bucket what is damaged or missing.
fn mend_from(url: &str, dir: &Path, status: Status) -> Result<()> {
    let (disk, bucket) = (data_dir::open(dir)?, netchan::bucket::open(url).map_err(not_mended)?);
    let mended = mend(Arc::new(disk), Arc::new(bucket), &mut restore::progress(status));
    match mended.map(|mended| mended.fetched_bytes) {
        Ok(0) => status.say(format_args!("nothing is missing that {url} has")),
        Ok(fetched) => status.tell(format_args!("mended from {url}: fetched {}", bytes(fetched))),
        Err(StoreError::Locked { .. }) => return Err(in_use(dir)),
        Err(error) => return Err(not_mended(error)),
    }
    Ok(())
}

fn not_mended(error: impl std::fmt::Display) -> anyhow::Error {
    anyhow!(
        "{error}. No record was declared lost: try again, or add --without-bucket if the bucket is gone for good"
    )
}

/// Gives the data directory new ids, and prints that of the node.
fn new_id(dir: &Path, as_json: bool, status: Status) -> Result<Exit> {
    let renewed = renew_ids(Arc::new(data_dir::open(dir)?), |ids| {
        netchan_tail::once::translate(&dir.join(STATE_DIR), ids)
    });
    let node = renewed.map_err(|error| match error {
        StoreError::Locked { .. } => in_use(dir),
        StoreError::Damaged { .. } => anyhow!("{error}. Run netchan repair without --new-id first"),
        error => anyhow!(error)
            .context("the ids were not renewed; no record is lost, and the command can be run again"),
    })?;
    match as_json {
        true => line(format_args!("{}", json!({"node": node.to_string()})))?,
        false => line(format_args!("{node}"))?,
    }
    status.tell(
        "the node and its channels have new ids. A cloned machine also needs an /etc/machine-id of its own, if it sends files to other nodes",
    );
    Ok(Exit::Done)
}

/// The data directory to repair, and the channel in it if one is named.
fn find(args: &args::Repair) -> Result<(PathBuf, Option<ChannelName>)> {
    let Some(text) = &args.target else { return Ok((args.home.data_dir()?, None)) };
    if text.starts_with(['.', '/']) || Path::new(text).join("channels").is_dir() {
        return Ok((PathBuf::from(text), None));
    }
    let target: Target = text.parse()?;
    if target.remote.is_some() {
        bail!("{target} is on another node: repair it on the machine that has it");
    }
    Ok((args.home.data_dir()?, Some(target.name)))
}

/// A line for a log, one for each step of its repair, and one for each damage that is left.
fn print_log(log: &RepairReport, as_json: bool) -> io::Result<()> {
    if as_json {
        let left = log.unrepaired.iter().map(|left| json!({"path": left.path, "what": left.what}));
        return line(format_args!(
            "{}",
            json!({
                "name": log.name.as_ref().map(|name| name.as_str()),
                "directory": log.dir,
                "steps": log.steps.iter().map(step_as_json).collect::<Vec<_>>(),
                "more_steps": log.more_steps,
                "left": left.collect::<Vec<_>>(),
            })
        ));
    }
    let name = log_name(log.name.as_ref(), &log.dir);
    let records: u64 = log.lost().map(|(from, to)| to.0.saturating_sub(from.0)).sum();
    let result = match (log.is_clean(), records) {
        (true, _) => "nothing to repair".to_owned(),
        (false, 0) if log.dir == "journal" => "the newest records of some channels may be lost".to_owned(),
        (false, 0) => "no record is lost".to_owned(),
        (false, records) => format!("{} lost", counted(records, "record")),
    };
    let verdict = match log {
        log if log.is_clean() => "ok    ",
        log if log.steps.is_empty() => "LEFT  ",
        _ => "repair",
    };
    line(format_args!("{verdict}  {name}: {result}"))?;
    for step in &log.steps {
        line(format_args!("        {}", describe(step)))?;
    }
    if log.more_steps > 0 {
        line(format_args!("        and {} more", counted(log.more_steps, "step")))?;
    }
    for left in &log.unrepaired {
        line(format_args!("  LEFT  {}: {}", left.path, left.what))?;
    }
    Ok(())
}

fn describe(step: &RepairStep) -> String {
    match step {
        RepairStep::SetAside { path, to, bytes: size } => {
            format!("{path}: set aside as {to}, {}", bytes(*size))
        }
        RepairStep::Kept { path, records: 0 } => format!("{path}: the valid seal"),
        RepairStep::Kept { path, records } => {
            format!("{path}: {} that are valid", counted(*records, "record"))
        }
        RepairStep::Declared { path, from, to } => format!("{path}: a declared loss; {}", lost((*from, *to))),
        RepairStep::Begun { path } => format!("{path}: created for new records"),
        RepairStep::Sealed { path, at } => format!("{path}: sealed again at offset {at}"),
        RepairStep::Meta { path } => {
            format!(
                "{path}: created anew, with durability sync and no retention; netchan set changes that. \
                 If it had --keys latest, it now keeps all records: netchan copy --keys latest makes a map of it again"
            )
        }
        other => format!("{other:?}"),
    }
}

fn step_as_json(step: &RepairStep) -> Value {
    match step {
        RepairStep::SetAside { path, to, bytes } => {
            json!({"did": "set-aside", "path": path, "to": to, "bytes": bytes})
        }
        RepairStep::Kept { path, records } => json!({"did": "kept", "path": path, "records": records}),
        RepairStep::Declared { path, from, to } => {
            json!({"did": "declared-lost", "path": path, "from": from.0, "to": to.0})
        }
        RepairStep::Begun { path } => json!({"did": "begun", "path": path}),
        RepairStep::Sealed { path, at } => json!({"did": "sealed", "path": path, "at": at.0}),
        RepairStep::Meta { path } => json!({"did": "made-meta", "path": path}),
        other => json!({"did": format!("{other:?}")}),
    }
}
