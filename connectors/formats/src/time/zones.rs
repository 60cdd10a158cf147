//! The zones that logs write after their times: `+0200`, `UTC`, `GMT-0330`, `Europe/Berlin`, `CEST`.

use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};

use super::calendar::offset_at_start;

/// Zones in use are whole quarters of an hour from UTC, between these.
const QUARTER: i32 = 15 * 60;
const WESTERNMOST: i32 = -12 * 3600;
const EASTERNMOST: i32 = 14 * 3600;

/// The first parts of the names in the time zone database. Other words with a slash are not looked up.
const AREAS: [&str; 11] = [
    "Africa",
    "America",
    "Antarctica",
    "Asia",
    "Atlantic",
    "Australia",
    "Etc",
    "Europe",
    "Indian",
    "Pacific",
    "US",
];

/// Abbreviations, with their minutes east of UTC unless that is too unclear. The local zone comes first.
const ABBREVIATIONS: [(&str, Option<i32>); 31] = [
    ("ACDT", Some(630)),
    ("ACST", Some(570)),
    ("AEDT", Some(660)),
    ("AEST", Some(600)),
    ("AKDT", Some(-480)),
    ("AKST", Some(-540)),
    ("AWST", Some(480)),
    ("BST", Some(60)),
    ("CDT", Some(-300)),
    ("CEST", Some(120)),
    ("CET", Some(60)),
    ("CST", None),
    ("EDT", Some(-240)),
    ("EEST", Some(180)),
    ("EET", Some(120)),
    ("EST", Some(-300)),
    ("HKT", Some(480)),
    ("HST", Some(-600)),
    ("IST", None),
    ("JST", Some(540)),
    ("KST", Some(540)),
    ("MDT", Some(-360)),
    ("MSK", Some(180)),
    ("MST", Some(-420)),
    ("NZDT", Some(780)),
    ("NZST", Some(720)),
    ("PDT", Some(-420)),
    ("PST", Some(-480)),
    ("SAST", Some(120)),
    // Words too.
    ("WEST", None),
    ("WET", None),
];

/// The zone of a time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Zone {
    /// None is named.
    #[default]
    Local,
    Fixed(Offset),
    Named(TimeZone),
    /// It has a name, which does not tell its offset. It is taken for the local one.
    Unclear(String),
}

impl Zone {
    /// The zone with which `text` begins, where a format has one.
    pub(super) fn at_start(text: &[u8], local: &TimeZone) -> Option<Zone> {
        offset(text).map(|(_, offset)| Zone::Fixed(offset)).or_else(|| Zone::by_name(text, local))
    }

    /// The zone that follows a time whose format has none. What is left of the time may stand between them.
    pub(super) fn after(text: &[u8], local: &TimeZone) -> Zone {
        let len = text.iter().take_while(|byte| byte.is_ascii_digit() || b":.,".contains(byte)).count();
        let rest = &text[len..];
        let zone = rest.strip_prefix(b" ").unwrap_or(rest);
        let Some((len, offset)) = offset(zone) else { return Zone::by_name(zone, local).unwrap_or_default() };
        let is_over = zone.get(len).is_none_or(|next| !next.is_ascii_alphanumeric() && *next != b':');
        // Other numbers have a sign too.
        let is_in_use =
            offset.seconds() % QUARTER == 0 && (WESTERNMOST..=EASTERNMOST).contains(&offset.seconds());
        if is_over && is_in_use { Zone::Fixed(offset) } else { Zone::Local }
    }

    fn by_name(text: &[u8], local: &TimeZone) -> Option<Zone> {
        let is_in_name = |byte: &&u8| byte.is_ascii_alphanumeric() || b"/_+-".contains(byte);
        let name = std::str::from_utf8(&text[..text.iter().take_while(is_in_name).count()]).ok()?;
        let offset = match name.split_once('/') {
            Some((area, _)) if AREAS.contains(&area) => {
                return Some(
                    TimeZone::get(name).map_or_else(|_| Zone::Unclear(name.to_owned()), Zone::Named),
                );
            }
            Some(_) => return None,
            None => {
                let at = ABBREVIATIONS.binary_search_by_key(&name, |(name, _)| name).ok()?;
                let usual = ABBREVIATIONS[at].1.and_then(|minutes| Offset::from_seconds(minutes * 60).ok());
                offset_in(local, name).or(usual)
            }
        };
        Some(offset.map_or_else(|| Zone::Unclear(name.to_owned()), Zone::Fixed))
    }

    pub(super) fn or(&self, local: &TimeZone) -> TimeZone {
        match self {
            Zone::Local | Zone::Unclear(_) => local.clone(),
            Zone::Fixed(offset) => TimeZone::fixed(*offset),
            Zone::Named(zone) => zone.clone(),
        }
    }
}

/// Reads an offset, also one as `GMT+0100`. Returns its length, too.
fn offset(text: &[u8]) -> Option<(usize, Offset)> {
    let (len, offset) = offset_at_start(text)?;
    let is_named = text.first().is_some_and(u8::is_ascii_alphabetic);
    Some(match offset_at_start(&text[len..]) {
        Some((more, offset)) if is_named && matches!(text[len], b'+' | b'-') => (len + more, offset),
        _ => (len, offset),
    })
}

/// The offset that `zone` has under this abbreviation in some season.
fn offset_in(zone: &TimeZone, abbreviation: &str) -> Option<Offset> {
    let now = Timestamp::now();
    (0..4).find_map(|season| {
        let info = zone.to_offset_info(now.checked_sub(SignedDuration::from_hours(season * 91 * 24)).ok()?);
        (info.abbreviation() == abbreviation).then(|| info.offset())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_abbreviation_is_that_of_the_local_zone_or_else_the_only_one() {
        assert!(ABBREVIATIONS.is_sorted());
        let hours = |hours| Zone::Fixed(jiff::tz::offset(hours));
        for (text, local, expected) in [
            (" CEST] a", "UTC0", hours(2)),
            (" CST a", "CST6CDT,M3.2.0,M11.1.0", hours(-6)),
            (" CST a", "CST-8", hours(8)),
            (" PST", "PST-8", hours(8)),
            (" CST a", "UTC0", Zone::Unclear("CST".into())),
            (" Europe/Atlantis]", "UTC0", Zone::Unclear("Europe/Atlantis".into())),
            (" ESTABLISHED", "UTC0", Zone::Local),
            (" HTTP/1.1", "UTC0", Zone::Local),
        ] {
            assert_eq!(Zone::after(text.as_bytes(), &TimeZone::posix(local).unwrap()), expected, "{text}");
        }
    }
}
