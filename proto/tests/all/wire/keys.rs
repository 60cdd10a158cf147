//! LOOKUP, its reply and the condition on keys at their limits, and the declaration of that condition.

use netchan_proto::limits::{LOOKUP_PAGE, MAX_CONDITION_KEYS, MAX_LOOKUP_KEY};
use netchan_proto::{AsRecord, Epoch, LogId, NewRecord, Position, Record, Timestamp};

use super::*;

const END: Position = Position { log: LogId([7; 16]), epoch: Epoch(1), offset: Offset(10) };
/// The bytes of a record in a page that has the key `k` and no payload.
const SMALLEST: usize = 28;

fn bytes16(bytes: &[u8]) -> Vec<u8> {
    [&u16::try_from(bytes.len()).unwrap().to_le_bytes(), bytes].concat()
}

fn is_valid(kind: FrameType, payload: Vec<u8>) -> bool {
    read(kind, payload).inspect_err(|error| assert_eq!(error.code(), ErrorCode::MALFORMED)).is_ok()
}

/// A page with records of these offsets and sizes.
fn page(records: &[(u64, usize)], next: Option<u64>) -> LookupReply {
    let mut page = LookupReply::new(END);
    page.next = next.map(Offset);
    for (offset, size) in records {
        let record = NewRecord::new(vec![0; size - SMALLEST]).key("k");
        page.records.push(FoundRecord::new(
            Record::copied(Offset(*offset), Timestamp(0), &record.as_record()),
            Epoch(1),
        ));
    }
    page
}

fn payload(page: LookupReply) -> Vec<u8> {
    frame(&Message::Reply(Reply::Lookup(page))).1.to_vec()
}

/// NC-KEY-010
#[test]
fn a_lookup_has_a_known_kind_and_a_key_that_fits_it() {
    for row @ (kind, len, expected) in [
        (0, 0, true),
        (0, MAX_LOOKUP_KEY, true),
        (0, MAX_LOOKUP_KEY + 1, false),
        (1, MAX_LOOKUP_KEY, true),
        (1, MAX_LOOKUP_KEY + 1, false),
        (2, 0, true),
        (2, 1, false),
        (3, 0, false),
    ] {
        let payload = [&[kind, 1, b'c'][..], &bytes16(&vec![7; len]), &[0xff; 8]].concat();
        assert_eq!(is_valid(FrameType::LOOKUP, payload), expected, "{row:?}");
    }
}

/// NC-KEY-015
#[test]
fn a_page_has_ascending_offsets_and_leads_forward() {
    let rows: [(&[u64], Option<u64>, bool); 10] = [
        (&[], None, true),
        (&[0, 9], None, true),
        (&[0, 10], None, false),
        (&[3, 3], None, false),
        (&[4, 3], None, false),
        (&[3], Some(4), true),
        (&[3], Some(9), true),
        (&[3], Some(3), false),
        (&[3], Some(10), false),
        (&[], Some(4), false),
    ];
    for row @ (offsets, next, expected) in rows {
        let records: Vec<_> = offsets.iter().map(|offset| (*offset, SMALLEST)).collect();
        assert_eq!(is_valid(FrameType::LOOKUP_REPLY, payload(page(&records, next))), expected, "{row:?}");
    }
}

/// NC-KEY-015
#[test]
fn a_page_is_refused_beyond_its_limits() {
    for (excess, expected) in [(0, true), (1, false)] {
        let full = page(&[(0, LOOKUP_PAGE / 2), (1, LOOKUP_PAGE / 2 + excess)], None);
        assert_eq!(is_valid(FrameType::LOOKUP_REPLY, payload(full)), expected);
        let mut last = page(&[], None);
        last.partition = Some(MAX_PARTITIONS - 1 + u16::from(!expected));
        assert_eq!(is_valid(FrameType::LOOKUP_REPLY, payload(last)), expected);
    }
    let mut with_key = payload(page(&[(0, SMALLEST)], None));
    let whole = with_key.len() - SMALLEST + 20;
    assert_eq!(std::mem::replace(&mut with_key[whole], 0), 1);
    assert!(!is_valid(FrameType::LOOKUP_REPLY, with_key));
}

/// NC-KEY-018
#[test]
fn a_record_beyond_a_page_is_encoded_without_its_bytes() {
    for (size, expected) in
        [(LOOKUP_PAGE, (true, LOOKUP_PAGE)), (LOOKUP_PAGE + 1, (false, 27)), (1 << 20, (false, 27))]
    {
        let Ok(Message::Reply(Reply::Lookup(read))) =
            read(FrameType::LOOKUP_REPLY, payload(page(&[(3, size)], None)))
        else {
            panic!("{size} bytes")
        };
        let found = &read.records[0];
        assert_eq!((found.record.offset, found.epoch), (Offset(3), Epoch(1)));
        assert_eq!((found.is_whole, found.byte_len()), expected);
    }
}

/// NC-KEY-031
#[test]
fn a_condition_on_keys_has_whole_positions_and_records() {
    let parameter = |len| [&[0x1a, 0x80][..], &bytes16(&vec![7; len])].concat();
    let with = |count, parameters: &[Vec<u8>]| {
        let append = Append::new(0, count, None, Some(Note::default()));
        is_valid(FrameType::APPEND, [&frame(&Message::Append(append)).1[..], &parameters.concat()].concat())
    };
    let most = 28 * MAX_CONDITION_KEYS;
    for (len, expected) in
        [(0, false), (27, false), (28, true), (29, false), (most, true), (most + 28, false)]
    {
        assert_eq!(with(1, &[parameter(len)]), expected, "{len} bytes");
    }
    assert!(!with(1, &[parameter(28), parameter(28)]));
    assert!(with(0, &[]) && !with(0, &[parameter(28)]));
}

/// NC-KEY-030
#[test]
fn the_parameter_declares_conditions_on_keys_whatever_its_value() {
    let (_, bare) = frame(&Message::Serves(Serves::default()));
    for (parameter, expected) in
        [(&[0x17, 0, 0, 0][..], false), (&[0x19, 0, 0, 0], true), (&[0x19, 0, 1, 0, 9], true)]
    {
        let serves = read(FrameType::SERVES, [&bare[..], parameter].concat());
        assert!(
            matches!(serves, Ok(Message::Serves(serves)) if serves.key_conditions == expected),
            "{parameter:?}"
        );
    }
}
