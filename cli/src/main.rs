//! The program `netchan`: durable channels at a shell.
//!
//! | module | job |
//! |---|---|
//! | `args` | the command line: flags, their values, help |
//! | `open_nodes` | the nodes of this run, which are closed at its end |
//! | `exit`, `stop`, `allocator`, `limits` | exit codes; Ctrl-C and SIGTERM; memory; limits of files |
//! | `secret_args` | tokens on the command line, hidden from other users |
//! | `terminal` | status lines, logs, progress bars, tables, and what is safe to show |
//! | `advice` | what to tell a user whose command may not do what was meant; pure |
//! | `input` | stdin or a file as records |
//! | `output` | records to stdout, files, commands or a table, and the position of the next run |
//! | `connect` | time limits, `--via` commands, channels with partitions |
//! | `settings` | the configuration file, `NETCHAN_` variables, and nodes built from them |
//! | `http` | the ports of `--metrics` and `--http` |
//! | `commands` | a module for each command |
//!
//! Modules import only from rows above their own.
#![deny(unsafe_code)]

use std::os::unix::process::CommandExt;
use std::process::ExitCode;

use anyhow::Result;

use crate::advice::{command_line, errors};
use crate::args::{Command, Limits};
use crate::commands::send::StartAgain;
use crate::exit::Exit;
use crate::input::kinds;
use crate::settings::{Settled, address};
use crate::terminal::log::{self, Filter};
use crate::terminal::status::{self, Status};

mod advice;
mod allocator;
mod args;
mod commands;
mod connect;
mod exit;
mod hex;
mod http;
mod init;
mod input;
mod limits;
mod open_nodes;
mod output;
mod secret_args;
mod settings;
mod stop;
mod terminal;

/// Threads that may block at a time: in disk reads for peers and for this process, and in a read of stdin.
const MAX_BLOCKING_THREADS: usize = 16;

fn main() -> ExitCode {
    allocator::configure();
    let words: Vec<_> = std::env::args_os().collect();
    if commands::work::guard::run_if_started(&words) {
        return ExitCode::SUCCESS;
    }
    let is_token_visible = secret_args::have_token(&words) && secret_args::hide_tokens().is_err();
    let settled = match settings::settle(&words, |name| std::env::var_os(name)) {
        Ok(settled) => settled,
        // Prints help that was asked for, or what is wrong with the command line.
        Err(error) => command_line::with_kcat_tip(error, &words).exit(),
    };
    let cli = &settled.cli;
    if init::is_process_one() && runs_commands(&cli.command) {
        return init::run(&words).unwrap_or_else(|error| {
            status::fail(format_args!("{error:#}"));
            Exit::Error.into()
        });
    }
    status::color(cli.color);
    settings::node::install(&cli.command);
    settings::defaults::install(&cli.command, &settled.config);
    settled.place.iter().for_each(|(address, name)| status::name_place(address, name));
    if let Some(trouble) = settled.trouble.as_ref().filter(|_| !cli.command.is_about_the_program()) {
        status::fail(format_args!("{trouble:#}"));
        return Exit::Usage.into();
    }
    let exit = Filter::new(cli.verbose, cli.quiet, cli.log.as_deref()).and_then(|filter| {
        log::init(filter);
        let status = Status::new(cli.verbose > 0, cli.quiet);
        if is_token_visible {
            status.warn("other users can see the token in the list of processes: use --token-file");
        }
        if let Some(warning) = cli.command.limits().and_then(Limits::missing_unit) {
            status.warn(warning);
        }
        settled.warnings.iter().for_each(|warning| status.warn(warning));
        status.show(command_line::token_as_file(&words, kinds::of_path));
        if let Command::Send(send) = &cli.command {
            status.show(command_line::misplaced_value(&words, &send.files, kinds::of_path)?);
            status.show(command_line::needless_token(&words, send, kinds::of_path));
        }
        run(cli.command.clone(), &settled, status)
    });
    status::finish();
    let exit = exit.map_err(|error| match error.is::<StartAgain>() {
        true => anyhow::Error::new(init::own_command(&words).map_or_else(|error| error, |mut it| it.exec()))
            .context(StartAgain),
        false => error,
    });
    let exit = exit.unwrap_or_else(|error| {
        let target = cli.command.clone().target().cloned().filter(|_| !cli.command.has_via());
        let place = target
            .as_deref()
            .filter(|_| settled.place.is_none())
            .and_then(|target| settled.config.with_place(target));
        status::fail(errors::with_hint(&error, target.as_deref(), place.as_deref()));
        Exit::Error
    });
    exit.into()
}

/// Returns true if it runs commands of the user again and again, which may leave processes behind.
fn runs_commands(command: &Command) -> bool {
    matches!(command, Command::Work(_)) || matches!(command, Command::Recv(recv) if recv.exec.is_some())
}

fn run(command: Command, settled: &Settled, status: Status) -> Result<Exit> {
    // The command itself runs on this thread, where it may block; connections to peers run on the two workers. Few threads wait
    // for the disk, since each keeps memory of what it has read.
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime =
        runtime.worker_threads(2).max_blocking_threads(MAX_BLOCKING_THREADS).enable_all().build()?;
    let is_lasting = command.is_lasting();
    let command = async {
        address::check(&command, &settled.config).await?;
        limits::survive_large_files();
        match command {
            Command::Send(args) => commands::send::run(*args, status).await,
            Command::Recv(args) => commands::recv::run(*args, status).await,
            Command::Get(args) => commands::get::run(args, status).await,
            Command::Copy(args) => commands::copy::run(args, status).await,
            Command::Bridge(args) => Box::pin(commands::bridge::run(args, status)).await,
            Command::Load(args) => commands::load::run(args, status).await,
            Command::Work(args) => commands::work::run(args, status).await,
            Command::Call(args) => commands::call::run(args, status).await,
            Command::Serve(args) => commands::serve::run(*args, status).await,
            Command::Ls(args) => commands::channels::ls(args, status).await,
            Command::Info(args) => commands::channels::info(args, status).await,
            Command::Members(args) => commands::members::members(args, status).await,
            Command::Find(args) => commands::members::find(args, status).await,
            Command::Retire(args) => commands::retire::run(args, status).await,
            Command::Seal(args) => commands::channels::seal(args, status).await,
            Command::Rm(args) => commands::channels::rm(args, status).await,
            Command::Cursor(args) => commands::cursor::run(args, status).await,
            Command::Create(args) => commands::channel_settings::create(args, status).await,
            Command::Set(args) => commands::channel_settings::set(args, status).await,
            Command::Truncate(args) => commands::channel_settings::truncate(args, status).await,
            Command::Token(args) => commands::token::run(&args, status),
            Command::Verify(args) => commands::verify::run(args, status).await,
            Command::Repair(args) => commands::repair::run(&args, status),
            Command::Restore(args) => commands::restore::run(&args, status),
            Command::Top(args) => commands::top::run(args).await,
            Command::Demo(args) => commands::demo::run(args).await,
            #[cfg(feature = "bench")]
            Command::Bench(args) => commands::bench::run(args, status).await,
            Command::Doctor(args) => commands::doctor::run(args, settled).await,
            Command::Config(args) => settings::show(&args, settled),
            Command::Examples(args) => commands::manual::examples(&args),
            Command::Completions(args) => commands::manual::completions(&args),
            Command::Man(args) => commands::manual::man(&args),
        }
    };
    let exit = runtime.block_on(async {
        let mut command = std::pin::pin!(command);
        let error = tokio::select! {
            biased;
            exit = &mut command => return exit,
            error = open_nodes::lost_directory(), if is_lasting => error,
        };
        // It ends as it does for a user, and so do the programs that it runs.
        rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::TERM)?;
        let _ = command.await;
        Err(error.into())
    });
    let closed = runtime.block_on(open_nodes::close());
    // A thread may still block in a read of stdin.
    runtime.shutdown_background();
    match (exit, closed) {
        // Any other end has a reason of its own, which this error would hide.
        (Ok(Exit::Done), Err(error)) => Err(error.into()),
        (exit, _) => exit,
    }
}
