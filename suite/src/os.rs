//! Two connected sockets, and their type in each runtime.

#[cfg(windows)]
pub use std::net::TcpStream as LocalStream;
#[cfg(unix)]
pub use std::os::unix::net::UnixStream as LocalStream;

#[cfg(windows)]
pub(crate) use {smol::net::TcpStream as SmolStream, tokio::net::TcpStream as TokioStream};
#[cfg(unix)]
pub(crate) use {smol::net::unix::UnixStream as SmolStream, tokio::net::UnixStream as TokioStream};

/// Returns two connected sockets.
#[must_use]
pub fn socket_pair() -> (LocalStream, LocalStream) {
    #[cfg(unix)]
    let pair = LocalStream::pair();
    #[cfg(windows)]
    let pair = netchan_node::driver::socket_pair();
    pair.unwrap()
}
