//! A connection for protocols that consist of lines and payloads of known length.

use std::net::SocketAddr;

use anyhow::{Result, bail};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

pub struct Lines {
    stream: BufReader<TcpStream>,
    line: String,
}

impl Lines {
    pub async fn connect(address: SocketAddr) -> Result<Lines> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Lines { stream: BufReader::with_capacity(256 << 10, stream), line: String::new() })
    }

    pub async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.stream.get_mut().write_all(bytes).await?)
    }

    /// The next line, without its end.
    pub async fn line(&mut self) -> Result<&str> {
        self.line.clear();
        if self.stream.read_line(&mut self.line).await? == 0 {
            bail!("the server has closed the connection");
        }
        Ok(self.line.trim_end())
    }

    /// A payload and the end of its line.
    pub async fn payload(&mut self, len: usize) -> Result<Vec<u8>> {
        let mut payload = vec![0; len + 2];
        self.stream.read_exact(&mut payload).await?;
        payload.truncate(len);
        Ok(payload)
    }
}
