//! The system calls that differ between platforms.

#[cfg(unix)]
pub(crate) mod unix;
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
