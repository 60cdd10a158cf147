//! `send --csv`.

use std::fmt::Write;
use std::fs;

use crate::disks::shell;
use crate::program::{TestDir, assert_same};

#[test]
fn each_file_has_its_own_header_and_columns_are_fields() {
    let dir = TestDir::new();
    fs::write(dir.path("a"), "id,price\n1,9.5\n2,10.5").unwrap();
    let wide = "\u{feff}price;id\r\n11;3\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    fs::write(dir.path("b"), wide.collect::<Vec<_>>()).unwrap();
    assert_eq!(dir.run("send x a b --csv --key-field id --listen none").success().stderr, "");
    assert_eq!(dir.received("x --filter json.price>10 --format %k=%j{price}").lines(), ["2=10.5", "3=11"]);
}

#[test]
fn a_later_run_knows_the_header_and_waits_for_the_end_of_a_quoted_field() {
    let dir = TestDir::new();
    let send = "$NC send x a.csv --csv --resume";
    for more in [r"\n", r"id,note\n", r#"1,a\n2,"b\n"#, r#"c"\n"#] {
        shell(&dir, &format!("printf '{more}' >>a.csv; {send}")).success();
    }
    shell(&dir, &format!(r"echo 3,d >>a.csv; mv a.csv a.csv.1; printf 'n\n4\n' >a.csv; {send}")).success();
    let expected = [
        r#"{"id":"1","note":"a"}"#,
        r#"{"id":"2","note":"b\nc"}"#,
        r#"{"id":"3","note":"d"}"#,
        r#"{"n":"4"}"#,
    ];
    assert_eq!(dir.received("x").lines(), expected);
}

#[test]
fn an_invalid_row_is_named_and_a_missing_header_is_suspected() {
    let dir = TestDir::new();
    fs::write(dir.path("a"), "id,item\n1,a\n2\n3,c\n").unwrap();
    let said = dir.run("send x a --csv --resume --listen none").code(1).stderr;
    assert!(said.contains("row 3: the header has 2 fields, but this row has 1"), "{said}");
    dir.run("send x a --csv --resume --skip-invalid=bad --listen none").success();
    assert_eq!(dir.received("x --format %j{id}").lines(), ["1", "3"]);
    assert_eq!(fs::read_to_string(dir.path("bad")).unwrap(), "2\n");
    let said = dir.run_with_stdin("send y --csv --listen none", b"ORD-1001,a\nORD-1002,b\n").success().stderr;
    assert!(said.contains("taken as the header and not sent"), "{said}");
}

#[test]
fn a_row_can_be_corrected_and_an_open_quote_is_waited_for() {
    let dir = TestDir::new();
    let send = "$NC send x a.csv --csv --resume --complete";
    shell(&dir, &format!(r"printf 'id,t\n1,a\n2,b,c\n' >a.csv; {send}")).code(1);
    assert_eq!(shell(&dir, &format!(r#"printf 'id,t\n1,a\n2,"b,c"\n' >a.csv; {send}"#)).success().stderr, "");
    shell(&dir, r#"printf '3,"d\n' >>a.csv"#).success();
    let mut sender = dir.spawn("send x a.csv --csv --follow --complete --listen none");
    sender.wait_for_line("has an open quote");
    shell(&dir, r#"printf 'e"\n' >>a.csv"#).success();
    assert_eq!(dir.run("recv x --from 2 --count 1").success().lines(), [r#"{"id":"3","t":"d\ne"}"#]);
}

#[test]
fn each_row_arrives_once_although_the_sender_is_killed() {
    let dir = TestDir::new();
    let (mut table, mut expected) = ("id,note\n".to_owned(), String::new());
    for id in 0..4000 {
        writeln!(table, "{id},\"a\n{id}\"{}", if id % 7 == 0 { "\n," } else { "" }).unwrap();
        writeln!(expected, r#"{{"id":"{id}","note":"a\n{id}"}}"#).unwrap();
    }
    fs::write(dir.path("a.csv"), table).unwrap();
    for count in [1, 300, 900] {
        let sender = dir.spawn("send x a.csv --csv --resume --rate 1000 --listen none");
        dir.run(&format!("recv x --from earliest --count {count}")).success();
        sender.kill();
    }
    dir.run("send x a.csv --csv --resume --listen none").success();
    assert_same(&dir.run("recv x --from earliest --no-follow").success().stdout, expected.as_bytes(), "rows");
}

#[test]
fn a_rotated_file_with_an_open_quote_spoils_no_other_row() {
    let dir = TestDir::new();
    let send = "$NC send x a.csv --csv --resume --skip-invalid";
    shell(&dir, &format!(r#"printf 'id,t\n1,a\n2,"b\n3,c\n' >a.csv; {send}"#)).success();
    let said =
        shell(&dir, &format!(r"mv a.csv a.csv.1; printf 'id,t\n4,d\n' >a.csv; {send}")).success().stderr;
    assert!(said.contains("row 3: field 2 has no closing quote"), "{said}");
    assert_eq!(dir.received("x --format %j{id}").lines(), ["1", "3", "4"]);
}

#[test]
fn a_file_in_utf16_waits_in_a_followed_directory_until_it_is_converted() {
    let dir = TestDir::new();
    shell(&dir, r"mkdir d; printf '\377\376a\000\n\000' >d/a.csv; printf 'id\n1\n' >d/b.csv").success();
    let mut sender = dir.spawn("send x --follow d --csv --listen none");
    sender.wait_for_line("a.csv is left out until it changes: it is UTF-16");
    shell(&dir, r"printf 'id\n2\n' >new; mv new d/a.csv").success();
    assert_eq!(dir.run("recv x --from earliest --count 2 --format %j{id}").success().lines(), ["1", "2"]);
}

#[test]
fn a_first_row_that_is_built_like_the_second_is_not_dropped_in_silence() {
    let dir = TestDir::new();
    let said =
        |rows: &str| dir.run_with_stdin("send x --csv --listen none", rows.as_bytes()).success().stderr;
    for rows in ["1001,tea\n", "A9,tea\nB10,coffee\n", "tea,ab12cd\ncoffee,ef34gh\n"] {
        assert!(said(rows).contains("Add a header"), "{rows}");
    }
    dir.run_with_stdin("send x --csv --skip-invalid=bad --listen none", b"m1,a\nm2,b\n").success();
    assert_eq!(fs::read_to_string(dir.path("bad")).unwrap(), "m1,a\n");
    for rows in ["id,item\nA17,tea\n", "Q1,PM10\n17,2.5\n", "line1,b\n12 Main St,x\nline2,y\n"] {
        assert_eq!(said(rows), "", "{rows}");
    }
}

#[test]
fn given_columns_hold_for_a_log_that_loses_its_header_when_it_is_rotated() {
    let dir = TestDir::new();
    let send = "$NC send x a.log --resume --csv --columns 'id;price' --listen none";
    shell(&dir, &format!("printf 'id;price\\n1;2,5\\n' >a.log; {send}")).success();
    let rotate = "echo '2;3' >>a.log; cp a.log a.log.1; printf '3;\"4\\n5\"\\n' >a.log";
    assert_eq!(shell(&dir, &format!("{rotate}; {send}")).success().stderr, "");
    let expected =
        [r#"{"id":"1","price":"2,5"}"#, r#"{"id":"2","price":"3"}"#, r#"{"id":"3","price":"4\n5"}"#];
    assert_eq!(dir.received("x").lines(), expected);
    dir.run_with_stdin("send y --csv --columns id;text --listen none", b"ID;Text\n1;a,b,c\n2;\"x\n3;y\"\n")
        .success();
    assert_eq!(dir.run("recv y --from earliest --no-follow --format %j{id}").success().lines(), ["1", "2"]);
    let refused = dir.run_with_stdin("send x --csv --columns id,price --listen none", b"4;5\n").code(1);
    assert!(refused.stderr.contains("2 fields, but this row has 1"), "{}", refused.stderr);
    let refused = dir.run_with_stdin("send x --csv --columns , --listen none", b"4,5\n").code(1);
    assert!(refused.stderr.contains("--columns: it has no names"), "{}", refused.stderr);
}

#[test]
fn a_corrected_export_is_said_to_repeat_rows_and_not_to_be_gone() {
    let dir = TestDir::new();
    fs::write(dir.path("a.csv"), "id,item\n1,tea,x\n2,tea").unwrap();
    let send = "send x a.csv --csv --complete --skip-invalid --listen none";
    dir.run(&format!("{send} --resume")).success();
    let correct =
        |from: &str, to: &str| shell(&dir, &format!("sed s/{from}/{to}/ a.csv >new; mv new a.csv")).success();
    correct("tea,x", "ale");
    let mut sender = dir.spawn(&format!("{send} --follow"));
    sender.wait_for_line("in the channel twice");
    dir.run("recv x --from earliest --count 3").success();
    correct("ale", "milk");
    crate::program::wait_until("the second warning", || {
        (sender.stderr().matches("in the channel twice").count() == 2).then_some(())
    });
}

#[test]
fn rows_after_the_header_in_another_order_get_its_names_also_in_a_later_run() {
    for (columns, first) in [("", r"id,item\n1,tea\n"), ("--columns id,item", r"1,tea\n")] {
        let dir = TestDir::new();
        let send = format!("$NC send x a.csv --csv {columns} --resume");
        for more in [first, r"item,id\nale,2\n", "", r"milk,3\n"] {
            shell(&dir, &format!("printf '{more}' >>a.csv; {send}")).success();
        }
        let mut sender = dir.spawn(&format!("send x a.csv --csv {columns} --follow --listen none -v"));
        sender.wait_for_line("sending to x");
        shell(&dir, "echo rum,4 >>a.csv").success();
        let all = dir.run("recv x --from earliest --count 4 --format %j{id}=%j{item}").success();
        assert_eq!(all.lines(), ["1=tea", "2=ale", "3=milk", "4=rum"]);
    }
}

#[test]
fn each_file_with_invalid_rows_is_named_and_each_row_has_its_reason_beside_it() {
    let dir = TestDir::new();
    fs::create_dir(dir.path("in")).unwrap();
    for (name, rows) in [("a", 30), ("b", 1), ("c", 1)] {
        fs::write(dir.path(&format!("in/{name}.csv")), format!("id,item\n{}1,tea\n", "2,a,b\n".repeat(rows)))
            .unwrap();
    }
    let said = dir.run("send x in --csv --skip-invalid=bad --listen none").success().stderr;
    assert!(said.contains("in/b.csv, row 2") && said.contains("in/c.csv, row 2"), "{said}");
    assert!(
        said.ends_with("32 invalid lines were not sent; see bad, and bad.why for the reasons\n"),
        "{said}"
    );
    let why = fs::read_to_string(dir.path("bad.why")).unwrap();
    assert_eq!(why.lines().count(), 32);
    assert!(why.ends_with(" in/c.csv, row 2: the header has 2 fields, but this row has 3\n"), "{why}");
}

#[test]
fn a_new_file_for_invalid_rows_in_the_followed_directory_is_not_sent() {
    let dir = TestDir::new();
    fs::create_dir(dir.path("in")).unwrap();
    fs::write(dir.path("in/a.csv"), "id,item\n1,tea\n2,a,b\n3,c,d\n").unwrap();
    let mut sender = dir.spawn("send x in --follow --csv --skip-invalid=in/bad.csv --listen none");
    sender.wait_for_line("row 4");
    // It would be found no later than this one, and comes before it by name.
    fs::write(dir.path("in/z.csv"), "id,item\n4,ale\n").unwrap();
    assert_eq!(dir.run("recv x --from earliest --count 2 --format %j{id}").success().lines(), ["1", "4"]);
}

#[test]
fn rows_that_wait_after_a_stray_quote_are_sent_when_the_export_is_overwritten() {
    let dir = TestDir::new();
    fs::write(dir.path("a.csv"), "id,item\n1,a\n2,\"b\n3,c\n4,d\n").unwrap();
    let mut sender = dir.spawn("send x a.csv --follow --csv --complete --skip-invalid --listen none");
    sender.wait_for_line("quote");
    fs::write(dir.path("a.csv"), "id,item\n5,e\n").unwrap();
    assert_eq!(
        dir.run("recv x --from earliest --count 4 --format %j{id}").success().lines(),
        ["1", "3", "4", "5"]
    );
}

#[test]
fn a_mistaken_file_for_invalid_rows_is_refused_and_left_as_it_is() {
    let dir = TestDir::new();
    for name in ["a.csv", "bad.csv"] {
        fs::write(dir.path(name), "id\n1").unwrap();
    }
    let said = dir.run("send x a.csv --csv --skip-invalid bad.csv").code(1).stderr;
    assert!(said.contains("write --skip-invalid=bad.csv"), "{said}");
    dir.run("send x a.csv --csv --skip-invalid=a.csv").code(1);
    assert_eq!(fs::read(dir.path("a.csv")).unwrap(), b"id\n1");
    assert!(!dir.path("a.csv.why").exists());
    assert!(
        dir.run("send x later --follow --skip-invalid=later").code(1).stderr.contains("cannot be the input")
    );
}

#[test]
fn an_export_of_one_row_without_a_newline_is_sent_when_it_is_overwritten() {
    let dir = TestDir::new();
    fs::write(dir.path("a.csv"), "id,2026\n1,a").unwrap();
    let mut sender = dir.spawn("send x a.csv --follow --csv --complete --listen none");
    sender.wait_for_line("taken as the header");
    shell(&dir, r"sleep 0.3; printf 'id,2026\n2,b\n' 1<>a.csv").success();
    assert_eq!(dir.run("recv x --from earliest --count 2 --format %j{id}").success().lines(), ["1", "2"]);
}

#[test]
fn the_header_is_the_first_row_with_the_column_of_the_key() {
    let dir = TestDir::new();
    let files = r#"mkdir in; printf 'ID,4711\nOrders\nID;item\n1;"a\nb"\n' >in/a.csv; printf '2,tea\n3,ale\n' >in/b.csv"#;
    shell(&dir, files).success();
    let send = "send x in --follow --csv --key-field id --skip-invalid=bad --listen none";
    let mut sender = dir.spawn(send);
    sender.wait_for_line("b.csv, row 2: it comes before any header with the column id");
    sender.signal("TERM");
    sender.wait();
    assert_eq!(shell(&dir, "cat bad").lines(), ["ID,4711", "Orders", "2,tea", "3,ale"]);
    shell(&dir, r#"printf '4;"c\nd"\n' >>in/a.csv; sed -i '1i id,item' in/b.csv"#).success();
    let _sender = dir.spawn(send);
    let mut rows = dir.run("recv x --from earliest --count 4 --format %k%s").success().lines();
    rows.sort();
    let expected = [r#"1{"id":"1","item":"a\nb"}"#, r#"2{"id":"2","item":"tea"}"#];
    assert_eq!(rows[..2], expected);
    assert_eq!(rows[3], r#"4{"id":"4","item":"c\nd"}"#);
    let refused = dir.run("send y in/b.csv --csv --columns a,b --key-field id --listen none").code(1);
    assert!(refused.stderr.contains("--columns: it lacks"), "{}", refused.stderr);
    dir.run_with_stdin("send y --csv --key-field station --listen none", b"station,PM2.5\nA,12\n").success();
    assert!(dir.run("send y in/b.csv --key-field id --listen none").code(1).stderr.contains("add --csv"));
}

#[test]
fn a_row_with_the_name_of_the_key_in_its_column_is_another_header_or_is_named() {
    let dir = TestDir::new();
    let rows = b"item,id,count\ntea,w1,1\ncity,id\nRome,w2\nJava,id\n";
    let said = dir.run_with_stdin("send x --csv --key-field id --listen none", rows).success().stderr;
    assert!(said.contains("row 3: it is taken as another header"), "{said}");
    let rows = dir.run("recv x --from earliest --no-follow --format %k%j{city}").success();
    assert_eq!(rows.lines(), ["w1", "w2Rome", "idJava"]);
    assert!(said.contains("row 5: it is sent as values"), "{said}");
    let titled = dir.run_with_stdin("send y --csv --key-field id --listen none", b"Sorted by,ID\nID,item\n");
    assert!(titled.stderr.contains("remove the title"), "{}", titled.stderr);
    let yearly = dir.run_with_stdin("send y --csv --key-field id --listen none", b"id,2025\n1,3\n");
    assert!(yearly.stderr.contains("give it as --columns"), "{}", yearly.stderr);
    let summed =
        dir.run_with_stdin("send z --csv --key-field id --skip-invalid=bad", b"id,n\n1,3\nTotal:,3\n");
    assert!(summed.success().stderr.contains("line of totals"));
    assert_eq!(dir.run("recv z --from earliest --no-follow --format %k").success().lines(), ["1"]);
    assert_eq!(std::fs::read(dir.path("bad")).unwrap(), b"Total:,3\n");
}

#[test]
fn a_row_that_grows_after_it_was_taken_as_complete_is_sent_whole() {
    let dir = TestDir::new();
    for part in ["id,it", r"em\n0,z\n1", r#","a\nb"\n2,ha"#, "l", r"f\n3,c", r"4,d\n", ""] {
        let send = "$NC send x a.csv --resume --complete --csv --skip-invalid --listen none";
        shell(&dir, &format!("printf '{part}' >>a.csv; {send}")).success();
    }
    let rows = dir.run("recv x --from earliest --no-follow --format %j{id}%j{item}{json}").success();
    assert_eq!(
        rows.lines(),
        [r#"0"z""#, r#"1"a\nb""#, r#"2"ha""#, r#"2"hal""#, r#"2"half""#, r#"3"c""#, r#"4"d""#]
    );
}

#[test]
fn the_first_row_with_an_empty_key_is_named() {
    let dir = TestDir::new();
    let sent =
        dir.run_with_stdin("send x --csv --key-field id --listen none", b"id,item\n1,a\n,b\n,c\n").success();
    assert!(
        sent.stderr.contains("row 3: the field id is empty") && sent.stderr.lines().count() == 1,
        "{}",
        sent.stderr
    );
}

#[test]
fn rows_between_two_stray_quotes_are_named() {
    let dir = TestDir::new();
    let said =
        |rows: &str| dir.run_with_stdin("send x --csv --listen none", rows.as_bytes()).success().stderr;
    assert!(said("id,item\na,\"open\nb,b\nc,12\"\n").contains("row 2: it is sent as one row"));
    assert_eq!(said("id,address\na,\"Main St\nSpringfield, IL\"\n"), "");
}

#[test]
fn an_export_without_rows_is_not_called_a_copy() {
    let dir = TestDir::new();
    shell(&dir, r"mkdir in; printf 'id,item\n1,a\n' >in/a.csv").success();
    let sender = dir.spawn("send x in --follow --csv --listen none");
    dir.run("recv x --from earliest --count 1").success();
    shell(&dir, r"printf 'id,item\n' >in/b.csv; printf 'id,item\n2,b\n' >in/c.csv").success();
    dir.run("recv x --from earliest --count 2").success();
    let said = sender.kill().stderr;
    assert!(said.contains("b.csv") && !said.contains("keep copies"), "{said}");
}

#[test]
fn an_export_that_is_overwritten_with_the_same_length_and_time_is_sent() {
    let dir = TestDir::new();
    let files =
        r"printf 'id\n1\n' >one; printf 'id\n2\n' >two; touch -t 202601010000 one two; cp -p one a.csv";
    shell(&dir, files).success();
    let _sender = dir.spawn("send x a.csv --follow --csv --listen none");
    dir.run("recv x --from earliest --count 1").success();
    shell(&dir, "cp -p two a.csv").success();
    assert_eq!(dir.run("recv x --from earliest --count 2 --format %j{id}").success().lines(), ["1", "2"]);
}

#[test]
fn a_title_with_the_name_of_the_key_and_a_number_gives_way_to_the_header() {
    let dir = TestDir::new();
    let table = b"Customer,ID,4711\n\nid,item,qty\n101,tea,1\n";
    let said = dir.run_with_stdin("send x --csv --key-field id --listen none", table).success().stderr;
    assert!(said.contains("row 3: it is taken as another header"), "{said}");
    let rows = dir.run("recv x --from earliest --no-follow --format %k%s").success().lines();
    assert_eq!(rows, [r#"101{"id":"101","item":"tea","qty":"1"}"#]);
}

#[test]
fn a_value_like_the_name_of_the_key_is_no_header_and_a_padded_title_is_none_either() {
    let dir = TestDir::new();
    for (channel, table, keys) in [
        ("c", "Export,id,4711\nid,item,qty\n1,tea,1\n2,tea,2\n", ["1", "2"]),
        ("f", "lang,id\nid,ann\nen,bob\n", ["ann", "bob"]),
        ("d", "id,lang,2024\nbob,id,n\nann,en,y\n", ["bob", "ann"]),
        ("e", "id,_rev,_at,2024\na,1,x,5\nb,1,x,5\n", ["a", "b"]),
        ("a", "id,state,2024\nann,TX,y\nbob,ID,n\n", ["ann", "bob"]),
        ("b", "id,4711,,\nid,n,2023,2024\na,x,3,4\nb,x,3,4\n", ["a", "b"]),
    ] {
        let line = format!("send {channel} --csv --key-field id --skip-invalid --listen none");
        dir.run_with_stdin(&line, table.as_bytes()).success();
        assert_eq!(
            dir.run(&format!("recv {channel} --from earliest --no-follow --format %k")).success().lines(),
            keys
        );
    }
}

#[test]
fn the_first_key_with_a_space_around_it_is_named() {
    let said = TestDir::new()
        .run_with_stdin("send x --csv --key-field id", b"id,n\na,1\na ,2\n b,3\n")
        .success()
        .stderr;
    assert!(said.contains("row 3: the ") && said.matches("with a space").count() == 1, "{said}");
}

#[test]
fn rows_between_two_stray_quotes_are_named_also_beside_other_lines() {
    for between in ["", "\n", "short\n"] {
        let rows = format!("id,item\n5,\"open\n6,b\n{between}7,pipe 5\"\n8,c\n");
        let said = TestDir::new().run_with_stdin("send x --csv", rows.as_bytes()).success().stderr;
        assert!(said.contains("its lines look like rows"), "{between:?}: {said}");
    }
}

#[test]
fn a_second_table_below_an_empty_row_is_named() {
    for (last, is_named) in [("item,sum", true), ("2,cup", false)] {
        let rows = format!("id,item\n1,tea\n\n{last}\n");
        let said = TestDir::new().run_with_stdin("send x --csv", rows.as_bytes()).success().stderr;
        assert_eq!(said.contains("header of another table"), is_named, "{said}");
    }
}

#[test]
fn a_footer_is_invalid_and_a_name_without_values_is_not() {
    TestDir::new().run_with_stdin("send x --csv --key-field id", b"id,a,b\nSubtotal tea,,3\n").code(1);
    TestDir::new()
        .run_with_stdin(
            "send x --csv --key-field id",
            b"id,a,b\nJohn Smith,,\nTotal Recall,1990,\nMilk 3.5%,1,\nAverage,1,2\nAverage Joe,1,\n",
        )
        .success();
    let rows = b"id,item,n\n1,tea,2\n2,tea,2\nAverage,,2\nMax,,3\nVAT 19%,,1\nTotal EUR,,4\n";
    let said =
        TestDir::new().run_with_stdin("send x --csv --key-field id --skip-invalid", rows).success().stderr;
    assert!(said.contains("3 invalid") && said.contains("row 5: it is sent as a row, though"), "{said}");
    let rows = b"id,item,n\n1,tea,2\nExported today,,\n";
    let said = TestDir::new().run_with_stdin("send x --csv --key-field id", rows).code(1).stderr;
    assert!(said.contains("it looks like a line of totals or a footer"), "{said}");
}

#[test]
fn exports_that_share_only_a_line_of_a_field_and_their_totals_are_different_ones() {
    let dir = TestDir::new();
    for n in 1..=2 {
        std::fs::write(
            dir.path("m.csv"),
            format!("id,address\nA{n},\"Name {n}\nBerlin\"\nB{n},x\n,\nTotal,2\n"),
        )
        .unwrap();
        dir.run("send m m.csv --resume --csv --key-field id --complete --skip-invalid").success();
    }
    assert_eq!(
        dir.run("recv m --from earliest --no-follow --format %k").success().lines(),
        ["A1", "B1", "A2", "B2"]
    );
}

#[test]
fn an_export_in_a_directory_that_is_sent_as_csv_is_not_sent_as_lines_by_mistake() {
    let dir = TestDir::new();
    std::fs::create_dir(dir.path("exports")).unwrap();
    std::fs::write(dir.path("exports/a.csv"), "id\n1\n").unwrap();
    dir.run("send x exports/ --resume --csv").success();
    std::fs::write(dir.path("exports/b.csv"), "id\n2\n").unwrap();
    assert!(dir.run("send x exports/b.csv --resume").code(1).stderr.contains("give that here too"));
    dir.run("send y exports/b.csv --resume").success();
}

#[test]
fn the_lines_of_a_long_quoted_field_never_become_records() {
    let dir = TestDir::new();
    let field = |mebibytes: usize| format!("9,{}\n", "x".repeat(1021)).repeat(mebibytes << 10);
    std::fs::write(
        dir.path("in.csv"),
        format!("id,text\n1,\"{}\"\n2,b\n3,\"{}\"\n4,d\n", field(2), field(17)),
    )
    .unwrap();
    for (channel, option) in [("plain", ""), ("resumed", "--resume")] {
        let sent =
            dir.run(&format!("send {channel} in.csv --csv --key-field id --skip-invalid {option}")).code(1);
        assert!(sent.stderr.contains("row 4") && sent.stderr.contains("16777216"), "{}", sent.stderr);
        assert_eq!(
            dir.run(&format!("recv {channel} --from earliest --no-follow --format %k")).success().lines(),
            ["1", "2"]
        );
    }
}

#[test]
fn a_resumed_file_names_the_open_quote_that_holds_its_rows_back() {
    let dir = TestDir::new();
    std::fs::write(dir.path("in.csv"), "id,text\n1,a\n2,\"b\n3,c\n").unwrap();
    let send = "send x in.csv --csv --key-field id --resume";
    assert!(dir.run(send).success().stderr.contains("row 3"));
    dir.run(&format!("{send} --complete --skip-invalid")).success();
    assert_eq!(dir.run("recv x --from earliest --no-follow --format %k").success().lines(), ["1", "3"]);
}

#[test]
fn lines_that_end_with_carriage_returns_give_the_same_records() {
    let text = "id,n\r1,a\r2,b\r";
    for input in ["cr.csv", "<cr.csv", "cr.csv --resume", "wide.csv"] {
        let dir = TestDir::new();
        fs::write(dir.path("cr.csv"), text).unwrap();
        let wide: Vec<_> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(dir.path("wide.csv"), wide).unwrap();
        shell(&dir, &format!("$NC send x --csv {input}")).success();
        assert_eq!(dir.received("x").lines(), [r#"{"id":"1","n":"a"}"#, r#"{"id":"2","n":"b"}"#], "{input}");
    }
}
