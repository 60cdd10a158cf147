//! The table of names.

use std::path::Path;

use crate::names::{Rotation, Style, logs_of, matches};

#[test]
fn the_name_of_a_rotation_tells_its_log_and_how_sure_that_is() {
    for (log, style, names) in [
        (
            "app.log",
            Some(Style::Suffix),
            "app.log.1 app.log-1 app.log.12.gz app.log-20261219.xz app.log.2026-12-19T08:15 app.log.old app.log.1.bak",
        ),
        ("app.log", Some(Style::Infix), "app-2026-12-19.log app.1.log.gz app-old.log"),
        ("app.log", Some(Style::Sibling), "app-1.log app_12.log"),
        ("app.log", Some(Style::Packed), "app.log.gz"),
        (
            "app.log",
            None,
            "app.log app.log.bak app.log.offset app.log~ app.log. app2.log app-errors.log app-errors.log.1 app.logs.1 xapp.log.1",
        ),
        ("orders.csv", Some(Style::Sibling), "orders-20261219.csv orders-2.csv"),
        ("syslog", Some(Style::Suffix), "syslog.1 syslog-20261219"),
        ("syslog", Some(Style::Sibling), "syslog-1"),
        ("syslog", None, "syslog2"),
    ] {
        for file in names.split(' ').map(Path::new) {
            assert_eq!(Rotation::of(file, Path::new(log)).map(|it| it.style), style, "{file:?}");
            assert_eq!(
                logs_of(file).iter().any(|(other, _)| other == Path::new(log)),
                style.is_some(),
                "{file:?}"
            );
        }
    }
}

#[test]
fn a_star_matches_any_text() {
    for (pattern, name, expected) in [
        ("*.log", "app.log", true),
        ("*.log", "app.log.1", false),
        ("a*a", "a", false),
        ("a*b*c", "a-c-b-c", true),
        ("a*b*c", "a-c", false),
        ("**", "x", true),
        ("*.log", ".a.log", false),
        ("a", "ab", false),
    ] {
        assert_eq!(matches(pattern.as_bytes(), name.as_bytes()), expected, "{pattern} {name}");
    }
}
