//! The two text formats of metrics: OpenMetrics, in which the page is made, and the older one of Prometheus.

use std::collections::HashMap;
use std::fmt::Write;

use hyper::HeaderMap;
use hyper::header::ACCEPT;

/// Whether the client prefers OpenMetrics. It has to name it: a client that accepts anything gets the older format, as from
/// other exporters.
pub(super) fn wants_openmetrics(headers: &HeaderMap) -> bool {
    let (mut openmetrics, mut prometheus) = (0.0, 0.0);
    for value in headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok()) {
        for range in value.split(',') {
            let mut parts = range.split(';').map(str::trim);
            let kind = parts.next().unwrap_or_default().to_ascii_lowercase();
            let quality = parts.find_map(|part| part.strip_prefix("q=")?.parse::<f32>().ok()).unwrap_or(1.0);
            match &*kind {
                "application/openmetrics-text" => openmetrics = quality.max(openmetrics),
                "text/plain" => prometheus = quality.max(prometheus),
                _ => {}
            }
        }
    }
    openmetrics > 0.0 && openmetrics >= prometheus
}

/// Converts a page. The samples are the same; names and types of families differ, and there are no units.
pub(super) fn to_prometheus(openmetrics: &str) -> String {
    let describes = |line: &str, what: &str| {
        let (name, text) = line.strip_prefix(what)?.split_once(' ')?;
        Some((name.to_owned(), text.to_owned()))
    };
    let types: HashMap<String, String> =
        openmetrics.lines().filter_map(|line| describes(line, "# TYPE ")).collect();
    let family = |name: &str| match types.get(name).map(String::as_str) {
        Some("counter") => (format!("{name}_total"), "counter"),
        Some("info") => (format!("{name}_info"), "gauge"),
        Some("unknown") | None => (name.to_owned(), "untyped"),
        Some(kind) => (name.to_owned(), kind),
    };
    let mut page = String::with_capacity(openmetrics.len());
    for line in openmetrics.lines() {
        // Writing to a text never fails.
        let _ = if let Some((name, _)) = describes(line, "# TYPE ") {
            let (name, kind) = family(&name);
            writeln!(page, "# TYPE {name} {kind}")
        } else if let Some((name, help)) = describes(line, "# HELP ") {
            writeln!(page, "# HELP {} {help}", family(&name).0)
        } else if line.starts_with("# UNIT ") || line == "# EOF" {
            Ok(())
        } else {
            writeln!(page, "{line}")
        };
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_accept_header_selects_the_format() {
        for (accept, expected) in [
            (None, false),
            (Some("*/*"), false),
            (Some("text/plain;version=0.0.4;q=1,*/*;q=0.1"), false),
            (Some("application/openmetrics-text"), true),
            (Some("application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3"), true),
            (Some("application/openmetrics-text;q=0.3, text/plain;q=0.5"), false),
            (Some("application/openmetrics-text;q=0"), false),
        ] {
            let headers = accept.map(|accept| (ACCEPT, accept.parse().unwrap())).into_iter().collect();
            assert_eq!(wants_openmetrics(&headers), expected, "{accept:?}");
        }
    }

    #[test]
    fn a_page_is_converted_to_the_older_format() {
        let openmetrics = "# HELP a_seconds Time.\n# TYPE a_seconds counter\n# UNIT a_seconds seconds\na_seconds_total 1.5\n\
                           # HELP b Id.\n# TYPE b info\nb_info{v=\"1\"} 1\n# HELP c Size.\n# TYPE c gauge\nc 2\n# EOF\n";
        let prometheus = "# HELP a_seconds_total Time.\n# TYPE a_seconds_total counter\na_seconds_total 1.5\n\
                          # HELP b_info Id.\n# TYPE b_info gauge\nb_info{v=\"1\"} 1\n# HELP c Size.\n# TYPE c gauge\nc 2\n";
        assert_eq!(to_prometheus(openmetrics), prometheus);
    }
}
