//! The servers. Each gets a temporary directory and free ports on loopback, and otherwise keeps its default
//! settings.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tempfile::TempDir;

use crate::process::Process;

const HOST: &str = "127.0.0.1";
const START_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy)]
pub enum Program {
    Beanstalkd,
    Nats,
    /// With a sync before each acknowledgement.
    NatsSyncing,
    Netchan,
    RabbitMq,
    RabbitMqTls,
    Redis,
    /// With a sync before each acknowledgement.
    RedisSyncing,
}

/// A running server. Dropping it kills it and removes its data.
pub struct Server {
    pub address: SocketAddr,
    pub process: Process,
    _epmd: Option<Process>,
    _dir: TempDir,
}

impl Program {
    pub fn name(self) -> &'static str {
        match self {
            Program::Beanstalkd => "beanstalkd",
            Program::Nats | Program::NatsSyncing => "nats-server",
            Program::Netchan => "netchan",
            Program::RabbitMq | Program::RabbitMqTls => "rabbitmq-server",
            Program::Redis | Program::RedisSyncing => "redis-server",
        }
    }

    /// A command without the user's settings for netchan, which may name a real cluster or bucket.
    pub fn command(self) -> Command {
        let mut command = Command::new(self.name());
        let others =
            std::env::vars_os().filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"NETCHAN_"));
        command.env_clear().envs(others).env("NETCHAN_CONFIG", "none");
        command
    }

    /// True if a start takes longer than a measurement.
    pub fn starts_slowly(self) -> bool {
        matches!(self, Program::RabbitMq | Program::RabbitMqTls)
    }

    /// Starts the server, and waits until it accepts connections.
    pub fn start(self) -> Result<Server> {
        let (dir, address) = (tempfile::tempdir()?, free_address()?);
        let port = address.port().to_string();
        let mut command = self.command();
        let mut epmd = None;
        match self {
            Program::Beanstalkd => command.args(["-l", HOST, "-p", &port]),
            Program::Nats => {
                command.args(["--addr", HOST, "--port", &port, "--jetstream", "--store_dir", "."])
            }
            Program::NatsSyncing => {
                fs::write(
                    dir.path().join("nats.conf"),
                    "jetstream { store_dir: \".\", sync_interval: always }\n",
                )?;
                command.args(["--addr", HOST, "--port", &port, "--config", "nats.conf"])
            }
            Program::Netchan => {
                command.args(["serve", "--listen", &address.to_string(), "--data-dir", "data"])
            }
            Program::Redis => command.args(["--bind", HOST, "--port", &port]),
            Program::RedisSyncing => command.args([
                "--bind",
                HOST,
                "--port",
                &port,
                "--appendonly",
                "yes",
                "--appendfsync",
                "always",
            ]),
            Program::RabbitMq | Program::RabbitMqTls => {
                epmd = Some(confine_erlang(&mut command)?);
                configure_rabbitmq(&mut command, dir.path(), address, matches!(self, Program::RabbitMqTls))?
            }
        };
        let log_path = dir.path().join("output");
        let log = File::create(&log_path)?;
        command.current_dir(&dir).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let mut process = Process::spawn(&mut command)?;
        let began = Instant::now();
        while TcpStream::connect(address).is_err() {
            if process.0.try_wait()?.is_some() || began.elapsed() > START_TIMEOUT {
                bail!("{} did not start:\n{}", self.name(), fs::read_to_string(log_path)?);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(Server { address, process, _epmd: epmd, _dir: dir })
    }
}

/// The file in which clients find the certificate of a server with TLS.
pub fn certificate(server: SocketAddr) -> PathBuf {
    std::env::temp_dir().join(format!("netchan-peers-{}.pem", server.port()))
}

/// An address on loopback that is not in use.
pub fn free_address() -> Result<SocketAddr> {
    Ok(TcpListener::bind((HOST, 0))?.local_addr()?)
}

/// Starts a port mapper for `command`. Erlang would otherwise leave one running, and listen on all interfaces.
fn confine_erlang(command: &mut Command) -> Result<Process> {
    let port = free_address()?.port().to_string();
    let mapper = [("ERL_EPMD_ADDRESS", HOST), ("ERL_EPMD_PORT", &port)];
    command.envs(mapper).env("ERL_FLAGS", "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}");
    Process::spawn(Command::new("epmd").envs(mapper))
}

fn configure_rabbitmq<'a>(
    command: &'a mut Command,
    dir: &Path,
    address: SocketAddr,
    has_tls: bool,
) -> Result<&'a mut Command> {
    let listener = if has_tls {
        let (own, certificate, key) = (
            rcgen::generate_simple_self_signed([HOST.to_owned()])?,
            certificate(address),
            dir.join("key.pem"),
        );
        fs::write(&certificate, own.cert.pem())?;
        fs::write(&key, own.signing_key.serialize_pem())?;
        let (certificate, key) = (certificate.display(), key.display());
        format!(
            "stream.listeners.tcp = none\nstream.listeners.ssl.1 = {address}\nssl_options.verify = verify_none\n\
             ssl_options.certfile = {certificate}\nssl_options.keyfile = {key}"
        )
    } else {
        format!("stream.listeners.tcp.1 = {address}")
    };
    let config = format!("listeners.tcp = none\n{listener}\n");
    for (variable, file, content) in [
        ("RABBITMQ_CONFIG_FILE", "rabbitmq.conf", config.as_str()),
        ("RABBITMQ_ADVANCED_CONFIG_FILE", "advanced.config", "[].\n"),
        ("RABBITMQ_CONF_ENV_FILE", "rabbitmq-env.conf", ""),
        ("RABBITMQ_ENABLED_PLUGINS_FILE", "plugins", "[rabbitmq_stream].\n"),
    ] {
        fs::write(dir.join(file), content)?;
        command.env(variable, dir.join(file));
    }
    Ok(command
        .envs(["HOME", "RABBITMQ_MNESIA_BASE", "RABBITMQ_LOG_BASE"].map(|variable| (variable, dir)))
        .env("RABBITMQ_NODENAME", "peers@localhost")
        .env("RABBITMQ_DIST_PORT", free_address()?.port().to_string())
        // With this the start script replaces itself with the server, so the child is the process to measure.
        .env("RABBITMQ_ALLOW_INPUT", "1")
        .arg("-noinput"))
}
