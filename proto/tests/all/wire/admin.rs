//! Validation of frames about settings.

use netchan_proto::settings::Setting;
use netchan_proto::wire::*;
use netchan_proto::{Durability, ErrorCode, LogOptions, Offset, ProducerId, Retention, Settings, WhenFull};

use super::any::{frame, read};

fn keep(settings: Settings) -> Message {
    Message::Request(Request::Create(SettingsChange { name: "c".parse().unwrap(), settings }))
}

/// The payload of CREATE with these settings.
fn said(settings: &[(u8, u64)]) -> Vec<u8> {
    let mut payload = vec![1, b'c', u8::try_from(settings.len()).unwrap()];
    for (number, value) in settings {
        payload.push(*number);
        payload.extend_from_slice(&value.to_le_bytes());
    }
    payload
}

fn refused(payload: Vec<u8>) -> (ErrorCode, bool) {
    let error = read(FrameType::CREATE, payload).unwrap_err();
    (error.code(), error.ends_stream_only())
}

/// NC-ADM-003
#[test]
fn settings_must_be_in_order_and_valid() {
    let good = keep(Settings::default().durability(Durability::Os).max_bytes(None));
    assert_eq!(read(FrameType::CREATE, said(&[(1, 2), (8, u64::MAX)])), Ok(good));
    assert_eq!(read(FrameType::CREATE, said(&[])), Ok(keep(Settings::default())));
    for bad in [
        &[(8, 1), (1, 2)][..],
        &[(8, 1), (8, 1)],
        &[(0, 1)],
        &[(1, 3)],
        &[(4, 3)],
        &[(5, 2)],
        &[(6, 1025)],
        &[(6, 1 << 16)],
        &[(15, 3)],
        &[(19, 3)],
        &[(19, 256)],
        &[(1, u64::MAX)],
    ] {
        assert_eq!(refused(said(bad)), (ErrorCode::MALFORMED, false), "{bad:?}");
    }
    let many: Vec<(u8, u64)> = (100..165).map(|number| (number, 0)).collect();
    assert_eq!(refused(said(&many)), (ErrorCode::MALFORMED, false), "65 of them");
    assert_eq!(refused(said(&many[1..])), (ErrorCode::UNKNOWN_CRITICAL, true), "64 that are not known");
}

/// NC-ADM-004
#[test]
fn unknown_settings_are_refused_in_requests_and_skipped_in_replies() {
    for kind in [FrameType::CREATE, FrameType::CHANGE] {
        let error = read(kind, said(&[(1, 0), (16, 1)])).unwrap_err();
        assert_eq!((error.code(), error.ends_stream_only()), (ErrorCode::UNKNOWN_CRITICAL, true));
    }
    let settings = Settings::default().max_records(Some(1));
    let (log, start) = (netchan_proto::LogId([1; 16]), Offset(3));
    let name = "c".parse().unwrap();
    let told = Message::Reply(Reply::Description(Description {
        name,
        log,
        start,
        digest: None,
        content: None,
        settings,
        defaults: None,
    }));
    let mut payload = frame(&told).1.to_vec();
    let count = payload.len() - 10;
    assert_eq!(payload[count], 1);
    payload[count] = 2;
    payload.extend_from_slice(&[200, 1, 2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(read(FrameType::DESCRIPTION, payload), Ok(told));
}

/// NC-ADM-038
#[test]
fn a_description_tells_which_settings_a_new_channel_would_have() {
    let description = |defaults| Description {
        name: "c".parse().unwrap(),
        log: netchan_proto::LogId([1; 16]),
        start: Offset(3),
        digest: None,
        content: None,
        settings: Settings::default().max_age(None).max_records(Some(1)),
        defaults,
    };
    for (defaults, expected) in [(None, [None; 2]), (Some(1 << 9), [Some(false), Some(true)])] {
        let payload = frame(&Message::Reply(Reply::Description(description(defaults)))).1;
        let Ok(Message::Reply(Reply::Description(read))) = read(FrameType::DESCRIPTION, payload) else {
            panic!("no description")
        };
        assert_eq!(
            [Setting::MAX_AGE, Setting::MAX_RECORDS].map(|setting| read.is_default(setting)),
            expected
        );
        assert_eq!(read, description(defaults));
    }
}

/// NC-EXT-017
#[test]
fn the_settings_parameter_is_validated() {
    let open = PublishOpen {
        name: "x".parse().unwrap(),
        create: true,
        durability: None,
        producer: ProducerId([7; 16]),
        content: None,
        partitions: None,
        settings: Settings::default(),
        required: Settings::default(),
    };
    let plain = frame(&Message::PublishOpen(open.clone())).1;
    let param = |value: &[u8]| [&[0x13, 0, value.len() as u8, 0], value].concat();
    // CREATE begins with a name of two bytes.
    let with = |settings: &[(u8, u64)]| param(&said(settings)[2..]);
    let read = |params: &[&[u8]]| read(FrameType::PUBLISH_OPEN, [&plain[..], &params.concat()].concat());
    let refused = |params: &[&[u8]]| {
        let error = read(params).unwrap_err();
        (error.code(), error.ends_stream_only())
    };
    let settings = Settings::default().max_records(Some(5));
    let good = with(&[(9, 5)]);
    let required = [&[0x1b], &good[1..]].concat();
    let expected = Message::PublishOpen(PublishOpen { required: settings.clone(), ..open.clone() });
    assert_eq!(read(&[&required]), Ok(expected));
    assert_eq!(refused(&[&required, &required]), (ErrorCode::MALFORMED, false), "twice");
    let expected = Message::PublishOpen(PublishOpen { settings, ..open });
    assert_eq!(read(&[&good]), Ok(expected));
    assert_eq!(refused(&[&good, &good]), (ErrorCode::MALFORMED, false), "twice");
    let longer = param(&[&said(&[(9, 5)])[2..], &[0]].concat());
    for bad in [&param(&[]), &param(&[1]), &longer, &with(&[(1, 3)]), &with(&[(9, 1), (8, 1)])] {
        assert_eq!(refused(&[bad]), (ErrorCode::MALFORMED, false), "{bad:?}");
    }
    assert_eq!(refused(&[&with(&[(9, 5), (99, 1)])]), (ErrorCode::UNKNOWN_CRITICAL, true));
}

/// NC-ADM-012
#[test]
fn truncation_is_before_an_offset_or_a_time() {
    let payload = |kind: u8, value: u64| [&[kind][..], &value.to_le_bytes(), &[1, b'c']].concat();
    assert!(read(FrameType::TRUNCATE, payload(0, 0)).is_ok());
    assert!(read(FrameType::TRUNCATE, payload(1, u64::MAX)).is_ok(), "a time of long ago");
    for bad in [payload(0, u64::MAX), payload(2, 0)] {
        assert_eq!(read(FrameType::TRUNCATE, bad).unwrap_err().code(), ErrorCode::MALFORMED);
    }
}

/// NC-ADM-015: DESCRIPTION can contain all settings.
#[test]
fn log_options_and_settings_convert_into_each_other() {
    let options = LogOptions {
        durability: Durability::Interval,
        segment_bytes: 1 << 20,
        unsealable: true,
        partitions: std::num::NonZeroU16::new(9),
        retention: Retention {
            max_age: Some(std::time::Duration::from_secs(1)),
            max_bytes: Some(2),
            max_records: Some(3),
            min_free: Some(4),
            keep_bytes: Some(5),
            keep_records: Some(6),
            ceiling: Some(7),
            hold_cursors: Some(8),
            when_full: WhenFull::Block,
        },
        ..LogOptions::default()
    };
    let settings = Settings::from(&options);
    assert_eq!(settings.iter().count(), Setting::ALL.len());
    assert_eq!(settings.apply_to(&LogOptions::default()), options);
    assert!(settings.match_options(&options) && !settings.match_options(&LogOptions::default()));
    let retention = Settings::default().retention(options.retention);
    let changed = LogOptions { retention: options.retention, ..LogOptions::default() };
    assert_eq!(retention.apply_to(&LogOptions::default()), changed);
    assert!(retention.iter().all(|(setting, _)| setting.may_change()));
    let numbers: Vec<u8> = Setting::ALL.iter().map(|setting| setting.number()).collect();
    assert_eq!(numbers, (1..=15).collect::<Vec<u8>>());
}
