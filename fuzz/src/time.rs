//! Times are read back as they are printed, agree with jiff, and do not depend on the lines that were read before.

use jiff::tz::{Offset, TimeZone};
use netchan_formats::time::{self, When};
use netchan_formats::{EventTime, LineFormat, Piece, RecordBuilder, RecordDefaults};
use netchan_proto::batch::known_headers::EVENT_TIME;
use netchan_proto::batch::record::Headers;
use netchan_proto::{AsRecord, Timestamp};

use crate::Operations;

/// Formats that keep the nanoseconds and the zone.
const EXACT: [&str; 3] = ["%Y-%m-%dT%H:%M:%S%.f%:z", "%d/%b/%Y:%T.%f %z", "%a %B %e %Y %T,%N%z"];

/// A line with a time, a field or a format, and the lines of a log. The last bytes also serve as a time to print.
pub fn time_formats(data: &[u8]) {
    printed(&mut Operations::new(&data[data.len().saturating_sub(10)..]));
    let mut input = Operations::new(data);
    let text = input.line();
    typed(&text);
    if let Ok(source) = text.parse() {
        // An indented line may only quote its time.
        let lines: Vec<_> = input.rest().split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_start).collect();
        in_lines(&source, &lines);
    }
}

fn printed(input: &mut Operations<'_>) {
    let time = Timestamp(input.long().cast_signed());
    assert_eq!(time.to_rfc3339(), time::rfc3339(time));
    assert_eq!(time::parse(&time.to_rfc3339()), Ok(When::At(time)));

    let offset = Offset::from_seconds(i32::from(input.byte().cast_signed()) * 300).expect("under 11 hours");
    let zoned = jiff::Timestamp::from_nanosecond(time.0.into())
        .expect("in range")
        .to_zoned_datetime(TimeZone::fixed(offset));
    let format = EXACT[usize::from(input.byte()) % EXACT.len()];
    let (sign, nanos) = (if time.0 < 0 { "-" } else { "" }, time.0.unsigned_abs());
    for (source, line) in [
        (format, format!("[{}] up", zoned.strftime(format))),
        ("t{us}", format!(r#"{{"t":{sign}{}.{:03}}}"#, nanos / 1000, nanos % 1000)),
    ] {
        assert_eq!(
            times(&source.parse().expect("a valid source"), &[line.as_bytes()]),
            [Some(time)],
            "{line}"
        );
    }
}

fn typed(text: &str) {
    // jiff takes a leap second for the second before.
    if let Some(time) = Timestamp::from_rfc3339(text).filter(|_| !text.contains(":60")) {
        assert_eq!(text.parse().ok().and_then(time::from_jiff), Some(time));
    }
    let now = jiff::Timestamp::UNIX_EPOCH.to_zoned_datetime(TimeZone::UTC);
    if let Some((len, when)) = time::at_start(text, &now) {
        assert_eq!(time::at_start(&text[..len], &now), Some((len, when)));
    }
}

/// A line has the time that it has by itself, or else that of the line before.
fn in_lines(source: &EventTime, lines: &[&[u8]]) {
    let expected = || {
        let mut last = None;
        let alone = lines.iter().flat_map(|line| times(source, &[line]));
        Vec::from_iter(alone.map(|time| {
            last = time.or(last);
            last
        }))
    };
    let (before, found) = (expected(), times(source, lines));
    // A time without a date depends on the clock.
    if matches!(source, EventTime::InText(_)) && before == expected() {
        assert_eq!(found, before);
    }
}

/// The event times that a sender gives to the lines of one file.
fn times(source: &EventTime, lines: &[&[u8]]) -> Vec<Option<Timestamp>> {
    let mut defaults = RecordDefaults::default();
    defaults.event_time = Some(source.clone());
    let builder = RecordBuilder::new(LineFormat::Payload, true, defaults);
    let mut state = builder.line_times();
    let time_of = |line: &&[u8]| {
        let record = builder.build_with(Piece::new(line), state.as_mut()).ok()??;
        let header = Headers::decode(record.as_record().headers).get(EVENT_TIME)?;
        Some(String::from_utf8_lossy(header).parse().expect("a valid header"))
    };
    lines.iter().map(time_of).collect()
}
