"""Opens a socket to a node. It blocks, and needs no executor: those refuse work after the main thread."""

import os
import socket
import sys
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import TypeAlias

# A host and its port, or a data directory.
Address: TypeAlias = tuple[str, int] | Path
MAX_SOCKET_PATH = 100


def dial(address: Address, timeout: float) -> socket.socket:
    """Return a connected socket that does not block."""
    with ExitStack() as on_failure:
        if isinstance(address, Path):
            connected = on_failure.enter_context(socket.socket(socket.AF_UNIX))
            connected.settimeout(timeout)
            _connect(connected, _socket_of(address))
        else:
            connected = on_failure.enter_context(socket.create_connection(address, timeout))
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connected.setblocking(False)
        on_failure.pop_all()
        return connected


def _socket_of(directory: Path) -> Path:
    path = directory / "socket"
    if not path.exists():
        with suppress(FileNotFoundError):  # it exists where the file system has no sockets
            return Path(os.fsdecode((directory / "socket.at").read_bytes()))
        raise ConnectionError(f"no node serves {directory}")
    return path


def _connect(unconnected: socket.socket, path: Path) -> None:
    if len(bytes(path)) <= MAX_SOCKET_PATH or sys.platform != "linux":
        return unconnected.connect(str(path))
    directory = os.open(path.parent, os.O_RDONLY)
    try:
        unconnected.connect(f"/proc/self/fd/{directory}/{path.name}")
    finally:
        os.close(directory)
