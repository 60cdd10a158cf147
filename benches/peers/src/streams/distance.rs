//! A proxy on loopback that gives connections a round trip of 50 ms. It loses nothing, and hides the delay from TCP itself.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep_until};

const ONE_WAY: Duration = Duration::from_millis(25);
/// The bytes on their way in one direction, which limits the rate to 1.3 GB/s.
const IN_FLIGHT: usize = 32 << 20;
const READ: usize = 256 << 10;

/// It runs until it is dropped.
pub struct Proxy {
    pub address: SocketAddr,
    _runtime: Runtime,
}

impl Proxy {
    pub fn to(target: SocketAddr) -> Result<Proxy> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let address = listener.local_addr()?;
        runtime.spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(connect(near, target));
            }
        });
        Ok(Proxy { address, _runtime: runtime })
    }
}

async fn connect(near: TcpStream, target: SocketAddr) -> io::Result<()> {
    let far = TcpStream::connect(target).await?;
    near.set_nodelay(true).and(far.set_nodelay(true))?;
    let (near, far) = (near.into_split(), far.into_split());
    let (there, back) = tokio::join!(delay(near.0, far.1), delay(far.0, near.1));
    there.and(back)
}

async fn delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> io::Result<()> {
    let room = &Semaphore::new(IN_FLIGHT);
    let (queue, mut queued) = mpsc::unbounded_channel();
    let reading = async move {
        let mut buffer = BytesMut::with_capacity(READ);
        while let Ok(len @ 1..) = from.read_buf(&mut buffer).await {
            let permit = room.acquire_many(len as u32).await;
            let _ = queue.send((Instant::now() + ONE_WAY, buffer.split(), permit));
            if buffer.capacity() < READ / 4 {
                buffer = BytesMut::with_capacity(READ);
            }
        }
        Ok(())
    };
    let writing = async move {
        while let Some((due, bytes, _permit)) = queued.recv().await {
            sleep_until(due).await;
            to.write_all(&bytes).await?;
        }
        io::Result::Ok(())
    };
    tokio::try_join!(reading, writing).map(drop)
}
