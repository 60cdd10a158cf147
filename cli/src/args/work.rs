//! The command lines of `netchan work` and `call`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use netchan::CursorName;

use super::options::{CONNECTION, Cluster, Cutting, Home, INPUT};
use super::recv::cursor;
use super::units::{duration, duration_or_zero, lease};

const WORK_HELP: &str = "\
Command:
  It gets the job, which is a record of the channel, on its stdin. Its environment has the variables of `recv --exec` (docs/receiving.md) but \
NETCHAN_EPOCH and NETCHAN_POSITION, and also NETCHAN_GROUP and NETCHAN_ATTEMPT, which is 1 the first time.
  Exit code 0 means that the job is done. What the command has printed is the result: it goes to the program that waits for it \
(netchan call), or else to the channel NAME.results. Without output there is no result. The newline at the end of a text is not part of it.
  With any other exit code the attempt has failed. The job is handed out again after --retry-delay, and all that the command has started is killed. \
After the last attempt it is moved to the channel NAME.dead, with the exit code and the last line of stderr in the header reason.
  For pipes and several commands, use a shell: -- sh -c 'sort | uniq -c'

Lost workers:
  If the command, its worker or the machine is killed, the job is handed out again. A worker that dies or loses a job takes the command with it. A command must be able to run twice for the same job. \
NAME.results can then have two results for it, with the same header job, which is the job's offset.

Stop:
  After Ctrl-C or SIGTERM the worker takes no more jobs, finishes those that it has, and ends with 0. A second one kills the commands.

Examples:
  netchan work jobs -- wc -c
  netchan work jobs --no-follow -- wc -c    # the jobs that are there now
  netchan work jobs --all --no-follow -- wc -c    # those of all nodes
  netchan work jobs -j 4 -- sh -c 'tr a-z A-Z | rev'
  netchan work build7:4747/jobs --group billing --wait 30s -- wc -c
  netchan work jobs --retries 1 --timeout 30s --lease 1m -- wc -c
  netchan work jobs --retry-delay 10s --max-retry-delay 5m --no-retry-exit 65 -- wc -c
  netchan work jobs --by-key -- sh -c 'echo $NETCHAN_KEY $NETCHAN_ATTEMPT'
  netchan work jobs --in-turn --name first -- wc -c";

/// Run a command for each record of a channel, shared with other workers
///
/// Each record is a job that one worker of a group gets. Start `netchan work` as often as you like, on any machine: the workers of a
/// group share the jobs, and none is lost if one of them is killed.
///
/// It ends when the channel is sealed and all jobs are done. With --no-follow the channel need not be sealed. With --all or a
/// pattern it waits for further channels, unless --no-follow is given.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = WORK_HELP)]
pub(crate) struct Work {
    /// Channel with the jobs: NAME, HOST:PORT/NAME or @PLACE/NAME
    ///
    /// NAME includes all its partitions, and NAME@0 is one of them. A pattern such as 'jobs/*' selects several channels.
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    /// Command to run for each job, with its arguments
    #[arg(value_name = "COMMAND", required = true, last = true)]
    pub(crate) command: Vec<OsString>,
    /// Jobs to work on at the same time
    #[arg(short = 'j', long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=4096))]
    pub(crate) jobs: u16,
    /// Take the jobs of every node of the cluster that has the channel, or one that matches
    ///
    /// Nodes may come and go meanwhile. Their logs take turns within the limit of -j. See docs/workers.md.
    #[arg(long)]
    pub(crate) all: bool,
    /// End when the group has finished the jobs that the channel has now
    ///
    /// This includes their retries, and jobs that other workers have. Jobs that arrive meanwhile may be run too.
    #[arg(long)]
    pub(crate) no_follow: bool,
    /// Group of workers that share the jobs; each group gets all of them, from the channel's first
    ///
    /// It is stored as a cursor: do not use the name of a `recv --cursor`. See docs/workers.md.
    #[arg(long, value_name = "GROUP", default_value = "workers", value_parser = cursor)]
    pub(crate) group: CursorName,
    /// How often a job is tried again after it has failed
    ///
    /// With N retries there are N + 1 attempts. After the last one the job is moved to the channel NAME.dead. An attempt whose worker was
    /// lost counts too.
    #[arg(long, value_name = "N", default_value_t = 4)]
    pub(crate) retries: u32,
    /// Delay before the first retry
    ///
    /// It doubles with each retry, and varies by up to a quarter.
    #[arg(long, value_name = "TIME", default_value = "500ms", value_parser = duration_or_zero)]
    pub(crate) retry_delay: Duration,
    /// Longest delay before a retry [default: 60 times --retry-delay]
    #[arg(long, value_name = "TIME", value_parser = duration_or_zero, hide_short_help = true)]
    pub(crate) max_retry_delay: Option<Duration>,
    /// Exit codes that mean "do not retry": 65, or 2,65
    ///
    /// The job is moved to the channel NAME.dead at once.
    #[arg(long, value_name = "CODES", value_delimiter = ',', value_parser = clap::value_parser!(u8).range(1..))]
    pub(crate) no_retry_exit: Vec<u8>,
    /// Stop a command that takes longer: the attempt has failed
    ///
    /// The command and the programs that it has started get SIGTERM, and 5 s later SIGKILL.
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) timeout: Option<Duration>,
    /// Give all jobs with the same key to the same worker, one at a time and in order
    ///
    /// All workers of a group need this option, or none.
    #[arg(long, conflicts_with = "in_turn")]
    pub(crate) by_key: bool,
    /// Give jobs to the workers in strict turn, in the order of their names
    ///
    /// All workers of a group need this option, or none.
    #[arg(long)]
    pub(crate) in_turn: bool,
    /// Name of this worker, by which --by-key and --in-turn choose its jobs [default: a random one]
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    pub(crate) name: Option<String>,
    /// Time after which the jobs of a worker that does not respond are handed out again
    ///
    /// This is no limit for the command: the worker renews it. The command is killed if the node does not answer for TIME, with
    /// --by-key for at most 5 s.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = lease, hide_short_help = true)]
    pub(crate) lease: Duration,
    /// Time to wait for a node or channel that is missing: 30s, 5m [default: forever]
    ///
    /// With --no-follow the default is not to wait at the start, and 30s after the connection was lost.
    #[arg(long, value_name = "TIME", value_parser = duration_or_zero, help_heading = CONNECTION)]
    pub(crate) wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}

const CALL_HELP: &str = "\
Exit codes:
  5 if a job has failed, or its result did not come in time. The message names its line, and nothing is printed for it.

Examples:
  seq 3 | netchan call sizes                # `netchan work sizes -- wc -c` runs in another terminal
  netchan call build7:4747/sizes app.log -j 64 --timeout 1m
  netchan call sizes --whole < orders.csv
  seq 3 | netchan call sizes --in-memory --group workers --wait 30s";

/// Send jobs to the workers of a channel, and print their results
///
/// Each line of the FILEs, or of stdin as it arrives, is a job for a worker (netchan work). The results are printed in the order of the
/// lines, each with the delimiter of the jobs.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = CALL_HELP)]
pub(crate) struct Call {
    /// Channel of the workers: NAME, HOST:PORT/NAME or @PLACE/NAME
    ///
    /// NAME alone is looked for on this machine, then in its cluster. It is created on this machine if it is nowhere. Workers on
    /// other machines can reach a channel of this one only while `netchan serve --listen ADDR` runs here.
    #[arg(value_name = "CHANNEL")]
    pub(crate) target: String,
    /// Files with jobs; - or nothing for stdin
    #[arg(value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Results to wait for at the same time
    #[arg(short = 'j', long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) jobs: u16,
    /// Give up a job whose result does not come within TIME [default: never]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) timeout: Option<Duration>,
    /// Group of workers that get the jobs
    #[arg(long, value_name = "GROUP", default_value = "workers", value_parser = cursor)]
    pub(crate) group: CursorName,
    /// Do not store the jobs in the channel
    ///
    /// This is faster, but a job is lost when the node stops, and other groups and receivers do not see it.
    #[arg(long)]
    pub(crate) in_memory: bool,
    #[command(flatten)]
    pub(crate) cutting: Cutting,
    /// Send each FILE, or all of stdin, as one job
    #[arg(long, help_heading = INPUT, conflicts_with_all = ["null", "delimiter"])]
    pub(crate) whole: bool,
    /// Give up when the node cannot be reached for this long [default: never]
    #[arg(long, value_name = "TIME", value_parser = duration_or_zero, help_heading = CONNECTION)]
    pub(crate) wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    #[command(flatten)]
    pub(crate) home: Home,
}
