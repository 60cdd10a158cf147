//! A MinIO server on loopback, for tests and benchmarks of buckets.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;

const BUCKET: &str = "test";
const ACCESS_KEY: &str = "testkey";
const SECRET_KEY: &str = "testsecret";

/// Ends the server when stdin closes, so that it does not outlive a test that is killed.
const SCRIPT: &str = r#"minio server --address "$1" --certs-dir certs data & read _; kill -9 $!; wait"#;

/// A server with one empty bucket. Dropping it stops the server and deletes its data.
#[derive(Debug)]
pub struct Minio {
    shell: Child,
    address: SocketAddr,
    dir: TempDir,
}

impl Minio {
    /// Starts a server. Returns `None` if `minio` is not on the PATH.
    ///
    /// # Panics
    /// Panics if it does not start, or if it is missing and `NETCHAN_TOOLS` is set.
    pub fn start() -> Option<Minio> {
        crate::skip::tool("minio")?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        // Another test may take the port first.
        let started = (0..5).map(|_| Minio::spawn(&path)).find(Minio::becomes_ready);
        Some(started.expect("minio did not start"))
    }

    fn spawn(path: &std::ffi::OsStr) -> Minio {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("data").join(BUCKET)).unwrap();
        let log = File::create(dir.path().join("log")).unwrap();
        let address = crate::ports::free_address();
        let shell = Command::new("sh")
            .args(["-c", SCRIPT, "sh", &address.to_string()])
            .current_dir(dir.path())
            .env_clear()
            .envs([("PATH", path), ("HOME", dir.path().as_os_str())])
            .envs([("MINIO_ROOT_USER", ACCESS_KEY), ("MINIO_ROOT_PASSWORD", SECRET_KEY)])
            .envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|name| (name, "off")))
            .env("MINIO_CI_CD", "on") // or it fills gigabytes of buffers at its start
            .stdin(Stdio::piped())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        Minio { shell, address, dir }
    }

    fn becomes_ready(&self) -> bool {
        let began = Instant::now();
        loop {
            let log = fs::read_to_string(self.dir.path().join("log")).unwrap();
            if log.contains("API: http") && self.is_healthy().unwrap_or(false) {
                return true;
            }
            if log.contains("FATAL") || began.elapsed() > Duration::from_secs(60) {
                eprintln!("{log}");
                return false;
            }
            thread::sleep(Duration::from_millis(20));
        }
    }

    fn is_healthy(&self) -> std::io::Result<bool> {
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(Duration::from_secs(10)))?;
        stream.write_all(b"GET /minio/health/cluster HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
        let mut status = [0; 12];
        stream.read_exact(&mut status)?;
        Ok(status.ends_with(b" 200"))
    }

    /// Returns the address at which the server listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the URL of a prefix in the bucket.
    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}")
    }

    /// Returns the keys, region and endpoint for a client.
    pub fn env(&self) -> Vec<(&'static str, String)> {
        s3_env(self.address)
    }

    /// Returns the same for a client that connects to a proxy in front of the server.
    pub fn env_through(&self, proxy: SocketAddr) -> Vec<(&'static str, String)> {
        s3_env(proxy)
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        // Closes stdin first.
        let _ = self.shell.wait();
    }
}

/// Returns the variables of an S3 client for a test server at `address`. The empty ones override those of the developer's shell.
pub fn s3_env(address: SocketAddr) -> Vec<(&'static str, String)> {
    vec![
        ("AWS_ACCESS_KEY_ID", ACCESS_KEY.into()),
        ("AWS_SECRET_ACCESS_KEY", SECRET_KEY.into()),
        ("AWS_REGION", "us-east-1".into()),
        ("AWS_ENDPOINT_URL", format!("http://{address}")),
        ("AWS_ENDPOINT_URL_S3", String::new()),
        ("AWS_SESSION_TOKEN", String::new()),
    ]
}
