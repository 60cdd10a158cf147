//! Counts, sizes and times in words.

use std::time::Duration;

/// `1 line`, `2 lines`.
pub(crate) fn counted(count: u64, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

/// Bytes for people: three digits and a unit.
pub(crate) fn bytes(count: u64) -> String {
    if count < 1000 {
        return format!("{count} B");
    }
    let mut units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"].iter();
    let mut unit = units.next().unwrap_or(&"B");
    let mut number = count as f64;
    while number >= 1000.0
        && let Some(next) = units.next()
    {
        number /= 1024.0;
        unit = next;
    }
    let digits = if number < 10.0 { 2 } else { usize::from(number < 100.0) };
    format!("{number:.digits$} {unit}")
}

/// `7 days`, `36 hours`, or a shorter time as `1h 30m`.
pub(crate) fn age(age: Duration) -> String {
    const HOUR: u64 = 3600;
    match age.as_secs() {
        seconds if age.subsec_nanos() != 0 || seconds == 0 || seconds % HOUR != 0 => {
            format!("{:#}", jiff::SignedDuration::try_from(age).unwrap_or(jiff::SignedDuration::MAX))
        }
        seconds if seconds % (24 * HOUR) == 0 => counted(seconds / (24 * HOUR), "day"),
        seconds => counted(seconds / HOUR, "hour"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_three_digits_and_a_unit() {
        for (count, text) in
            [(0, "0 B"), (999, "999 B"), (1024, "1.00 KiB"), (15 << 20, "15.0 MiB"), (300 << 30, "300 GiB")]
        {
            assert_eq!(bytes(count), text);
        }
    }

    #[test]
    fn ages_are_in_the_largest_whole_unit() {
        for (seconds, text) in
            [(30 * 86_400, "30 days"), (86_400, "1 day"), (129_600, "36 hours"), (5_400, "1h 30m")]
        {
            assert_eq!(age(Duration::from_secs(seconds)), text);
        }
    }
}
