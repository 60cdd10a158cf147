//! Three NATS servers on loopback with one replicated stream, and a publisher that speaks their text protocol.

use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::Result;

/// Unacknowledged records, as in `benches/peers`.
const WINDOW: usize = 4096;
const STREAM: &[u8] = br#"{"name":"bench","subjects":["bench"],"storage":"file","num_replicas":3}"#;
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct JetStream {
    leader: Connection,
    _servers: Vec<Server>,
}

impl JetStream {
    pub(crate) fn start() -> Result<JetStream> {
        let listeners = (0..6).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Vec<_>>();
        let addresses =
            listeners.into_iter().map(|listener| Ok(listener?.local_addr()?)).collect::<Result<Vec<_>>>()?;
        let routes: Vec<_> = addresses[3..].iter().map(|address| format!("nats://{address}")).collect();
        let servers = (0..3)
            .map(|number| Server::start(addresses[number], &routes[number], &routes))
            .collect::<Result<_>>()?;
        let began = Instant::now();
        loop {
            match create_stream(&addresses[..3]) {
                Ok(leader) => {
                    return Ok(JetStream { leader: Connection::open(leader, TIMEOUT)?, _servers: servers });
                }
                Err(error) if began.elapsed() > TIMEOUT => return Err(error),
                Err(_) => std::thread::sleep(Duration::from_millis(200)),
            }
        }
    }

    /// Publishes `record` so many times, and waits for all acknowledgements.
    pub(crate) fn publish(&mut self, record: &[u8], count: usize) -> Result<()> {
        let mut sent = 0;
        for acknowledged in 0..count {
            while sent < count.min(acknowledged + WINDOW) {
                self.leader.request("bench", record)?;
                sent += 1;
            }
            self.leader.reply()?;
        }
        Ok(())
    }
}

/// Returns the address of the stream's leader.
fn create_stream(servers: &[SocketAddr]) -> Result<SocketAddr> {
    let mut connection = Connection::open(servers[0], Duration::from_secs(2))?;
    connection.request("$JS.API.STREAM.CREATE.bench", STREAM)?;
    let reply = connection.reply()?;
    let leader = servers.iter().find(|server| reply.contains(&format!(r#""leader":"{}""#, server.port())));
    Ok(*leader.ok_or(reply)?)
}

struct Server {
    process: Child,
    _dir: TempDir,
}

impl Server {
    fn start(address: SocketAddr, route: &str, routes: &[String]) -> Result<Server> {
        let (dir, port) = (tempfile::tempdir()?, address.port().to_string());
        let process = Command::new("nats-server")
            .args([
                "--addr",
                "127.0.0.1",
                "--port",
                &port,
                "--name",
                &port,
                "--jetstream",
                "--store_dir",
                ".",
            ])
            .args(["--cluster_name", "bench", "--cluster", route, "--routes", &routes.join(",")])
            .current_dir(&dir)
            .stderr(Stdio::null())
            .spawn()
            .map_err(|error| format!("cannot start nats-server: {error}"))?;
        Ok(Server { process, _dir: dir })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

struct Connection {
    input: BufReader<TcpStream>,
    output: BufWriter<TcpStream>,
    inbox: u16,
}

impl Connection {
    fn open(address: SocketAddr, timeout: Duration) -> Result<Connection> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        let inbox = stream.local_addr()?.port();
        let mut output = BufWriter::with_capacity(64 << 10, stream.try_clone()?);
        write!(output, "CONNECT {{\"verbose\":false}}\r\nSUB {inbox} 1\r\n")?;
        Ok(Connection { input: BufReader::new(stream), output, inbox })
    }

    fn request(&mut self, subject: &str, payload: &[u8]) -> std::io::Result<()> {
        write!(self.output, "PUB {subject} {} {}\r\n", self.inbox, payload.len())?;
        self.output.write_all(payload)?;
        self.output.write_all(b"\r\n")
    }

    fn reply(&mut self) -> Result<String> {
        loop {
            if self.input.buffer().is_empty() {
                self.output.flush()?;
            }
            let mut line = String::new();
            self.input.read_line(&mut line)?;
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["INFO", ..] => {}
                ["PING"] => self.output.write_all(b"PONG\r\n")?,
                ["MSG", .., length] => {
                    let mut reply = String::new();
                    self.input.by_ref().take(length.parse::<u64>()? + 2).read_to_string(&mut reply)?;
                    return if reply.contains(r#""error""#) { Err(reply.into()) } else { Ok(reply) };
                }
                _ => return Err(format!("nats-server sent {line:?}").into()),
            }
        }
    }
}
