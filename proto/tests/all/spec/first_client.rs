//! The two pages for a first client repeat layouts, codes and limits, which have to equal the originals.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use netchan_proto::limits::*;
use netchan_proto::wire::FrameType;
use netchan_proto::{ErrorCode, Roles};

use super::pages::{Page, page, root};

fn both_pages() -> [Page; 2] {
    [page("21"), page("35")]
}

fn number(hex: &str) -> u16 {
    u16::from_str_radix(hex.trim_start_matches("0x"), 16).unwrap()
}

/// The conformance kit encodes and decodes by this file, and the node and the clients pass the kit.
fn layouts_of_the_kit() -> String {
    fs::read_to_string(root().join("spec/conform/layouts.txt")).unwrap()
}

/// Turns `a=u8(1) b=id` into the form of the pages.
fn as_on_a_page(fields: &[&str]) -> String {
    let field = |field: &&str| {
        let (name, kind) = field.trim_start_matches("header.").split_once('=').unwrap();
        format!("`{} {name}`", kind.split('(').next().unwrap())
    };
    fields.iter().map(field).collect::<Vec<_>>().join(", ")
}

/// The frame types in the sentence or cell that follows `after`. A range is written as `0x01 to 0x03`.
fn types_after(after: &str) -> BTreeSet<u16> {
    let text = page("21").text;
    let list = text.split(after).nth(1).unwrap().split(['.', '|']).next().unwrap().replace(" and ", ", ");
    let range = |item: &str| {
        let (first, last) = item.split_once(" to ").unwrap_or((item, item));
        number(first)..=number(last)
    };
    list.trim().split(", ").flat_map(range).collect()
}

#[test]
fn the_first_page_has_at_most_5000_words() {
    let words = page("21").text.split_whitespace().count();
    assert!(words <= 5000, "{words} words");
}

#[test]
fn the_layouts_are_those_of_the_kit() {
    let kit = layouts_of_the_kit();
    let lines = kit.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let kit: BTreeMap<_, _> = lines.filter_map(|words| Some((*words.get(1)?, words))).collect();
    let mut count = 0;
    for page in both_pages() {
        for row in page.rows() {
            let (name, fields, original) = match row[..] {
                [kind, name, fields] if kind.len() == 4 && kind.starts_with("0x") => {
                    assert_eq!(FrameType(number(kind) as u8).name(), Some(name));
                    (name, fields, &kit[name][3..])
                }
                [name, fields] if fields.starts_with("`u32 ") => (name, fields, &kit[name][2..]),
                _ => continue,
            };
            assert_eq!(fields, as_on_a_page(original), "{name}");
            count += 1;
        }
    }
    assert_eq!(count, 28);
}

#[test]
fn the_messages_are_those_of_the_page_on_workers() {
    let kinds = |page: Page| -> BTreeSet<(u8, String)> {
        let rows = page.rows().into_iter().filter(|row| row.len() >= 6);
        rows.filter_map(|row| Some((row[0].parse().ok()?, row[1].to_owned()))).collect()
    };
    let (repeated, all) = (kinds(page("35")), kinds(page("23")));
    assert!(repeated.len() == 12 && repeated.is_subset(&all), "{repeated:?}");
}

#[test]
fn each_error_code_that_the_pages_name_has_its_number() {
    let first = page("21");
    let rows = first.rows().into_iter().filter(|row| row[0].len() == 6 && row[0].starts_with("0x"));
    let listed: BTreeSet<_> = rows.map(|row| (number(row[0]), row[1])).collect();
    let text = both_pages().map(|page| page.text).concat();
    let words: BTreeSet<_> = text.split(|it: char| !it.is_ascii_alphabetic() && it != '_').collect();
    let named = ErrorCode::ALL.iter().filter(|(_, name)| words.contains(name));
    assert_eq!(listed, named.map(|(code, name)| (code.0, *name)).collect());
}

#[test]
fn the_lists_of_frame_types_are_complete() {
    let types = |is_listed: fn(FrameType) -> bool| {
        (0..0x80).filter(|kind| is_listed(FrameType(*kind))).map(u16::from).collect::<BTreeSet<_>>()
    };
    assert_eq!(types_after("The types that open a stream are"), types(|kind| kind.access().is_some()));
    assert_eq!(types_after("the unknown types"), types(|kind| kind.name().is_none()));
}

#[test]
fn the_roles_and_limits_are_those_of_the_code() {
    let text = both_pages().map(|page| page.text).concat().replace(',', "");
    let receiver = Roles::RECEIVES.and(Roles::NO_LZ4).and(Roles::NO_ZSTD);
    for sentence in [
        format!("{:#04x} for a receiver", receiver.0),
        format!("{:#04x} for a publisher", Roles::PUBLISHES.0),
        format!("| with {:#x} |", Roles::BINDS_CERTIFICATE.0),
        format!("name has 1 to {MAX_NAME} bytes"),
        format!("secret of 1 to {MAX_TOKEN} bytes"),
        format!("for {} seconds during the handshake", HANDSHAKE_TIMEOUT.as_secs()),
        format!("send PING after {} seconds", PING_INTERVAL.as_secs()),
        format!(
            "payload has at most {MAX_PAYLOAD} bytes a key {MAX_KEY} and a record's headers {MAX_HEADERS} "
        ),
        format!("1 to {MAX_BATCH_RECORDS} records and a body of at most {MAX_BODY} bytes"),
        format!("**ranges** of 1 to {MAX_DATA} bytes"),
        format!("`len` over {MAX_FRAME} or over {MAX_HANDSHAKE_FRAME} during"),
        format!("over {MAX_ERROR_TEXT} bytes; a `note` over {MAX_NOTE} bytes"),
        format!("the group: 1 to {MAX_CURSOR_NAME} ASCII"),
        format!("a name of 1 to {MAX_WORKER_NAME} bytes"),
        format!("reason of at most {MAX_REASON} bytes"),
    ] {
        assert!(text.contains(&sentence), "the pages do not say: {sentence}");
    }
}
