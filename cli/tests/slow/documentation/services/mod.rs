//! The recipes of `docs/services.md`. Its programs are copied here, and run as child processes that get real signals.

mod mailer;

use std::error::Error;
use std::fs::{self, File};
use std::io::Write;
use std::ops::Range;
use std::time::Duration;
use std::{env, process};

use netchan::{Node, Note, ProducerId, Start};
use netchan_suite::free_port;
use rusqlite::Connection;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::read_page;
use crate::program::{Process, Random, TestDir, wait_until};

const PAGE: &str = "docs/services.md";

/// Runs until SIGTERM, or until both channels are sealed and finished.
async fn service(data: &str, ledger: &str) -> Result<(), Box<dyn Error>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let node = Node::builder().data_dir(data).shared(true).start().await?;
    let worker = node.worker("mails").open().await?;
    let running = tokio::spawn(worker.run(4, |job| send_mail(job.payload.to_vec())));
    let mailing = async { Ok(running.await??) };

    // Only one process runs the stage. It keeps the lock until its shutdown is over.
    let lock = File::create(format!("{data}/stage.lock"))?;
    let booking = async {
        while lock.try_lock().is_err() {
            sleep(Duration::from_millis(100)).await;
        }
        book(&node, ledger).await
    };

    eprintln!("ready");
    let ended = tokio::select! {
        ended = async { tokio::try_join!(mailing, booking) } => ended.map(drop),
        _ = terminate.recv() => Ok(()),
    };
    node.shutdown(Duration::from_secs(25)).await?.into_result()?;
    ended
}

/// Passes each order on exactly once.
async fn book(node: &Node, ledger: &str) -> Result<(), Box<dyn Error>> {
    // The note is a position in one log, so the producer has that log's id.
    let producer = ProducerId(node.info("orders").await?.id.0);
    let ledger = node.sender(ledger).producer(producer).open().await?;
    let start = match str::from_utf8(ledger.producer().await?.note.bytes())? {
        "" => Start::Earliest,
        position => Start::Resume(position.parse()?),
    };
    let mut orders = node.receiver("orders").from(start).open().await?;
    while let Some(order) = orders.recv().await? {
        let position = orders.position().ok_or("no position")?;
        ledger.append([order.payload]).note(Note::new(position.to_string())?).await?;
    }
    Ok(())
}

async fn relay(database: &Connection, node: &Node, channel: &str) -> Result<(), Box<dyn Error>> {
    // The note counts the rows of one database, so each database has its own producer id.
    let producer = database.query_row("SELECT id FROM outbox_producer", [], |row| row.get(0))?;
    let events = node.sender(channel).producer(ProducerId(producer)).open().await?;
    let mut last: i64 = match str::from_utf8(events.producer().await?.note.bytes())? {
        "" => 0,
        id => id.parse()?,
    };
    let mut select = database.prepare("SELECT id, event FROM outbox WHERE id > ? ORDER BY id LIMIT 100")?;
    loop {
        let rows = select.query_map([last], |row| <(i64, String)>::try_from(row))?;
        let (ids, texts): (Vec<i64>, Vec<String>) = rows.collect::<Result<_, _>>()?;
        if let Some(&id) = ids.last() {
            events.append(texts).note(Note::new(id.to_string())?).await?;
            last = id;
        } else {
            sleep(Duration::from_millis(100)).await;
        }
        database.execute("DELETE FROM outbox WHERE id <= ?", [last])?;
    }
}

/// Adds a line to the file `begun`, because a job that is interrupted and runs again has only one result.
async fn send_mail(text: Vec<u8>) -> Result<Vec<u8>, String> {
    let mut begun = File::options().create(true).append(true).open("begun").unwrap();
    begun.write_all(&[&text, &b"\n"[..]].concat()).unwrap();
    sleep(Duration::from_millis(30)).await;
    Ok(text)
}

fn open_shop(path: impl AsRef<std::path::Path>) -> Connection {
    let database = Connection::open(path).unwrap();
    database.busy_timeout(Duration::from_secs(60)).unwrap();
    database
}

fn insert(database: &Connection, events: Range<usize>) {
    let events = numbers(events).join("'), ('");
    database.execute_batch(&format!("INSERT INTO outbox (event) VALUES ('{events}')")).unwrap();
}

fn waiting(database: &Connection) -> i64 {
    database.query_row("SELECT count(*) FROM outbox", [], |row| row.get(0)).unwrap()
}

#[test]
#[ignore = "only runs as a child process"]
fn a_program_of_the_page() {
    let Ok(arguments) = env::var("RECIPE") else { return };
    let runtime = || tokio::runtime::Runtime::new().unwrap();
    let result = match arguments.split(' ').collect::<Vec<_>>()[..] {
        ["mailer"] => mailer::run(),
        ["service", data, ledger] => runtime().block_on(service(data, ledger)),
        ["relay", channel] => runtime()
            .block_on(async { relay(&open_shop("shop.db"), &Node::builder().start().await?, channel).await }),
        _ => panic!("{arguments}"),
    };
    process::exit(result.inspect_err(|error| eprintln!("{error}")).map_or(1, |()| 0));
}

fn start(dir: &TestDir, arguments: &str) -> Process {
    let test = "documentation::services::a_program_of_the_page";
    let program = env::current_exe().unwrap();
    let script =
        format!("RECIPE='{arguments}' exec '{}' --nocapture --ignored --exact {test}", program.display());
    dir.spawn_command(dir.shell(&script))
}

fn start_service(dir: &TestDir, data: &str, hub: &str) -> Process {
    let mut service = start(dir, &format!("service {data} {hub}/ledger"));
    service.wait_for_line("ready");
    service
}

/// The page's blocks in this language.
fn blocks(language: &str) -> Vec<String> {
    let page = read_page(PAGE);
    let opening = format!("```{language}\n");
    page.split(&opening).skip(1).map(|rest| rest.split("```").next().unwrap().to_owned()).collect()
}

/// Runs the page's block of commands that has this word, on this data directory.
fn run_block(dir: &TestDir, word: &str, data: &str) {
    let block = blocks("sh").into_iter().find(|block| block.contains(word)).unwrap();
    let script = format!("set -e\n{}", block.replace("--data-dir data", &format!("--data-dir {data}")));
    dir.spawn_command(dir.shell(&script)).wait().success();
}

fn create_channels(dir: &TestDir, data: &str) {
    for channel in ["mails --queue", "orders"] {
        dir.run(&format!("create {channel} --data-dir {data}")).success();
    }
}

fn records(dir: &TestDir, target: &str) -> Vec<String> {
    dir.run(&format!("recv {target} --from earliest --no-follow")).success().lines()
}

fn numbers(range: Range<usize>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

/// The milliseconds between the sending of a job and its result.
fn time_until_result(dir: &TestDir, data: &str, job: &str) -> u64 {
    let [sent, done]: [u64; 2] = ["mails", "mails.results"].map(|channel| {
        let times = records(dir, &format!("{channel} --data-dir {data} --format %s=%t{{ms}}"));
        times.iter().find_map(|line| line.strip_prefix(&format!("{job}="))).unwrap().parse().unwrap()
    });
    done - sent
}

#[test]
fn the_page_has_these_programs() {
    let blocks = blocks("rust");
    let own = [include_str!("mod.rs"), include_str!("mailer.rs")].concat();
    assert_eq!(blocks.len(), 4);
    for block in blocks {
        assert!(own.contains(&block), "{block}");
    }
}

#[test]
fn a_delayed_job_outlasts_the_deploy_of_the_first_program() {
    let dir = TestDir::new();
    run_block(&dir, "--delay", "data");
    let [old, new] = [(); 2].map(|()| {
        let mut version = start(&dir, "mailer");
        version.wait_for_line("ready");
        version
    });
    old.signal("TERM");
    old.wait().success();
    dir.run("seal mails").success();
    new.wait().success();
    assert_eq!(records(&dir, "mails.results"), ["hi"]);
    assert!(time_until_result(&dir, "data", "hi") >= 3000);
}

#[test]
fn deploys_on_one_data_directory_repeat_and_lose_nothing() {
    let (dir, hub_dir) = (TestDir::new(), TestDir::new());
    let (_hub, hub) = hub_dir.serve("");
    create_channels(&dir, "data");
    let mut old = start_service(&dir, "data", &hub);
    dir.send_lines("mails --delay 2s", &["later".to_owned()]);
    for deploy in 0..4 {
        let load = numbers(deploy * 100..(deploy + 1) * 100);
        dir.send_lines("orders", &load);
        dir.send_lines("mails", &load);
        let new = start_service(&dir, "data", &hub);
        old.signal("TERM");
        std::mem::replace(&mut old, new).wait().success();
    }
    run_block(&dir, "seal", "data");
    old.wait().success();

    assert_eq!(records(&hub_dir, "ledger"), numbers(0..400));
    let sorted = |mut lines: Vec<String>| {
        lines.sort();
        lines
    };
    let all = sorted([numbers(0..400), vec!["later".into()]].concat());
    let begun = fs::read_to_string(dir.path("begun")).unwrap();
    assert_eq!(sorted(begun.lines().map(String::from).collect()), all);
    assert_eq!(sorted(records(&dir, "mails.results")), all);
    assert!(time_until_result(&dir, "data", "later") >= 2000);
}

#[test]
fn an_instance_with_its_own_data_directory_ends_when_its_work_is_done() {
    let (dir, hub_dir) = (TestDir::new(), TestDir::new());
    let (_hub, hub) = hub_dir.serve("");
    let [old, new] = [("old", 0..200), ("new", 200..400)].map(|(data, orders)| {
        create_channels(&dir, data);
        dir.send_lines(&format!("mails --delay 2s --data-dir {data}"), &[data.to_owned()]);
        dir.send_lines(&format!("orders --data-dir {data}"), &numbers(orders));
        start_service(&dir, data, &hub)
    });
    for (data, service) in [("old", old), ("new", new)] {
        run_block(&dir, "seal", data);
        service.wait().success();
        assert_eq!(records(&dir, &format!("mails.results --data-dir {data}")), [data]);
        assert!(time_until_result(&dir, data, data) >= 2000);
    }

    let booked = records(&hub_dir, "ledger").into_iter();
    let of_each: (Vec<_>, Vec<_>) = booked.partition(|order| order.parse::<u32>().unwrap() < 200);
    assert_eq!(of_each, (numbers(0..200), numbers(200..400)));
}

#[test]
fn the_outbox_is_sent_exactly_once_although_its_relay_and_its_node_are_killed() {
    let dir = TestDir::new();
    let address = format!("127.0.0.1:{}", free_port());
    let mut node = dir.serve(&format!("--listen {address}")).0;
    let database = open_shop(dir.path("shop.db"));
    database.execute_batch(&blocks("sql")[0]).unwrap();

    let (mut random, relay) = (Random(7), || start(&dir, &format!("relay {address}/events")));
    for round in 0..8 {
        insert(&database, round * 1000..(round + 1) * 1000);
        let (before, relay) = (waiting(&database), relay());
        wait_until("the relay's first rows", || (waiting(&database) < before).then_some(()));
        random.pause(Duration::from_millis(5));
        if round % 3 == 2 {
            node.kill();
            node = dir.serve(&format!("--listen {address}")).0;
        }
        relay.kill();
    }
    let _relay = relay();
    wait_until("an empty outbox", || (waiting(&database) == 0).then_some(()));
    assert_eq!(records(&dir, "events"), numbers(0..8000));
}

#[test]
fn no_row_is_skipped_in_a_second_database_or_after_a_restore() {
    let hub_dir = TestDir::new();
    let (_hub, hub) = hub_dir.serve("");
    let [create, renew] = <[String; 2]>::try_from(blocks("sql")).unwrap();
    let [first, second, restored] = [(); 3].map(|()| TestDir::new());
    let send_through = |dir: &TestDir, events: Range<usize>| {
        let database = open_shop(dir.path("shop.db"));
        insert(&database, events);
        let relay = start(dir, &format!("relay {hub}/events"));
        wait_until("an empty outbox", || (waiting(&database) == 0).then_some(()));
        relay.kill();
    };

    for dir in [&first, &second] {
        open_shop(dir.path("shop.db")).execute_batch(&create).unwrap();
    }
    fs::copy(first.path("shop.db"), restored.path("shop.db")).unwrap();
    send_through(&first, 0..10);
    send_through(&second, 10..15);
    open_shop(restored.path("shop.db")).execute_batch(&renew).unwrap();
    send_through(&restored, 15..20);
    assert_eq!(records(&hub_dir, "events"), numbers(0..20));
}

/// The image has nothing but the program, so this gives it no other variables.
#[test]
fn the_command_of_the_container_keeps_its_records_over_a_stop() {
    let (dir, file) = (TestDir::new(), blocks("dockerfile").remove(0));
    let value = |word: &str| file.lines().find_map(|line| line.strip_prefix(word)).unwrap();
    let address = format!("127.0.0.1:{}", free_port());
    let words: Vec<String> = serde_json::from_str(&value("CMD ").replace("0.0.0.0:4747", &address)).unwrap();
    let token = "0123456789abcdefghijklmn";
    fs::write(dir.path("token"), token).unwrap();
    let variables = format!("{} NETCHAN_TOKEN={token}", value("ENV ").replace("=/", "=./"));
    let script = format!("exec env -i {variables} \"$(command -v netchan)\" {}", words.join(" "));
    for run in 0..2 {
        let mut container = dir.spawn_command(dir.shell(&script));
        container.wait_for_line("serving");
        let target = format!("{address}/app --token-file token");
        dir.send_lines(&target, &[run.to_string()]);
        assert_eq!(records(&dir, &target), numbers(0..run + 1));
        container.signal("TERM");
        container.wait().success();
    }
}
