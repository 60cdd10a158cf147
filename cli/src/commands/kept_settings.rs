//! Settings on the command line for a new channel, and how those of an existing one differ from them.

use anyhow::Result;
use netchan::{Description, Error, ErrorKind, Keys, LogOptions, Node, Partitions, Settings, Target};
use netchan_proto::settings::{Protection, Setting};

use crate::args::Keeping;
use crate::commands::retention::{keys, summary};
use crate::terminal::status::Status;

/// The settings of a channel that the command creates.
///
/// # Errors
/// The number of partitions is invalid.
pub(crate) fn settings(keeping: &Keeping, partitions: Option<u16>) -> Result<Settings> {
    Ok(match partitions {
        Some(count) => keeping.settings().partitions(Some(Partitions::new(count)?)),
        None => keeping.settings(),
    })
}

/// The settings for a sender of the command. It requires only those on the command line, since the others are defaults.
pub(crate) fn of_sender(keeping: &Keeping) -> Settings {
    let mut settings = keeping.settings().only_if_new();
    for (option, setting) in OPTIONS {
        if keeping.has(option)
            && let Some(value) = settings.get(setting)
        {
            let _ = settings.set(setting, value); // it is valid, since it was there
        }
    }
    settings
}

/// Creates the channel with the settings of the command, or says which options on the command line an existing channel does not
/// have. Returns whether the node could be reached.
///
/// # Errors
/// No channel can have these settings, or the existing one lacks their protection.
pub(crate) async fn apply(
    node: &Node,
    target: &Target,
    keeping: &Keeping,
    partitions: Option<u16>,
    status: Status,
) -> Result<bool> {
    let error = match node.create(target.to_string(), settings(keeping, partitions)?).await {
        Ok(_) => return Ok(true),
        Err(error) if error.is_retryable() => return Ok(false),
        Err(error) if matches!(error.kind(), ErrorKind::Config | ErrorKind::Denied) => {
            return Err(error.into());
        }
        Err(error) => error,
    };
    // A token without the right to create may still describe a channel that exists.
    if matches!(error.kind(), ErrorKind::Exists | ErrorKind::Permission)
        && let Ok(actual) = describe(node, target, partitions).await
    {
        // The warning would say that the command goes on. An older node would even let it.
        if let Some(lacks) = Protection::lacking(&of_sender(keeping).required(), &actual.settings) {
            return Err(Error::unprotected(lacks, &target.name).into());
        }
        if let Some(text) = differing(target, keeping, &actual, |option| keeping.has(option)) {
            status.warn(text);
        }
    } else if !keeping.given.is_empty() {
        // Sending reports what prevents it too.
        status.warn(format_args!("{target}: its settings are not applied: {error:#}"));
    }
    Ok(true)
}

/// Describes the channel, or its first partition.
///
/// # Errors
/// The node cannot be reached, or does not allow it.
pub(crate) async fn describe(node: &Node, target: &Target, partitions: Option<u16>) -> Result<Description> {
    let name = match partitions {
        Some(_) => Target { name: target.name.with_partition(0)?, ..target.clone() },
        None => target.clone(),
    };
    Ok(node.settings(name.to_string()).await?)
}

/// Says which options a channel with this description does not have, and what to do. `counts` selects options.
pub(crate) fn differing(
    target: &Target,
    keeping: &Keeping,
    actual: &Description,
    counts: impl Fn(&str) -> bool,
) -> Option<String> {
    let wanted = keeping.settings();
    let is_latest = keys(&actual.settings) == Keys::Latest;
    let plain = Settings::from(&LogOptions::default());
    let differing = OPTIONS.iter().filter(|(option, setting)| {
        counts(option)
            && *option != if keeping.limits.queue { "--hold-cursors" } else { "--queue" }
            && match wanted.get(*setting) {
                // A channel that never had an expiry has no value for it.
                value if setting.is_expiry() => {
                    value.is_some() && wanted.expires_idle() != actual.settings.expires_idle()
                }
                _ if *setting == Setting::KEYS => match (wanted.key_mode(), keys(&actual.settings)) {
                    (Some(wanted), actual) => wanted != actual,
                    (None, keys) => keys != Keys::None && !is_default(actual, *setting),
                },
                // Its stored minimum only stands for the mode.
                value if is_latest && *setting == Setting::KEEP_RECORDS => {
                    value.is_some() && value != plain.get(*setting)
                }
                Some(value) => actual.settings.get(*setting) != Some(value),
                // It has not got all defaults of its node.
                None if is_latest && actual.settings.get(*setting) == plain.get(*setting) => false,
                None => !is_default(actual, *setting),
            }
    });
    let (unfit, differing): (Vec<_>, Vec<_>) =
        differing.partition(|(option, _)| is_latest && NOT_WITH_LATEST.contains(option));
    let are_keys_fixed = is_latest || wanted.key_mode() == Some(Keys::Latest);
    let (changeable, fixed): (Vec<_>, Vec<_>) = differing
        .into_iter()
        .partition(|(_, setting)| setting.may_change() && !(are_keys_fixed && *setting == Setting::KEYS));
    let listed = |options: &[(&str, Setting)]| {
        options.iter().map(|(option, _)| *option).collect::<Vec<_>>().join(", ")
    };
    let mut text = Vec::new();
    if !changeable.is_empty() {
        let keeps = summary(&actual.settings);
        text.push(format!(
            "{}. It keeps {keeps}: to change that, give these options to `netchan set {target}`",
            listed(&changeable)
        ));
    }
    if !fixed.is_empty() {
        text.push(format!("{}, which can only be given when a channel is created", listed(&fixed)));
    }
    if !unfit.is_empty() {
        text.push(format!("{}, which its --keys latest rules out", listed(&unfit)));
    }
    (!text.is_empty()).then(|| {
        format!("{target} exists with other settings; not applied: {}", text.join(". Also not applied: "))
    })
}

/// Returns true if the setting has the value that its node chooses for a new channel. A node that does not say so gives no reason to warn.
fn is_default(actual: &Description, setting: Setting) -> bool {
    actual.is_default(setting).unwrap_or(true)
}

/// The options that `netchan set` refuses for a channel with `--keys latest`.
const NOT_WITH_LATEST: [&str; 8] = [
    "--keep-age",
    "--keep-size",
    "--keep-records",
    "--keep-free",
    "--least-size",
    "--least-records",
    "--queue",
    "--ceiling",
];

/// The options, and the settings that they are for.
const OPTIONS: [(&str, Setting); 14] = [
    ("--durability", Setting::DURABILITY),
    ("--unsealable", Setting::UNSEALABLE),
    ("--keep-age", Setting::MAX_AGE),
    ("--keep-size", Setting::MAX_BYTES),
    ("--keep-records", Setting::MAX_RECORDS),
    ("--keep-free", Setting::MIN_FREE),
    ("--least-size", Setting::KEEP_BYTES),
    ("--least-records", Setting::KEEP_RECORDS),
    ("--hold-cursors", Setting::HOLD_CURSORS),
    ("--queue", Setting::HOLD_CURSORS),
    ("--ceiling", Setting::CEILING),
    ("--when-full", Setting::WHEN_FULL),
    ("--keys", Setting::KEYS),
    ("--expire-idle", Setting::EXPIRE_IDLE),
];
