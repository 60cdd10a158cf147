//! The fields of APPEND at their limits, and its declaration in SERVES.

use super::*;

/// NC-APP-003, NC-APP-004
#[test]
fn append_is_refused_beyond_its_limits() {
    const NONE: u64 = u64::MAX;
    let rows: [(u8, u32, u64, u64, u16, bool); 11] = [
        (1, 1, 0, 0, 256, true),
        (1, 1, 0, 0, 257, false),
        (0, 1, 0, 0, 1, false),
        (3, 1, 0, 0, 0, false),
        (0, 65_536, 0, NONE, 0, true),
        (0, 65_537, 0, NONE, 0, false),
        (0, 1, u64::MAX - 1, NONE, 0, true),
        (0, 2, u64::MAX - 1, NONE, 0, false),
        (1, 0, 0, NONE, 0, true),
        (0, 0, 0, NONE, 0, false),
        (1, 0, 0, 0, 0, false),
    ];
    for row @ (flags, count, first, condition, note, is_valid) in rows {
        let mut payload = [
            &[flags, 0, 0, 0][..],
            &count.to_le_bytes(),
            &first.to_le_bytes(),
            &condition.to_le_bytes(),
            &note.to_le_bytes(),
        ]
        .concat();
        payload.resize(payload.len() + usize::from(note), 7);
        let code = read(FrameType::APPEND, payload).err().map(DecodeError::code);
        assert_eq!(code, (!is_valid).then_some(ErrorCode::MALFORMED), "{row:?}");
    }
}

#[test]
fn the_greatest_offset_remains_a_condition() {
    let (_, payload) = frame(&Message::Append(Append::new(0, 1, Some(Offset::NONE), None)));
    assert!(
        matches!(read(FrameType::APPEND, payload), Ok(Message::Append(append)) if append.if_next.is_some())
    );
}

/// NC-APP-001
#[test]
fn the_parameter_declares_appends_whatever_its_value() {
    let (_, bare) = frame(&Message::Serves(Serves::default()));
    for parameter in [&[][..], &[0x17, 0, 0, 0], &[0x17, 0, 1, 0, 9]] {
        let Ok(Message::Serves(serves)) = read(FrameType::SERVES, [&bare[..], parameter].concat()) else {
            panic!("{parameter:?}")
        };
        assert_eq!(serves.appends, !parameter.is_empty());
    }
}
