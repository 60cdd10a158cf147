//! `spec/vectors.json`: all examples of the pages in one file, for tests of other implementations.
//!
//! It is made from the pages. After a change to an example, run
//! `UPDATE_VECTORS=1 cargo test -p netchan-proto spec::vectors`.

use std::fs;

use netchan_proto::batch::Batch;
use netchan_proto::groups::message::{JobMessage, JobMessages};
use netchan_proto::members::Key;
use netchan_proto::{Record, Token};

use super::form::{BINDING, LOG};
use super::jobs::{WORKERS, Weighed, weighed};
use super::notation::fields;
use super::pages::{Example, Page, certificate, page, pages, root};

/// A JSON string.
pub(super) fn string(text: &str) -> String {
    serde_json::to_string(text).unwrap()
}

/// A JSON object.
pub(super) fn object(members: &[(String, String)]) -> String {
    let members: Vec<_> = members.iter().map(|(name, value)| format!("{}: {value}", string(name))).collect();
    format!("{{{}}}", members.join(", "))
}

fn hex(bytes: &[u8]) -> String {
    string(&bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
}

fn member(name: &str, value: String) -> (String, String) {
    (name.to_owned(), value)
}

/// What an example decodes to: a frame, a batch, or the code with which it is refused.
fn decoded(example: &Example) -> Vec<(String, String)> {
    let form = &*example.form;
    if let Some(why) = form.strip_prefix("refused, ") {
        return vec![member("refused", string("MALFORMED")), member("reason", string(why))];
    }
    if let Some(refused) = form.strip_prefix("refused ") {
        let code = refused.strip_suffix(" on its stream");
        let scope = string(if code.is_some() { "stream" } else { "connection" });
        return vec![member("refused", string(code.unwrap_or(refused))), member("scope", scope)];
    }
    if form == "PREFACE" {
        return vec![member("frame", "null".to_owned())];
    }
    if form.starts_with("BATCH ") {
        return vec![member("batch", batch(&example.bytes))];
    }
    if let Some((kind, rest)) = form.strip_prefix("type ").and_then(|rest| rest.split_once(" on stream ")) {
        let stream = rest.split(',').next().unwrap().to_owned();
        let ignored = member("ignored", "true".to_owned());
        return vec![member("frame", string(kind)), member("stream", stream), ignored];
    }
    let mut words = form.splitn(3, ' ');
    let (kind, stream) = (words.next().unwrap(), words.next().expect("a stream").to_owned());
    let fields = words.next().map_or("{}".to_owned(), fields);
    vec![member("frame", string(kind)), member("stream", stream), member("fields", fields)]
}

fn record_fields(offset_name: &str, record: &Record) -> [(String, String); 5] {
    let headers: Vec<_> =
        record.headers().map(|(name, value)| format!("[{}, {}]", string(name), hex(value))).collect();
    [
        member(offset_name, record.offset.to_string()),
        member("time", record.timestamp.0.to_string()),
        member("key", record.key().map_or("null".to_owned(), |key| hex(key))),
        member("headers", format!("[{}]", headers.join(", "))),
        member("payload", hex(&record.payload)),
    ]
}

fn batch(bytes: &[u8]) -> String {
    let batch = Batch::verify(bytes.to_vec().into(), &LOG.0).unwrap();
    let records: Vec<_> =
        batch.records().map(|record| object(&record_fields("offset", &record.unwrap()))).collect();
    let header = batch.header();
    let producer = batch.producer().map(|(id, sequence)| (string(&id.to_string()), sequence.to_string()));
    let (producer, sequence) = producer.unwrap_or(("null".to_owned(), "null".to_owned()));
    object(&[
        member("kind", string(&format!("{:?}", header.kind).to_lowercase())),
        member("base_offset", header.base_offset.to_string()),
        member("next_offset", header.next_offset().to_string()),
        member("epoch", header.epoch.0.to_string()),
        member("sparse", header.sparse.to_string()),
        member("compression", string(&header.compression.to_string())),
        member("producer", producer),
        member("first_sequence", sequence),
        member("records", format!("[{}]", records.join(", "))),
    ])
}

fn example(example: &Example, label: &str) -> String {
    let mut members = vec![member(label, string(&example.name)), member("bytes", hex(&example.bytes))];
    members.extend(decoded(example));
    object(&members)
}

/// The lines of all blocks that are marked with `kind`, with their pages.
fn lines<'a>(pages: &'a [Page], kind: &str) -> Vec<(&'a str, &'a str)> {
    let mut found = Vec::new();
    for page in pages {
        let mut lines = page.text.lines();
        while lines.by_ref().any(|line| line.strip_prefix("```") == Some(kind)) {
            found.extend(lines.by_ref().take_while(|line| *line != "```").map(|line| (&*page.name, line)));
        }
    }
    found
}

fn filters(pages: &[Page]) -> Vec<String> {
    let mut filter = "";
    let mut vectors = Vec::new();
    for (_, line) in lines(pages, "filter") {
        if let Some(text) = line.strip_prefix("# ") {
            filter = text;
            continue;
        }
        let (answer, rest) = line.split_once(' ').unwrap();
        let text = member("filter", string(filter));
        vectors.push(object(&match answer {
            "bad" => [text, member("error", string(rest))].to_vec(),
            _ => [text, member("record", rest.to_owned()), member("matches", (answer == "yes").to_string())]
                .to_vec(),
        }));
    }
    vectors
}

fn values(pages: &[Page]) -> Vec<String> {
    let mut vectors: Vec<(Vec<(String, String)>, String)> = Vec::new();
    for (_, line) in lines(pages, "value") {
        let Some(head) = line.strip_prefix("# ") else {
            let digits = line.split('#').next().unwrap().replace(' ', "");
            vectors.last_mut().unwrap().1.push_str(&digits);
            continue;
        };
        let (name, rest) = head.split_once(": ").unwrap();
        let (chain, form) = rest.split_once(": ").unwrap();
        let (chain, beside) = chain.split_once(" beside ").unwrap_or((chain, ""));
        let (key, header) = beside.split_once(' ').unwrap_or_default();
        let header =
            header.split_once('=').map(|(name, value)| format!("[{}, {}]", string(name), string(value)));
        let result = match form.strip_prefix("refused, ") {
            Some(why) => member("refused", string(why)),
            None => member("value", form.to_owned()),
        };
        let members = vec![
            member("name", string(name)),
            member("transforms", string(chain)),
            member("key", if key.is_empty() { "null".to_owned() } else { string(key) }),
            member("headers", format!("[{}]", header.unwrap_or_default())),
            result,
        ];
        vectors.push((members, String::new()));
    }
    let with_bytes = vectors.into_iter().map(|(mut members, bytes)| {
        members.push(member("bytes", string(&bytes)));
        object(&members)
    });
    with_bytes.collect()
}

fn partitions(pages: &[Page]) -> Vec<String> {
    let vector = |line: &str| {
        let cells: Vec<&str> = line.split(' ').collect();
        let key = match cells[0].strip_suffix('*') {
            Some(len) => member("key_length", len.to_owned()),
            None => member("key", string(cells[0].trim_start_matches('-'))),
        };
        let of = [1, 2, 3, 16, 1000].iter().zip(&cells[2..]);
        let of: Vec<_> =
            of.map(|(count, partition)| member(&count.to_string(), (*partition).to_owned())).collect();
        object(&[key, member("hash", string(cells[1])), member("partition_of", object(&of))])
    };
    lines(pages, "vectors").into_iter().map(|(_, line)| vector(line)).collect()
}

fn datagrams(pages: &[Page]) -> Vec<String> {
    let key = Key::new(Some(&Token::new("secret").unwrap()));
    let vector = |example: Example| {
        let mut members = vec![member("name", string(&example.name)), member("bytes", hex(&example.bytes))];
        match key.open(&example.bytes) {
            Some(opened) if example.form != "dropped" => {
                let (kind, rest) = example.form.split_once(' ').expect("a kind");
                let (counter, rest) = rest.split_once(' ').expect("a counter");
                members.push(member("content", hex(&opened.content)));
                members.push(member("kind", string(kind)));
                members.push(member("counter", counter.to_owned()));
                members.push(member("fields", fields(rest)));
            }
            _ => members.push(member("dropped", "true".to_owned())),
        }
        object(&members)
    };
    pages.iter().flat_map(|page| page.blocks_of("datagram")).flatten().map(vector).collect()
}

/// Messages about jobs.
fn jobs(pages: &[Page]) -> Vec<String> {
    let vector = |example: Example| {
        let mut members = vec![member("name", string(&example.name)), member("bytes", hex(&example.bytes))];
        match example.form.split(' ').next().unwrap() {
            "refused" => members.push(member("refused", "true".to_owned())),
            kind => members
                .extend([member("message", string(kind)), member("fields", job_fields(&example.bytes))]),
        }
        object(&members)
    };
    pages.iter().flat_map(|page| page.blocks_of("job")).flatten().map(vector).collect()
}

/// The fields that all messages about jobs have.
fn job_fields(bytes: &[u8]) -> String {
    // A Job uses every field, so the decoder returns them all.
    let mut as_job = bytes.to_vec();
    let kind = std::mem::replace(&mut as_job[4], 1);
    let mut messages = JobMessages::default();
    messages.push(as_job.into());
    let Ok(Some(JobMessage::Job { attempt, record })) = messages.next_message() else {
        panic!("{bytes:02x?}")
    };
    let mut members = vec![member("kind", kind.to_string()), member("detail", attempt.to_string())];
    members.extend(record_fields("number", &record));
    object(&members)
}

/// Which worker gets the jobs with a key.
fn workers(pages: &[Page]) -> Vec<String> {
    let vector = |line: Weighed| {
        let key = match line.key.strip_prefix('#') {
            Some(number) => member("number", number.to_owned()),
            None => member("key", string(&line.key)),
        };
        let weights = WORKERS.iter().zip(&line.weights);
        let weights: Vec<_> = weights.map(|(name, weight)| member(name, string(weight))).collect();
        let worker = member("worker", string(&line.worker));
        object(&[key, member("hash", string(&line.hash)), member("weights", object(&weights)), worker])
    };
    pages.iter().flat_map(weighed).map(vector).collect()
}

fn vectors() -> String {
    let pages = pages();
    let (mut examples, mut sessions) = (Vec::new(), Vec::new());
    for page in &pages {
        let name = page.name.trim_end_matches(".md");
        for block in page.blocks() {
            if ["D", "L"].contains(&&*block[0].name) {
                let frames: Vec<_> =
                    block.iter().map(|line| format!("    {}", example(line, "from"))).collect();
                let frames = format!("[\n{}\n  ]", frames.join(",\n"));
                sessions.push(object(&[member("page", string(name)), member("frames", frames)]));
            } else {
                let of = |line| format!("{{\"page\": {}, {}", string(name), &example(line, "name")[1..]);
                examples.extend(block.iter().map(of));
            }
        }
    }
    let about = "All examples of spec/*.md, made from the pages. 00-overview.md describes each member. Bytes are hexadecimal. `fields` are named as in the pages' captions, and those of jobs as in their layout.";
    let list = |items: &[String]| format!("[\n  {}\n]", items.join(",\n  "));
    let members = [
        ("about", string(about)),
        ("log", string(&LOG.to_string())),
        ("producer", string(&"77".repeat(16))),
        ("token", string("secret")),
        ("tls_exporter", hex(&BINDING)),
        ("certificate", hex(&certificate().bytes)),
        ("tls_server_end_point", string(&certificate().form)),
        ("channel", string("demo")),
        ("encryption_key", hex(&std::array::from_fn::<u8, 32, _>(|at| u8::try_from(at).unwrap()))),
        ("examples", list(&examples)),
        ("sessions", list(&sessions)),
        ("values", list(&values(&pages))),
        ("filters", list(&filters(&pages))),
        ("partitions", list(&partitions(&pages))),
        ("datagrams", list(&datagrams(&pages))),
        ("jobs", list(&jobs(&pages))),
        ("workers", list(&workers(&pages))),
    ];
    let members: Vec<_> = members.iter().map(|(name, value)| format!("\"{name}\": {value}")).collect();
    format!("{{\n{}\n}}\n", members.join(",\n"))
}

#[test]
fn the_machine_readable_vectors_are_those_of_the_pages() {
    let (path, vectors) = (root().join("spec/vectors.json"), vectors());
    let value: serde_json::Value = serde_json::from_str(&vectors).expect("valid JSON");
    for (name, least) in [
        ("examples", 100),
        ("sessions", 5),
        ("values", 9),
        ("filters", 120),
        ("partitions", 100),
        ("datagrams", 5),
        ("jobs", 18),
        ("workers", 10),
    ] {
        assert!(value[name].as_array().unwrap().len() >= least, "{name}");
    }
    let overview = page("00").text;
    for name in value.as_object().unwrap().keys().filter(|name| *name != "about") {
        assert!(overview.contains(&format!("`{name}`")), "the overview does not describe {name}");
    }
    if std::env::var_os("UPDATE_VECTORS").is_some() {
        fs::write(&path, &vectors).unwrap();
    }
    assert!(
        fs::read_to_string(&path).unwrap_or_default() == vectors,
        "spec/vectors.json is out of date: run `UPDATE_VECTORS=1 cargo test -p netchan-proto spec::vectors`"
    );
}
