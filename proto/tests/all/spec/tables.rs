//! The tables in the spec equal the definitions in the code.

use std::time::Duration;

use netchan_proto::limits::*;
use netchan_proto::wire::{Counter, FrameType, MAX_VERSIONS, Roles, Scope};
use netchan_proto::{Durability, ErrorCode, Permissions};

use super::pages::page;

/// NC-FRM-012
#[test]
fn the_spec_lists_every_frame_type() {
    let page = page("03");
    let mut rows: Vec<_> = page
        .rows()
        .into_iter()
        .filter(|row| row[0].starts_with("0x"))
        .map(|row| {
            let scope = if row.len() == 5 { row[2] } else { "n" };
            (u8::from_str_radix(&row[0][2..], 16).unwrap(), row[1].to_owned(), scope.to_owned())
        })
        .collect();
    rows.sort();
    let mut code: Vec<_> = FrameType::ALL
        .iter()
        .map(|kind| {
            let scope = match kind.scope() {
                Scope::Connection => "0",
                Scope::Stream => "n",
                Scope::Any => "0, n",
            };
            (kind.0, kind.to_string(), scope.to_owned())
        })
        .collect();
    code.sort();
    assert_eq!(rows, code);
}

/// NC-FRM-012, NC-ADM-002, NC-ADM-031
#[test]
fn the_spec_lists_every_request_with_its_reply_role_and_right() {
    let page = page("03");
    let mut rows: Vec<_> = page
        .rows()
        .into_iter()
        .filter(|row| row.len() == 6 && row[0].starts_with("0x"))
        .map(|row| [row[1], row[2], row[3], row[4]].map(str::to_owned))
        .collect();
    let requests = FrameType::ALL.iter().filter_map(|kind| Some((kind, kind.reply()?, kind.access()?)));
    let mut code: Vec<_> = requests
        .map(|(kind, reply, access)| {
            [kind.to_string(), reply.to_string(), role(access.role).to_owned(), access.right.to_string()]
        })
        .collect();
    rows.sort();
    code.sort();
    assert_eq!(rows, code);
}

/// NC-ADM-030
#[test]
fn the_spec_lists_every_right() {
    let page = page("19");
    let table = page.text.split("| right | to |").nth(1).unwrap().split("\n\n").next().unwrap();
    let rows = table.lines().skip(2).filter_map(|line| line.strip_prefix("| ")?.split_once(" | "));
    let rights: Vec<&str> = rows.map(|(right, _)| right).collect();
    assert_eq!(rights, Permissions::EACH.iter().map(|(_, name)| *name).collect::<Vec<_>>());
}

/// NC-FRM-012, NC-STR-038
#[test]
fn the_spec_lists_what_opening_a_stream_needs() {
    let page = page("19");
    let rows = page.rows().into_iter().filter(|row| {
        row.len() == 3 && !row[0].is_empty() && row[0].chars().all(|c| c.is_ascii_uppercase() || c == '_')
    });
    let mut rows: Vec<[String; 3]> = rows.map(|row| [row[0], row[1], row[2]].map(str::to_owned)).collect();
    let opening = FrameType::ALL.iter().filter(|kind| kind.reply().is_none());
    let mut code: Vec<[String; 3]> = opening
        .filter_map(|kind| {
            Some([
                kind.to_string(),
                role(kind.access()?.role).to_owned(),
                kind.access()?.right.to_string().replace(',', ", "),
            ])
        })
        .collect();
    rows.sort();
    code.sort();
    assert_eq!(rows, code);
}

fn role(role: Roles) -> &'static str {
    match role {
        Roles::RECEIVES => "receives",
        Roles::PUBLISHES => "publishes",
        _ => "-",
    }
}

/// NC-ERR-009
#[test]
fn the_spec_lists_every_error_code() {
    let page = page("11");
    let rows: Vec<_> = page
        .rows()
        .into_iter()
        .filter(|row| row.len() == 5 && row[0].starts_with("0x"))
        .map(|row| (u16::from_str_radix(&row[0][2..], 16).unwrap(), row[1].to_owned(), row[3] == "yes"))
        .collect();
    let code: Vec<_> =
        ErrorCode::ALL.iter().map(|(code, name)| (code.0, (*name).to_owned(), code.is_retryable())).collect();
    assert_eq!(rows, code);
}

trait Number {
    fn number(self) -> String;
}

impl Number for usize {
    fn number(self) -> String {
        self.to_string()
    }
}

impl Number for u16 {
    fn number(self) -> String {
        self.to_string()
    }
}

impl Number for u64 {
    fn number(self) -> String {
        self.to_string()
    }
}

impl Number for u32 {
    fn number(self) -> String {
        self.to_string()
    }
}

impl Number for Duration {
    fn number(self) -> String {
        format!("{} ms", self.as_millis())
    }
}

macro_rules! named {
    ($($name:ident)*) => { vec![$((stringify!($name), $name.number())),*] };
}

#[test]
fn the_spec_lists_every_limit() {
    let page = page("12");
    let mut rows: Vec<_> = page
        .rows()
        .into_iter()
        .filter(|row| row.len() == 3 && row[0].chars().all(|c| c.is_ascii_uppercase() || c == '_'))
        .map(|row| (row[0], row[1].trim_end_matches(" bytes").trim_end_matches(" per second").to_owned()))
        .collect();
    let mut code = named![
        MAX_NAME MAX_PARTITIONS MAX_CONTENT MAX_NESTING MAX_PAYLOAD MAX_KEY MAX_HEADERS MAX_BODY MAX_BATCH BATCH_TARGET MAX_BATCH_RECORDS MAX_APPEND
        MAX_CONDITION_KEYS MAX_LOOKUP_KEY LOOKUP_PAGE MAX_LISTED_KEYS MAX_INDEXED_KEY MAX_KEY_MEMORY MAX_DATA
        MAX_FRAME MAX_HANDSHAKE_FRAME MAX_STREAMS MAX_ERROR_TEXT MAX_LIST MAX_READERS MAX_PEER_TEXT MAX_COUNTERS MAX_NOTE MAX_SEEKS MAX_NOTES MAX_AWAITS MAX_PRODUCERS MAX_QUEUED_EVENTS
        MAX_FILTER MAX_FILTER_NODES MAX_FILTER_DEPTH MAX_FILTER_PATH MAX_FILTER_JSON_DEPTH MAX_FILTER_PATTERN MAX_FILTER_CONVERTED MAX_FILTER_REGEX MAX_FILTER_STEPS FILTER_TURN FILTER_JOB MAX_PATTERN
        MAX_CURSOR_NAME MAX_CURSOR_POSITIONS MAX_CURSORS MAX_CHANNEL_CURSORS MAX_NODE_CURSORS MAX_ORPHANS
        MAX_PATTERN_CURSORS MAX_DELETIONS MAX_DELETIONS_BYTES HOLD_RENEWAL HOLD_SILENCE HOLD_GRACE MAX_SETTINGS MAX_TOKENS MAX_TOKEN
        MIN_STRONG_TOKEN MIN_DIFFERENT_BYTES MAX_CHANNEL_RIGHTS MAX_HMAC_KEY
        MAX_OUTBOUND_BYTES MIN_READ MAX_READ MAX_FULL_BUFFERS MAX_CONTROL_RATE HANDSHAKE_TIMEOUT IDLE_TIME PING_INTERVAL
        MAX_HEARTBEAT SIGN_OF_LIFE MAX_LINK_SENDERS LINK_WINDOW MAX_COMPRESSED PEER_TIMEOUT SERVED_TIMEOUT
        CREDIT_WINDOW MAX_WINDOW MAX_ROUND_TRIP SMALL_WINDOW SHARED_WINDOW PROGRESS_INTERVAL CLOSE_TIMEOUT MAX_SLOTS MAX_MATCHES MAX_PATTERN_STREAMS SLOT_TURN SLOT_TIME DISK_STALL BACKOFF_FIRST BACKOFF_MAX MAX_VERSIONS
        TLS_WRITE
        MAX_CONNECTIONS MAX_HANDSHAKES MAX_PER_ADDRESS MAX_REJECTIONS MAX_MEMORY MAX_SPARE MAX_IDLE_SPARE MAX_NODE_JOBS CONNECTION_COST
        STREAM_COST WATCH_NAMES WATCH_SCANS HOLD_TIME HOLD_BYTES LARGE_TIME
        MAX_ROOM RETURN_TIME MAX_WORKER_LOGS MAX_LINK_LOGS TURN_TIME GATHER_TIME MAX_GATHER_TIME ANSWER_PATIENCE
        AHEAD_TIME MAX_GROUP_JOBS MAX_GROUP_WAITING MAX_GROUP_MEMORY MAX_GROUP_RUNS KEY_CONTACT_TIME
        CONFIRM_TIME MAX_UNCONFIRMED_RESULTS MAX_CALLS MAX_OPEN_CALLS MAX_CALL_MEMORY MAX_NODE_CALL_MEMORY MIN_CALL_MEMORY MAX_WORKER_NAME MAX_REASON
        MAX_MEMBER_DATAGRAM MAX_MEMBER_NAME MAX_MEMBER_ADDRESSES MAX_MEMBER_MESSAGE
        MAX_LONG_MESSAGE MAX_MESSAGE_PART LONG_MESSAGE_TIME MAX_MEMBERS MAX_SEEDS MAX_MEMBER_OUTPUT
        MAX_INBOX MAX_INBOX_BYTES MAX_OUTBOX MAX_UNCONFIRMED MAX_LOOK_UPS MAX_ANSWERS MAX_WELCOMES MAX_CARRIED MAX_LISTED_MEMBERS ANSWER_LIFETIME MEMBER_MEMORY
        MAX_EXTENT MAX_DATA_OBJECT
    ];
    rows.sort();
    code.sort();
    assert_eq!(rows, code);
    let source = include_str!("../../../src/limits.rs");
    let constants = source.lines().filter_map(|line| line.strip_prefix("pub const ")?.split(':').next());
    for constant in constants {
        assert!(rows.iter().any(|(name, _)| *name == constant), "{constant} is not in spec/12-limits.md");
    }
}

#[test]
fn the_spec_lists_every_counter() {
    let page = page("13");
    let rows = page.rows().into_iter().filter(|row| row.len() == 5 && row[0].starts_with("0x"));
    let rows: Vec<[String; 5]> = rows.map(|row| std::array::from_fn(|at| row[at].to_owned())).collect();
    let code: Vec<[String; 5]> = Counter::ALL
        .iter()
        .map(|counter| {
            let meaning = counter.meaning().strip_suffix('.').expect("a sentence");
            let meaning = meaning[..1].to_lowercase() + &meaning[1..];
            let number = format!("0x{:04X}", counter.number());
            [number, counter.name().into(), counter.kind().to_string(), counter.unit().to_string(), meaning]
        })
        .collect();
    assert_eq!(rows, code);
    assert!(Counter::ALL.windows(2).all(|pair| pair[0] < pair[1]), "the table is in order");
}

/// NC-TYP-004: the numbers of durability.
#[test]
fn durabilities_have_the_numbers_of_the_spec() {
    let codes: Vec<_> =
        (0..=255).filter_map(|code| Some((code, Durability::from_code(code)?.to_string()))).collect();
    assert_eq!(codes, [(0, "sync".to_owned()), (1, "interval".to_owned()), (2, "os".to_owned())]);
    assert!(page("02").text.contains("0 sync, 1 interval, 2 os"));
}
