use std::io::Read;

use super::*;
use crate::split::{Found, Split, Splitter};

/// Gives one byte at a time.
struct Slow<'a>(&'a [u8]);

impl Read for Slow<'_> {
    fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
        self.0.read(&mut into[..1])
    }
}

fn read(input: impl Read) -> String {
    let (mut table, mut found) = (Table::default(), Vec::new());
    for chunk in Splitter::new(input, Split::Rows(RowEnds::default()), 1000) {
        let Found::Records(chunk) = chunk.unwrap() else { panic!("too long") };
        let rows = chunk.pieces().filter_map(|piece| table.read(piece.payload).transpose());
        found.extend(
            rows.map(|row| row.map_or_else(|why| why.to_string(), |json| String::from_utf8(json).unwrap())),
        );
    }
    found.join("|")
}

#[test]
fn a_row_of_several_lines_may_reach_the_limit_and_a_longer_one_ends_the_input() {
    const LIMIT: usize = 2 << 20;
    let rows = |first_line: usize, len: usize| {
        let field = "x".repeat(first_line) + &"\n1".repeat(len)[..len - first_line - 2];
        let input = format!("a\n\"{field}\"\nb\n");
        let (mut rest, mut found) = (input.as_bytes(), Vec::new());
        for item in Splitter::new(&mut rest, Split::Rows(RowEnds::default()), LIMIT).skipping(true) {
            match item {
                Ok(Found::Records(chunk)) => found.extend(chunk.pieces().map(|row| Ok(row.payload.len()))),
                Ok(Found::Excess(_)) => {}
                Err(error) => found.push(Err(error.can_be_skipped())),
            }
        }
        assert!(input.len() - rest.len() < LIMIT + LIMIT / 2);
        found
    };
    assert_eq!(rows(1, LIMIT), [Ok(1), Ok(LIMIT), Ok(1)]);
    for (first_line, len) in [(1, LIMIT + 1), (1, 4 * LIMIT), (LIMIT + LIMIT / 4, 4 * LIMIT)] {
        assert_eq!(rows(first_line, len), [Ok(1), Err(false)]);
    }
    assert_eq!(rows(LIMIT, LIMIT + 2), [Ok(1), Err(true), Ok(1)], "a single line can be skipped");
}

#[test]
fn a_table_may_have_the_most_columns_and_no_more() {
    let names: Vec<_> = (0..=MAX_COLUMNS).map(|number| format!("c{number}")).collect();
    let mut table = Table::default();
    assert_eq!(table.read(names[1..].join(";").as_bytes()), Ok(None));
    // It has the first name, so it is compared with the header.
    let object = table.read(vec!["c1"; MAX_COLUMNS].join(";").as_bytes()).unwrap().unwrap();
    assert_eq!(serde_json::from_slice::<serde_json::Map<_, _>>(&object).unwrap().len(), MAX_COLUMNS);
    for mut table in [table, Table::default()] {
        assert_eq!(table.read(names.join(";").as_bytes()).unwrap_err().kind(), &ErrorKind::TooManyFields);
    }
}

#[test]
fn rows_become_objects_however_the_input_is_cut() {
    for (input, expected) in [
        ("b,a\n1,x\n2,", r#"{"b":"1","a":"x"}|{"b":"2","a":""}"#),
        ("\u{feff}\"a\nb\";c\r\n\r\n\"1;\"\"\r\n2\";3,5\r\n;\r\n", r#"{"a\nb":"1;\"\r\n2","c":"3,5"}"#),
        ("a\tb\n5\" disk\tÄ€\n", r#"{"a":"5\" disk","b":"Ä€"}"#),
        ("a;b, c, d\n1;x, y\n", r#"{"a":"1","b, c, d":"x, y"}"#),
        ("a, b, c;d\n1, 2, 3;4\n", r#"{"a":"1","b":"2","c;d":"3;4"}"#),
        ("a,\"b; c;d\"\n1,\"x; y\"\n", r#"{"a":"1","b; c;d":"x; y"}"#),
        ("id,n\r1,a\r2,b\r", r#"{"id":"1","n":"a"}|{"id":"2","n":"b"}"#),
        ("\u{feff}\"a\rb\"\r\"1\r2\n3\"\r\r4", r#"{"a\rb":"1\r2\n3"}|{"a\rb":"4"}"#),
        ("a\r1\n2\r\n3\r", r#"{"a":"1"}|{"a":"2"}|{"a":"3"}"#),
        ("a\r\r\n1\r\r\n", r#"{"a":"1"}"#),
        ("a\r\n1\r2\r\n", r#"{"a":"1\r2"}"#),
        ("a\n1\r2\n", r#"{"a":"1\r2"}"#),
        (
            "\na\r1\r",
            r"carriage returns alone end its rows, but not its first line: convert it with tr '\r' '\n'",
        ),
        ("a|b\n1,5|x\n", r#"{"a":"1,5","b":"x"}"#),
        ("a|b|c,d\n|,\n,\n", r#"{"a|b|c":"|","d":""}"#),
        ("a,b\n1,2\na,b\n", r#"{"a":"1","b":"2"}"#),
        ("{\"a\":1}\n", "it is JSON"),
        ("a,b\n1,2\nb, a\n3,4\n", r#"{"a":"1","b":"2"}|{"b":"3","a":"4"}"#),
        ("Orders;;\na;b;c\n1;;\n", r#"it is a title above the header|{"a":"1","b":"","c":""}"#),
        ("a,b,c\nb,a\n1,2\n", r#"{"b":"1","a":"2"}"#),
        ("a,b\nB,A\n1,2\n", r#"{"B":"1","A":"2"}"#),
        ("id,yes,no\nx,yes,no\n", r#"{"id":"x","yes":"yes","no":"no"}"#),
        (
            "a,b,c\n1,2,3\na,b,d,e\n1,2,3,4\n",
            r#"{"a":"1","b":"2","c":"3"}|{"a":"1","b":"2","d":"3","e":"4"}"#,
        ),
        ("a,b,c\na,a,1\n", r#"{"a":"a","b":"a","c":"1"}"#),
        ("a, \"b\"\n1 , \"x\"\n", r#"{"a":"1","b":"x"}"#),
        ("a, b\n1, \"x, \"\"y\"\"\nz\" \n\"2\" , 3\n", r#"{"a":"1","b":"x, \"y\"\nz"}|{"a":"2","b":"3"}"#),
        ("a, b, c\n1, \"x, y\"\n", "the header has 3 fields, but this row has 2"),
        (
            "a, b\n1, \"x\" \"y\"\n2, \"x\"\t\n",
            r#"field 2 goes on after its closing quote|{"a":"2","b":"x"}"#,
        ),
        ("a, \"b, c\"\na, \"b, c\"\n1, 2\n", r#"{"a":"1","b, c":"2"}"#),
        ("ï»¿a,b\n1, 2\n", r#"{"a":"1","b":" 2"}"#),
        ("a,b,\na,b,\n1,2,\n", r#"{"a":"1","b":"2","_3":""}"#),
        ("a,b\nb,a,c\n1,2,3\n", r#"{"b":"1","a":"2","c":"3"}"#),
        ("a,,a\n1,2,3\n", r#"{"a":"1","_2":"2","a_3":"3"}"#),
        ("a,b\n1\n1,2\n", r#"the header has 2 fields, but this row has 1|{"a":"1","b":"2"}"#),
        ("a,b\n1,\"x\n2,\"y\"\n", r#"field 2 has no closing quote|{"a":"2","b":"y"}"#),
        ("a,b\n1,\"x\n2,y", r#"field 2 has no closing quote|{"a":"2","b":"y"}"#),
        ("a,b\n1,\"x\ny\"", r#"{"a":"1","b":"x\ny"}"#),
        ("a,b\n1,x;\"y\n2,z\n", r#"{"a":"1","b":"x;\"y"}|{"a":"2","b":"z"}"#),
        ("sep=;\na;b, c\n1;2,5\n", r#"{"a":"1","b, c":"2,5"}"#),
        ("\0\0a\n1;2\n", r#"{"a":"1;2"}"#),
        (
            "\"a\"b\n1\n",
            "field 1 goes on after its closing quote|the file has no valid header (field 1 goes on after its closing quote)",
        ),
    ] {
        assert_eq!(read(input.as_bytes()), expected, "{input:?}");
        assert_eq!(read(Slow(input.as_bytes())), expected, "{input:?}");
        if !input.contains('\r') {
            let (input, expected) = (input.replace('\n', "\r"), expected.replace(r"\n", r"\r"));
            assert_eq!(read(input.as_bytes()), expected, "{input:?}");
            assert_eq!(read(Slow(input.as_bytes())), expected, "{input:?}");
        }
    }
}

#[test]
fn only_what_was_sent_before_is_read_on_after_an_open_quote() {
    let input = format!("\u{feff}\"a\n{}", "1\n".repeat(100));
    let splitter = || Splitter::new(input.as_bytes(), Split::Rows(RowEnds::default()), 50);
    let count = |found| if let Ok(Found::Records(chunk)) = found { chunk.count() } else { 0 };
    assert_eq!(splitter().skipping(true).map(count).sum::<u64>(), 0);
    assert_eq!(splitter().rereading().map(count).sum::<u64>(), 100);
}

#[test]
fn with_given_columns_a_carriage_return_ends_rows_unless_the_first_line_is_one_row() {
    for (input, expected) in [
        ("1,a\r2,b\r", ["1,a", "2,b"]),
        ("1,a\rb\n2,c\rd\n", ["1,a\rb", "2,c\rd"]),
        ("1,a\r2,this row is too long\r3,c\r", ["1,a", "3,c"]),
    ] {
        let (split, mut rows) = (Split::Rows(Table::new(Some("id,n"), None).unwrap().row_ends()), Vec::new());
        for found in Splitter::new(Slow(input.as_bytes()), split, 10) {
            if let Ok(Found::Records(chunk)) = found {
                rows.extend(chunk.pieces().map(|row| row.payload.to_vec()));
            }
        }
        assert_eq!(rows, expected.map(str::as_bytes), "{input:?}");
    }
}
