//! CSV: rows and their objects depend neither on how the input arrives, nor on where a run continues. A written field is read back.

use std::collections::BTreeMap;
use std::io::Read;

use netchan_formats::csv::Table;
use netchan_formats::{Error, Escape, Found, Split, Splitter, Style};
use netchan_proto::NewRecord;

use crate::template::written;
use crate::{Operations, Trickle};

type Object = BTreeMap<String, String>;

/// A byte that chooses the options, the size of reads and a limit that rows may exceed, and a table.
pub fn csv(data: &[u8]) {
    let mut operations = Operations::new(data);
    let (choice, input) = (operations.step(), operations.rest());
    let (names, key) = (choice.is_multiple_of(5).then_some("id,name"), (choice % 2 == 1).then_some("id"));
    let table = Table::new(names, key).expect("the names have the key");
    let all = rows(&table, input, input.len());
    assert_eq!(rows(&table, Trickle(input, choice), input.len()), all);
    let short = rows(&table, Trickle(input, choice), choice - 1);
    assert!(short.iter().all(|row| row.len() < choice));

    let (sent, unsent) = all.split_at(all.len() / 2);
    let mut resumed = table.clone();
    sent.iter().for_each(|row| resumed.pass(row));
    assert_eq!(objects(resumed, unsent), objects(table, &all)[sent.len()..]);
    round_trip(&String::from_utf8_lossy(input));
}

fn round_trip(field: &str) {
    let template = r"id,name\n1,%s{raw-csv}\n".parse().expect("a valid template");
    let file = written(Style::Template(template), Escape::Off, &NewRecord::new(field.to_owned()));
    let found = objects(Table::default(), &rows(&Table::default(), &file[..], file.len()));
    let object = Object::from([("id".into(), "1".into()), ("name".into(), field.into())]);
    assert_eq!(found, [Ok(None), Ok(Some(object))]);
}

fn rows(table: &Table, input: impl Read, limit: usize) -> Vec<Vec<u8>> {
    let mut rows = Vec::new();
    for found in Splitter::new(input, Split::Rows(table.row_ends()), limit) {
        if let Ok(Found::Records(chunk)) = found {
            rows.extend(chunk.pieces().map(|row| row.payload.to_vec()));
        }
    }
    rows
}

fn objects(mut table: Table, rows: &[Vec<u8>]) -> Vec<Result<Option<Object>, Error>> {
    let parse = |json: Vec<u8>| {
        let object: Object = serde_json::from_slice(&json).expect("an object of strings");
        assert_eq!(serde_json::to_vec(&object).expect("strings").len(), json.len(), "a name occurs twice");
        object
    };
    rows.iter().map(|row| Ok(table.read(row)?.map(parse))).collect()
}
