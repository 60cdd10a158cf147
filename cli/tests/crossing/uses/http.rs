//! The routes for streams, keys and cursors, and those that describe a node.

use serde_json::{Value, json};

use super::administration::expect_removed;
use super::{Use, of};
use crate::model::{Record, map_of};
use crate::world::{End, Outcome, World, records_in};

pub(super) const USES: &[Use] = &[
    of(&["http:read"], "GET a stream", body),
    of(&["http:read"], "GET a stream in two runs", in_two_runs),
    of(&["http:read"], "GET a stream with a filter", filtered),
    of(&["http:read"], "GET a stream of events", events),
    of(&["http:describe"], "HEAD a stream", describe),
    of(&["http:create"], "PUT a stream", create),
    of(&["http:append"], "POST to a stream", append),
    of(&["http:appendRecords"], "POST records twice", append_records),
    of(&["http:delete"], "DELETE a stream", delete),
    of(&["http:getKey", "http:describeKey"], "GET a key", get_key),
    of(&["http:putKey"], "PUT a key", put_key),
    of(&["http:deleteKey"], "DELETE a key", delete_key),
    of(&["http:commitCursor", "http:getCursor", "http:deleteCursor"], "PUT a cursor", cursor),
    of(&["http:getNode"], "GET the node", node),
    of(&["http:getMetrics"], "GET the metrics", metrics),
];

fn content_type(world: &World) -> &'static str {
    if world.model.is_json { "application/json" } else { "application/octet-stream" }
}

fn body(world: &mut World) -> Outcome {
    let body = world.run("up; http GET /v1/stream/x")?.replace(' ', "");
    if world.model.is_map {
        let missed: Vec<_> =
            map_of(&world.model.records).into_iter().filter(|it| !body.contains(it.payload())).collect();
        return world.expect("the values that the body lacks", missed, Vec::new());
    }
    let payloads = world.model.records.iter().map(Record::payload);
    let expected = match world.model.is_json {
        true => format!(
            "[{}]",
            payloads.map(|it| if it.is_empty() { "null" } else { it }).collect::<Vec<_>>().join(",")
        ),
        false => payloads.collect(),
    };
    world.expect("the body", body, expected)
}

fn in_two_runs(world: &mut World) -> Outcome {
    // After a gap it goes on at the oldest record, and tells of that as `recv` does.
    world.must(
        r#"up; next=-1; read_on() {
             local code=0
             http GET "/v1/stream/x?format=records&offset=$next" 2>said || {
               grep -q '^410.*"gap"' said || { cat said >&2; return 1; }
               code=3; http GET '/v1/stream/x?format=records' || return
             }
             next=$(header stream-next-offset); return $code
           }"#,
    )?;
    world.read_in_two_runs("read_on")
}

fn filtered(world: &mut World) -> Outcome {
    let seen = world.records(
        r#"up; http GET /v1/stream/x -G -d format=records --data-urlencode "filter=key == 'ann'""#,
    )?;
    let expected: Vec<_> = world.model.records.iter().filter(|record| record.key == "ann").cloned().collect();
    world.expect("the records of a key", world.model.view(&seen), world.model.view(&expected))
}

fn events(world: &mut World) -> Outcome {
    world.run("up; http GET '/v1/stream/x?last=1' >/dev/null")?;
    world.must(
        r#": >events; curl -qsN --noproxy '*' "$WEB/v1/stream/x?offset=-1&live=sse&format=records" >events & reader=$!
           soon grep -qE 'upToDate|streamClosed' events; kill $reader; wait $reader; true"#,
    )?;
    let events = world.shell.read("events");
    let data = events.split("\n\n").filter(|event| event.lines().any(|line| line == "event: data"));
    let lines: Vec<_> = data
        .flat_map(str::lines)
        .filter_map(|line| line.strip_prefix("data:"))
        .filter(|it| !it.trim().is_empty())
        .collect();
    world.expect_all("the events", &records_in(&lines.join("\n")))
}

fn describe(world: &mut World) -> Outcome {
    // The response to HEAD has no body that could name a reason.
    let shown = world
        .run("up; http HEAD /v1/stream/x >/dev/null || { http GET /v1/stream/x >/dev/null && (exit 50); }")?;
    let headers = shown + &world.shell.read("headers");
    let found = (headers.contains(content_type(world)), headers.contains("stream-closed: true"));
    world.expect("the type, and the seal", found, (true, world.model.is_sealed))
}

/// It changes nothing in a channel that exists.
fn create(world: &mut World) -> Outcome {
    let ttl = world.must("up; http HEAD /v1/stream/x >/dev/null; header stream-ttl")?;
    let ttl = ttl.lines().map(|ttl| format!("-H stream-ttl:{ttl}")).collect::<String>();
    let closed = if world.model.is_sealed { "-H stream-closed:true" } else { "" };
    world
        .run(&format!("http PUT /v1/stream/x -H content-type:{} {ttl} {closed}", content_type(world)))
        .map(drop)
}

fn append(world: &mut World) -> Outcome {
    let records = [Record { key: String::new(), ..world.draft("none") }];
    let line = format!(
        "up; http POST /v1/stream/x -H content-type:{} -d '{}'",
        content_type(world),
        records[0].payload()
    );
    world.store(&records, &line)
}

/// A request that is repeated is stored once, whatever has happened in between.
fn append_records(world: &mut World) -> Outcome {
    let (producer, records) = (world.fresh("producer"), [world.draft("ann"), world.draft("eve")]);
    let body: Value = records.iter().map(Record::json).collect();
    let line = format!(
        "up; http POST /v1/records/x -H producer-id:{producer} -H producer-epoch:0 -H producer-seq:0 --json '{body}'"
    );
    world.store(&records, &line)?;
    world.meanwhile()?;
    world.must(&line).map(drop)
}

fn delete(world: &mut World) -> Outcome {
    world.run("up; http DELETE /v1/stream/x")?;
    expect_removed(world)
}

fn get_key(world: &mut World) -> Outcome {
    for key in ["ann", "dan", "nobody"] {
        let value = match world.run(&format!("up; http GET /v1/key/x?key={key}")) {
            Err(End::Refused(why)) if why.contains("no_key") => None,
            other => Some(other?),
        };
        let is_described = world.shell.run(&format!("http HEAD /v1/key/x?key={key}")).code == 0;
        let expected = world.model.history(key).pop().and_then(|record| record.value);
        world.expect(key, (is_described, value), (expected.is_some(), expected))?;
    }
    Ok(())
}

fn put_key(world: &mut World) -> Outcome {
    let (key, content_type) = (world.fresh("key"), content_type(world));
    let put = |record: &Record| {
        format!(
            "up; http PUT /v1/key/x?key={key} -H 'if-none-match: *' -H content-type:{content_type} -d '{}'",
            record.payload()
        )
    };
    let (first, second) = (world.draft(&key), world.draft(&key));
    world.store(std::slice::from_ref(&first), &put(&first))?;
    let said = world.shell.run(&put(&second));
    world.expect("the status for a key that has a value", said.stderr.get(..3), Some("412"))
}

fn delete_key(world: &mut World) -> Outcome {
    world.store(&[Record::deletion("bob")], "up; http DELETE /v1/key/x?key=bob")
}

fn cursor(world: &mut World) -> Outcome {
    let name = world.fresh("cursor");
    let path = format!("/v1/cursor/x?name={name}");
    let end = world.run("up; http GET '/v1/stream/x?offset=now' >/dev/null && header stream-next-offset")?;
    let body = json!({"offset": end.trim()});
    world.must(&format!("http PUT {path} --json '{body}'"))?;
    let stored = world.json(&format!("http GET {path}"))?;
    world.expect("the cursor", &stored["offset"], &body["offset"])?;
    let later = [world.draft("ann")];
    if !world.model.is_sealed {
        world.send(&later)?;
        let seen = world.records(&format!("http GET '/v1/stream/x?format=records&from_cursor={name}'"))?;
        // The cleaning may have moved other records since.
        let seen: Vec<_> = seen
            .into_iter()
            .filter(|it| !world.model.is_map || *it == later[0])
            .take(if world.model.is_map { 1 } else { usize::MAX })
            .collect();
        world.expect("the records after the cursor", &seen[..], &later[..])?;
    }
    let gone = world.shell.run(&format!("http DELETE {path} && http GET {path}")).stderr;
    world.expect("the cursor is gone", gone.contains("no_cursor"), true)
}

fn node(world: &mut World) -> Outcome {
    // The node answers from a cache for a second.
    world.must("down && up")?;
    let node = world.json("http GET /v1/node?search=x")?;
    world.expect_length("the node's list", node["channels"].as_array().map_or(&[], Vec::as_slice))
}

fn metrics(world: &mut World) -> Outcome {
    world.must("down && up && netchan ls >/dev/null")?;
    let page = world.run("http GET /metrics")?;
    let offset = |metric: &str, name: &str| {
        let start = format!("netchan_channel_{metric}_offset{{channel=\"{name}\"}} ");
        page.lines().find_map(|line| line.strip_prefix(&start)?.parse::<u64>().ok())
    };
    let infos = ["x", "x@0", "x@1"]
        .map(|name| json!({"name": name, "first": offset("first", name), "next": offset("next", name)}));
    world.expect_length("the metrics", &infos)
}
