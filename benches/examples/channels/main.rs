//! The cost of many small channels: `benches/beside COMMIT channels [COUNT]...`.
//!
//! The release runs first, with 10,000 channels. Then this build runs with each count, by default 1,000, 10,000 and 100,000.

mod roles;

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

const AT_A_TIME: usize = 32;
const RECORD: &[u8] = &[7; 100];
const RELEASE_COUNT: usize = 10_000;
const KILLS: u64 = 10;
/// After this time without use, a node has closed its logs.
const IDLE: Duration = Duration::from_secs(36);

/// A process that is killed when it is dropped.
struct Process(Child);

impl Process {
    fn start(program: &str, arguments: &[&str]) -> Outcome<Process> {
        Ok(Process(
            Command::new(program).args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?,
        ))
    }

    fn line(&mut self) -> Outcome<String> {
        Ok(BufReader::new(self.0.stdout.as_mut().ok_or("no output")?)
            .lines()
            .next()
            .ok_or("the process has ended")??)
    }

    fn kill(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

struct Run<'a> {
    program: &'a str,
    count: usize,
    dir: String,
    address: String,
    node: Process,
}

impl Run<'_> {
    /// Returns the seconds that the node has measured.
    fn ask(&mut self, command: &str) -> Outcome<f64> {
        writeln!(self.node.0.stdin.as_mut().ok_or("no input")?, "{command} {}", self.count)?;
        Ok(self.node.line()?.parse()?)
    }

    /// Kills the node, and returns the time that the next one takes to start.
    fn restart(&mut self) -> Outcome<Duration> {
        self.node.kill();
        let began = Instant::now();
        self.node = Process::start(self.program, &["node", &self.dir, &self.address])?;
        self.node.line().map(|_| began.elapsed())
    }

    /// The node's resident memory in MiB.
    fn memory(&self) -> Outcome<u64> {
        let output = Command::new("ps").args(["-o", "rss=", "-p", &self.node.0.id().to_string()]).output()?;
        Ok(String::from_utf8(output.stdout)?.trim().parse::<u64>()? >> 10)
    }

    fn file(&self, cursor: &str) -> String {
        format!("{}-{cursor}", self.dir)
    }

    fn project(&self, cursor: &str) -> Outcome<Process> {
        Process::start(self.program, &["projection", &self.address, cursor, &self.file(cursor)])
    }

    /// Waits for a projection, and checks that it has every record.
    fn finish(&self, cursor: &str, mut projection: Process) -> Outcome<()> {
        assert!(projection.0.wait()?.success());
        assert_eq!(fs::read_to_string(self.file(cursor))?.lines().collect::<HashSet<_>>().len(), self.count);
        Ok(())
    }

    /// Kills the node and one projection at even steps of their progress.
    fn project_through_kills(&mut self) -> Outcome<()> {
        let cursors = ["a", "b", "c"];
        let mut running: Vec<_> =
            cursors.iter().map(|cursor| self.project(cursor)).collect::<Outcome<_>>()?;
        for (kill, victim) in (1..=KILLS).zip((0..cursors.len()).cycle()) {
            let lines = |cursor: &&str| fs::metadata(self.file(cursor)).map_or(0, |file| file.len() / 16);
            while cursors.iter().map(lines).sum::<u64>() < 3 * self.count as u64 * kill / (KILLS + 1) {
                for projection in &mut running {
                    assert!(projection.0.try_wait()?.is_none_or(|status| status.success()));
                }
                sleep(Duration::from_millis(5));
            }
            running[victim].kill();
            self.restart()?;
            running[victim] = self.project(cursors[victim])?;
        }
        cursors.into_iter().zip(running).try_for_each(|(cursor, projection)| self.finish(cursor, projection))
    }
}

fn measure(program: &str, count: usize, root: &Path, is_release: bool) -> Outcome<()> {
    println!("{}, {count} channels:", if is_release { "the release" } else { "this build" });
    let dir = format!("{}/{is_release}-{count}", root.display());
    let mut node = Process::start(program, &["node", &dir, "127.0.0.1:0"])?;
    let mut run = Run { program, count, dir, address: node.line()?, node };
    println!("  created: {:.0}/s", count as f64 / run.ask("create")?);
    sleep(IDLE);
    println!("  idle: {} MiB", run.memory()?);
    println!(
        "  after a kill: start {:.3?}, listing {:.3} s, {} MiB",
        run.restart()?,
        run.ask("list")?,
        run.memory()?
    );
    let began = Instant::now();
    run.finish("first", run.project("first")?)?;
    println!("  first projection: {:.2?}", began.elapsed());
    if !is_release {
        run.project_through_kills()?;
        println!("  three more projections have every record after {KILLS} kills");
    }
    run.restart()?;
    println!("  one record with its commit: {:.2} ms", run.ask("one")? * 1e3);
    if !is_release {
        println!("  expired: {:.0}/s", count as f64 / run.ask("expire")?);
    }
    Ok(())
}

/// Does the file operations of a new channel with one record.
fn create_bare(root: &Path, number: usize) -> std::io::Result<()> {
    let (dir, sync) = (root.join(number.to_string()), |path: &Path| File::open(path)?.sync_all());
    let write =
        |mut file: File, bytes: &[u8]| file.write_all(bytes).and_then(|()| file.sync_data()).map(|()| file);
    fs::create_dir(&dir)?;
    write(File::create(dir.join("meta.tmp"))?, RECORD)?;
    fs::rename(dir.join("meta.tmp"), dir.join("meta"))?;
    sync(&dir).and_then(|()| sync(root))?;
    let segment = write(File::create(dir.join("segment"))?, &[7; 4096])?;
    sync(&dir)?;
    write(segment, RECORD).map(drop)
}

/// Returns the rate at which threads do `work` for each number.
fn bare_rate(work: impl Fn(usize) -> std::io::Result<()> + Sync) -> Outcome<f64> {
    let began = Instant::now();
    let share = |first| (first..RELEASE_COUNT).step_by(AT_A_TIME).try_for_each(&work);
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..AT_A_TIME).map(|first| scope.spawn(move || share(first))).collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })?;
    Ok(RELEASE_COUNT as f64 / began.elapsed().as_secs_f64())
}

fn compare(own: &str, release: &str, counts: &[&str]) -> Outcome<()> {
    // Directories are removed as late as possible, since a file system is slow to reuse inodes.
    let root = tempfile::tempdir()?;
    let root = root.path();
    println!("bare file operations: {:.0}/s", bare_rate(|number| create_bare(root, number))?);
    measure(release, RELEASE_COUNT, root, true)?;
    counts.iter().try_for_each(|count| measure(own, count.parse()?, root, false))?;
    println!(
        "bare removals: {:.0}/s",
        bare_rate(|number| fs::remove_dir_all(root.join(number.to_string())))?
    );
    Ok(())
}

#[tokio::main]
async fn main() -> Outcome<()> {
    let arguments: Vec<String> = std::env::args().collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [_, "node", dir, listen] => roles::node(dir, listen).await,
        [_, "projection", address, cursor, file] => roles::projection(address, cursor, file).await,
        [own, release] => compare(own, release, &["1000", "10000", "100000"]),
        [own, release, ref counts @ ..] => compare(own, release, counts),
        _ => Err("usage: benches/beside COMMIT channels [COUNT]...".into()),
    }
}
