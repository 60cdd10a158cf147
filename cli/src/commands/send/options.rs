//! Translates the command line into the options for reading files, and names the state that a command keeps.

use std::collections::BTreeSet;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use netchan::Target;
use netchan_formats::csv::Table;
use netchan_formats::{RecordBuilder, Split};
use netchan_pipeline::follow;
use netchan_tail::{Identity, Options};
use regex::bytes::Regex;

use crate::args;
use crate::input::{STATE_DIR, files};

/// # Errors
/// `--columns` is no header.
pub(super) fn options(args: &args::Send, target: &Target, builder: &RecordBuilder) -> Result<Options> {
    let mut options = follow::Options::new(target.clone(), &args.files).files;
    // Saved state is found by the address and the rules, so their texts stay as they are.
    options.address += args.via.as_deref().unwrap_or_default();
    let args::Send { csv, columns, json, key, key_field, event_time, .. } = args;
    let lenient = if args.allow_bad_time { " lenient" } else { "" };
    options.rules =
        format!("{csv} {columns:?} {json} {} {key_field:?} {event_time:?}{lenient}", key.is_some());
    options.identity = match &args.source {
        Some(source) => Identity::Source(source.to_string()),
        None if args.is_remote(target) => Identity::of_machine(),
        None => Identity::Local,
    };
    options.excluded = written(args).into_iter().map(|(path, _)| path).collect();
    options.state_dir = args.home.data_dir().ok().map(|dir| dir.join(STATE_DIR));
    options.follows = args.follow;
    options.from_start = args.from_start;
    options.split = split(args);
    options.table = table(args)?;
    options.limit = builder.max_input_len();
    options.is_complete = args.complete || args.seal;
    options.seals = args.seal;
    options.needs_utf8 = args.csv || builder.needs_utf8();
    options.skips_invalid = args.skip_invalid.is_some() || args.mark_invalid;
    options.command = command(&args.files, args, target, &options).filter(|_| args.follow);
    Ok(options)
}

/// Returns the name that stands for a command with these FILEs, its channel and its `--source`.
pub(super) fn command(
    files: &[PathBuf],
    args: &args::Send,
    target: &Target,
    options: &Options,
) -> Option<String> {
    let files: BTreeSet<_> = files.iter().filter_map(|file| std::path::absolute(file).ok()).collect();
    Some(format!("{:032x}", options.key_at(&format!("{target} {:?} {files:?}", args.via), files.first()?)))
}

/// Returns the path of a command's lock or options, if there is a data directory.
pub(super) fn state_path(options: &Options, command: &str, extension: &str) -> Option<PathBuf> {
    Some(options.state_dir.as_ref()?.join(command).with_extension(extension))
}

/// Opens such a file for appending, and creates it for this user alone.
pub(super) fn open_state(path: &Path) -> io::Result<File> {
    path.parent()
        .into_iter()
        .try_for_each(|dir| DirBuilder::new().recursive(true).mode(0o700).create(dir))?;
    OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path)
}

/// Returns the files that this command writes, and what they take.
pub(super) fn written(args: &args::Send) -> Vec<(PathBuf, &'static str)> {
    super::invalid::files(args).into_iter().chain(args.acks.then(files::stdout)).collect()
}

pub(super) fn split(args: &args::Send) -> Split {
    match &args.multiline {
        Some(first) => Split::Before(Regex::clone(first).into()),
        None if args.csv => Split::Rows(table(args).ok().flatten().unwrap_or_default().row_ends()),
        None if args.whole => Split::Whole,
        None => Split::At(args.cutting.bytes()),
    }
}

fn table(args: &args::Send) -> Result<Option<Table>> {
    let key = args.key_field.as_ref().filter(|_| args.key.is_none()).map(|path| path.0.join("."));
    let table = args.csv.then(|| Table::new(args.columns.as_deref(), key.as_deref()));
    table.transpose().map_err(|why| anyhow!("--columns: {why}"))
}
