//! The system calls that differ between platforms.

#[cfg(unix)]
pub(crate) mod unix;
pub(crate) mod users;
#[cfg(windows)]
pub(crate) mod windows;

use std::path::Path;

#[cfg(unix)]
pub(crate) use self::unix::{CAN_SHARE, concerns_one_datagram, make_private};
#[cfg(windows)]
pub(crate) use self::windows::{CAN_SHARE, concerns_one_datagram, make_private};

/// The extension of the file that says where the socket is, if it is not in the data directory.
pub(crate) const ELSEWHERE: &str = "at";

/// The longest socket path, in bytes, that all systems accept (macOS: 103, Linux: 107).
pub const MAX_SOCKET_PATH: usize = 100;

/// Returns true if `path` is short enough to bind and connect to.
#[must_use]
pub fn fits_a_socket(path: &Path) -> bool {
    path.as_os_str().len() <= MAX_SOCKET_PATH
}

/// Returns false if the socket is known not to listen. Not every system tells that.
#[allow(clippy::disallowed_types, reason = "the adapter does all IO on this socket")]
pub(crate) fn may_accept(listener: &std::net::TcpListener) -> bool {
    #[cfg(target_os = "linux")]
    if let Ok(is_listening) = socket2::SockRef::from(listener).is_listener() {
        return is_listening;
    }
    listener.local_addr().is_ok_and(|address| address.port() != 0)
}
