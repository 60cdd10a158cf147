//! Tables whose lines end in LF, CRLF or CR.

use netchan_formats::Split;
use netchan_formats::csv::Table;

use super::world::World;
use crate::EventKind;

fn with_table() -> World {
    let mut world = World::new(0, "a.csv");
    world.options.split = Split::Rows(Table::default().row_ends());
    (world.options.table, world.options.needs_utf8) = (Some(Table::default()), true);
    world
}

#[test]
fn a_table_has_the_same_rows_wherever_a_run_ends() {
    for (text, rows) in [
        ("id\r\"1\r2\"\r3\r", ["id", "\"1\r2\"", "3"]),
        ("id\r\n1\r2\r\n3\r\n", ["id\r", "1\r2\r", "3\r"]),
        ("id\n1\r2\n3\n", ["id", "1\r2", "3"]),
    ] {
        for (follows, pause) in [(true, ""), (true, "forget"), (false, "kill")] {
            for (first, rest) in (1..text.len()).map(|at| text.split_at(at)) {
                let mut world = with_table();
                world.options.follows = follows;
                world.play(&format!("a.csv + {first}; send; {pause}; a.csv + {rest}; send"));
                assert_eq!(world.channel.records, rows, "{first:?} {pause}");
                assert!(!world.has_event(|it| matches!(it, EventKind::Regrown { .. })));
            }
        }
    }
}

#[test]
fn a_late_carriage_return_ends_a_long_row_also_if_that_was_taken_as_complete() {
    for is_complete in [false, true] {
        let (mut world, long) = (with_table(), "x".repeat(5000));
        world.options.is_complete = is_complete;
        world.play(&format!("a.csv + id\r{long}; send; a.csv + \r2\r; send"));
        assert_eq!(world.channel.records, ["id", &long, "2"]);
    }
}

#[test]
fn an_edit_is_told_from_a_new_export_with_carriage_returns() {
    for (rows, is_edit) in [("3\r4\r", false), ("0\r2\r", true)] {
        let mut world = with_table();
        world.options.follows = false;
        world.play(&format!("a.csv + id\r1\r2\r; send; kill; a.csv = id\r{rows}; send"));
        assert_eq!(world.has_event(|it| matches!(it, EventKind::Refused(_))), is_edit);
    }
}
