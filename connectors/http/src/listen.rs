//! Opens a port, and accepts its connections.

use std::net::SocketAddr;
use std::time::Duration;

use netchan::{Error, ErrorKind};
use tokio::net::{TcpListener, TcpStream, lookup_host};

/// How long to wait after a failed accept, for instance when no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Returns true if other machines can connect to the address.
pub(crate) fn is_public(address: &SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}

/// Listens on `ADDRESS:PORT` to serve `what`. With a `danger`, an address beyond loopback is refused.
pub(crate) async fn bind(
    what: &str,
    address: &str,
    danger: Option<&str>,
) -> Result<(TcpListener, SocketAddr), Error> {
    let failed = |error| Error::new(ErrorKind::Io, format!("cannot serve {what} on {address}: {error}"));
    let addresses: Vec<SocketAddr> = lookup_host(address).await.map_err(failed)?.collect();
    if let Some((public, danger)) = addresses.iter().copied().find(is_public).zip(danger) {
        return Err(exposed(what, public, danger));
    }
    let listener = TcpListener::bind(&addresses[..]).await.map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    Ok((listener, address))
}

pub(crate) fn exposed(what: &str, address: SocketAddr, danger: &str) -> Error {
    Error::new(
        ErrorKind::Denied,
        format!("cannot serve {what} on {address}: other machines can connect to it, and {danger}"),
    )
}

/// The next connection, and its peer's address. Cancel safe.
pub(crate) async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => tracing::warn!(%error, "accepting an HTTP connection failed"),
        }
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}
