//! Followed files: their saved state, and their alignment with a directory.

use netchan_tail::fuzzing;

use crate::Operations;

const NAMES: [&str; 12] = [
    "app.log",
    "app.log.0",
    "app.log.1",
    "app.log.2",
    "app.log.3",
    "app.log.9",
    "app.log.old",
    "app.log.gz",
    "app.log-20260101",
    "app.log-20260102",
    "app-1.log",
    "moved",
];
const TEXTS: [&[u8]; 6] = [b"", b"a\n", b"a\na\n", b"a\nb\n", b"a\nb\nc\n", b"d\n"];

/// The channel's count, a line with its note, and the content of a ledger.
pub fn file_journal(data: &[u8]) {
    let mut input = Operations::new(data);
    fuzzing::journal(input.byte().into(), &input.line(), input.rest());
}

/// Generations and files: each file gets at most one part, and the log always has one.
pub fn file_alignment(data: &[u8]) {
    let mut input = Operations::new(data);
    let [generations, mut files] = [input.byte() % 6, input.byte() % 8].map(|count| {
        let file = |_| {
            (
                NAMES[usize::from(input.byte()) % NAMES.len()],
                input.byte() % 8,
                input.byte(),
                TEXTS[usize::from(input.byte()) % TEXTS.len()],
            )
        };
        (0..count).map(file).collect::<Vec<_>>()
    });
    files.sort_unstable();
    files.dedup_by_key(|file| file.0);
    fuzzing::alignment(&generations, &files, input.byte() > 127);
}
