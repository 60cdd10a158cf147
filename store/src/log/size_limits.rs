//! Refuses settings of a log that contradict each other: a full log that may not remove any record would take no more for good.

use netchan_proto::Durability;
use netchan_proto::limits::BATCH_TARGET;

use super::segment_size::part_of_limits;
use crate::error::in_units;
use crate::{LogOptions, Retention, StoreError, WhenFull};

pub(crate) const ONLY_CLEANING: &str = "a channel with `--keys latest` removes its old records itself, and cannot have limits of retention or be truncated";
pub(crate) const LATEST_IS_FIXED: &str = "`--keys latest` is fixed when a channel is created";
const MIB: u64 = 1 << 20;

/// Checks that a log with these options can remove its oldest segment before it has reached its ceiling.
///
/// # Errors
/// [`StoreError::Limits`]; [`StoreError::Keys`] for options that do not go with keeping the latest record of each key.
pub fn check(options: &LogOptions) -> Result<(), StoreError> {
    check_latest(options)?;
    let Retention { max_age, max_bytes, max_records, min_free, keep_bytes, ceiling, when_full, .. } =
        options.retention;
    let Some(ceiling) = ceiling else { return Ok(()) };
    let trims_when_full = when_full == WhenFull::TrimOldest;
    let has_maximum = max_age.is_some() || max_bytes.is_some() || max_records.is_some() || min_free.is_some();
    let kept = [
        (max_bytes.filter(|_| !trims_when_full), "--keep-size"),
        (keep_bytes.filter(|_| trims_when_full || has_maximum), "--least-size"),
    ];
    let kept = kept.into_iter().filter_map(|(bytes, option)| Some((bytes?, option))).max();
    let Some((kept, option)) = kept else { return Ok(()) };
    // The oldest segment goes when the others have what is kept, and another one is written meanwhile.
    let segment = part_of_limits(options).max(BATCH_TARGET as u64);
    if kept.saturating_add(2 * segment) <= ceiling {
        return Ok(());
    }
    Err(StoreError::Limits { option, kept, ceiling, advice: advice(option, kept, ceiling) })
}

/// Any other removal, and the loss of a record that was visible, could bring back an old value of a key.
fn check_latest(options: &LogOptions) -> Result<(), StoreError> {
    let Retention { keep_records, hold_cursors, when_full, .. } = options.retention;
    let allowed = Retention { keep_records, hold_cursors, when_full, ..Retention::default() };
    let why = if !allowed.is_latest() {
        return Ok(());
    } else if options.retention != allowed || when_full == WhenFull::TrimOldest {
        ONLY_CLEANING
    } else if allowed.is_queue() {
        "a channel with `--keys latest` cannot be a queue, since it moves its records"
    } else if options.durability != Durability::Sync {
        "a channel with `--keys latest` needs the durability sync"
    } else if options.partitions.is_some() {
        "a channel with `--keys latest` cannot have partitions"
    } else {
        return Ok(());
    };
    Err(StoreError::Keys { why })
}

/// Returns the options of a log that had the options `before`, and is asked to have those `after`. Keeping the latest records is fixed
/// at its creation, and stays also if `after` has no minimum.
///
/// # Errors
/// [`StoreError::Limits`]; [`StoreError::Keys`].
pub(crate) fn changed(before: &LogOptions, mut after: LogOptions) -> Result<LogOptions, StoreError> {
    let was_latest = before.retention.is_latest();
    after.retention.keep_records = after.retention.keep_records.or(Retention::LATEST.filter(|_| was_latest));
    match (was_latest, after.retention.is_latest()) {
        (true, false) => Err(StoreError::Keys { why: ONLY_CLEANING }),
        (false, true) => Err(StoreError::Keys { why: LATEST_IS_FIXED }),
        _ => check_latest(&after).and_then(|()| check_change(before, &after)).map(|()| after),
    }
}

/// Checks options that replace others. A log whose limits were accepted before keeps them.
///
/// # Errors
/// [`StoreError::Limits`].
fn check_change(before: &LogOptions, after: &LogOptions) -> Result<(), StoreError> {
    if has_same_sizes(before, after) { Ok(()) } else { check(after) }
}

fn has_same_sizes(before: &LogOptions, after: &LogOptions) -> bool {
    let sizes = |options: &LogOptions| {
        let Retention { max_bytes, keep_bytes, ceiling, when_full, .. } = options.retention;
        (max_bytes, keep_bytes, ceiling, when_full)
    };
    sizes(before) == sizes(after)
}

/// Checks new limits against the segments that a log has, whose `lengths` come newest first. Those of earlier limits may be larger than
/// [`check`] assumes.
///
/// # Errors
/// [`StoreError::Limits`].
pub(super) fn check_segments(
    before: &LogOptions,
    after: &LogOptions,
    lengths: impl Iterator<Item = u64>,
) -> Result<(), StoreError> {
    let Retention { max_bytes: Some(kept), ceiling: Some(ceiling), max_age: None, when_full, .. } =
        after.retention
    else {
        return Ok(());
    };
    if when_full == WhenFull::TrimOldest || has_same_sizes(before, after) {
        return Ok(());
    }
    let mut newer = 0;
    let mut largest = 0;
    for length in lengths {
        // This segment and the older ones can go at once.
        if newer >= kept {
            break;
        }
        newer += length;
        largest = largest.max(length);
    }
    let segment = part_of_limits(after).max(BATCH_TARGET as u64);
    let needed = kept.saturating_add(largest).saturating_add(segment);
    if largest <= 2 * segment || needed <= ceiling {
        return Ok(());
    }
    // A higher ceiling can make the segments larger, up to an eighth of what is kept.
    let least = needed.saturating_add(kept / 8).saturating_add(MIB) / MIB * MIB;
    let advice = format!(
        "it has a larger segment from before, so use --ceiling {} or more until that is gone",
        in_units(least)
    );
    Err(StoreError::Limits { option: "--keep-size", kept, ceiling, advice })
}

/// Other values with which a log does not fill up for good: the largest to keep below this ceiling, if there is one, and the smallest
/// ceiling above what is to be kept. Both are rounded.
fn advice(option: &str, kept: u64, ceiling: u64) -> String {
    // A segment takes at most an eighth of the ceiling, or one batch.
    let batches = 2 * BATCH_TARGET as u64;
    let most = ceiling.saturating_sub(batches.max(ceiling / 4));
    let least = kept.saturating_add(batches.max(kept.div_ceil(3)));
    let unit = |bytes: u64| {
        [40, 30, 20, 10].into_iter().map(|shift| 1 << shift).find(|unit| bytes >= 4 * unit).unwrap_or(1)
    };
    let most = in_units(most / unit(most) * unit(most));
    let least = in_units(least.checked_next_multiple_of(unit(least)).unwrap_or(least));
    match &*most {
        "0" => format!("use --ceiling {least} or more"),
        _ => format!("use {option} {most} or less, or --ceiling {least} or more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_keeps_limits_that_it_has_whatever_else_changes() {
        let retention =
            Retention { max_bytes: Some(10 << 20), ceiling: Some(10 << 20), ..Retention::default() };
        let has = LogOptions { retention, ..LogOptions::default() };
        let with = |retention| LogOptions { retention, ..has };
        let error = check(&has).unwrap_err().to_string();
        assert!(error.contains("use --keep-size 7M or less, or --ceiling 14M or more"), "{error}");
        let most = Retention { max_bytes: Some(u64::MAX - 1), ..retention };
        assert!(check(&LogOptions { retention: most, ..has }).is_err());
        assert!(check_change(&has, &with(Retention { max_records: Some(9), ..retention })).is_ok());
        assert!(check_change(&has, &with(Retention { ceiling: Some(11 << 20), ..retention })).is_err());
        assert!(check_change(&has, &with(Retention { ceiling: Some(14 << 20), ..retention })).is_ok());
        assert!(
            check_change(&has, &with(Retention { when_full: WhenFull::TrimOldest, ..retention })).is_ok()
        );
    }
}
