"""Runs `netchan serve` as a child, and again when it has ended.

The processes that share a directory take turns by a lock on its file `supervised`, so only one has a child.
The child inherits that lock, and the end of its input stops it. Neither thus depends on how the parent ends.
The file has the options and the address of the child. A node with options empties that of a node without
any, which then gives way: or a worker that is started first would turn the port and the backup off.
"""

import _thread
import json
import logging
import os
import shutil
import signal
import socket
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from itertools import pairwise
from pathlib import Path
from typing import BinaryIO

from . import _child, _process
from .errors import Error

# Seconds between looks at the lock, and before another start after a failure or after giving way.
_TURN_INTERVAL, _FAILURE_PAUSE = 0.1, 2.0
logger = logging.getLogger("netchan.node")


def find() -> str:
    """Return the program of the package netchan-node, or else the one on the PATH."""
    from importlib import metadata  # slow to import, and only needed here

    with suppress(metadata.PackageNotFoundError):
        for file in metadata.files("netchan-node") or ():
            if file.name == "netchan" and (path := shutil.which(str(file.locate()))):
                return path
    if path := shutil.which("netchan"):
        return path
    raise Error("netchan.Node needs the program netchan: pip install 'netchan[node]'")


@dataclass(frozen=True)
class Launch:
    program: str
    directory: Path
    flags: list[str]
    environment: dict[str, str]
    cwd: str

    @property
    def command(self) -> list[str]:
        return [self.program, "serve", "--supervised", "--quiet", f"--data-dir={self.directory}", *self.flags]

    @property
    def options(self) -> str | None:
        """A digest of the options, if there are any."""
        options = self.flags, self.environment.get("NETCHAN_TOKEN"), self.environment.get("NETCHAN_BUCKET")
        return sha256(repr(options).encode()).hexdigest() if self.flags or options[2] else None

    def setting(self, name: str) -> str | None:
        """Return the value of a flag, or else of its variable."""
        words = [word for flag in self.flags for word in flag.split("=", 1)]
        return dict(pairwise(words)).get(f"--{name}") or self.environment.get(f"NETCHAN_{name.upper()}")


class Supervisor:
    """Its thread shares only flags with others, since a lock from before gevent's patches would block all."""

    def __init__(self, launch: Launch) -> None:
        self.address: str | None = None
        self.error: Error | None = None  # of the last run
        self.is_served = self.is_running = False
        self._launch = launch
        self._stopping = False
        self._due = 0.0
        self._child: int | None = None
        self._turn: BinaryIO | None = None
        self._sockets: tuple[socket.socket, ...] = ()  # this end, and that of the child

    def start(self) -> None:
        if not self.is_running:
            self.is_running = True
            _thread.start_new_thread(self._run, ())

    def stop(self) -> None:
        self._stopping = True

    def kill(self) -> None:
        if child := self._child:
            with suppress(ProcessLookupError):
                os.kill(child, signal.SIGKILL)

    def successor(self) -> "Supervisor":
        """After `fork`, leave the child to the parent, and return a supervisor that is not started."""
        self._stopping = True
        self._close_descriptors()
        successor = Supervisor(self._launch)
        successor.address, successor.is_served = self.address, True
        return successor

    def _close_descriptors(self) -> None:
        with _process.no_fork:
            for end in self._sockets:
                end.close()
            if self._turn:
                self._turn.close()
            self._turn, self._sockets = None, ()

    def _run(self) -> None:
        while not self._stopping:
            if time.monotonic() < self._due:
                time.sleep(_TURN_INTERVAL)
                continue
            self.error, self._due = None, time.monotonic() + _TURN_INTERVAL
            try:
                self._take_turn()
            except Exception as error:
                self.error = Error(f"the node of {self._launch.directory} has failed: {error}")
                self._due = time.monotonic() + _FAILURE_PAUSE
                if self.is_served and not self._stopping:
                    logger.error("%s", self.error)
            self._close_descriptors()
        self.is_running = False

    def _take_turn(self) -> None:
        import fcntl  # Windows has none, and can use the rest of the package

        with _process.no_fork:
            descriptor = os.open(self._launch.directory / "supervised", os.O_RDWR | os.O_CREAT, 0o600)
            self._turn = turn = os.fdopen(descriptor, "r+b", 0)
        try:
            fcntl.flock(turn, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return self._meet_other(turn)
        turn.truncate(0)
        self._serve(turn)

    def _meet_other(self, turn: BinaryIO) -> None:
        with suppress(ValueError):  # that child is starting or stopping
            options, address = json.loads(turn.read())
            if self._launch.options and not options:
                turn.truncate(0)
                return
            if self._launch.options not in (None, options) and not self.is_served:
                setting = self._launch.setting
                if setting("bucket") or setting("listen") not in (None, "none", address):
                    raise Error("another Node serves it with other options; give both the same")
                text = "%s is served with other options; those of this node are unused until that ends"
                logger.warning(text, self._launch.directory)
            self.address, self.is_served = address, True

    def _serve(self, turn: BinaryIO) -> None:
        launch = self._launch
        with _process.no_fork:
            ours, theirs = self._sockets = socket.socketpair()
            with theirs:
                os.set_blocking(theirs.fileno(), True)
                self._child = child = _child.spawn(
                    launch.command, launch.environment, launch.cwd, stdio=theirs.fileno(), kept=turn.fileno()
                )
        ours.settimeout(_TURN_INTERVAL)
        last_lines, was_stopped = self._follow(ours, turn)
        self._child = None
        status = _child.wait(child)
        if not self.is_served or status > 0 or (status and self._stopping):
            raise Error("\n".join(last_lines) or f"it has ended with status {status}")
        if was_stopped:
            self._due = time.monotonic() + _FAILURE_PAUSE
        elif not self._stopping:
            logger.warning("the node of %s has ended, and is started again", launch.directory)

    def _follow(self, stdio: socket.socket, turn: BinaryIO) -> tuple[deque[str], bool]:
        """Log the child's output up to its end. Return the last lines, and whether it was told to stop."""
        last_lines: deque[str] = deque(maxlen=10)
        rest, was_stopped = b"", False
        while True:
            # In a greenlet that lives on after `fork`, these fail, since the descriptors are closed.
            if not was_stopped and (self._stopping or os.fstat(turn.fileno()).st_size < turn.tell()):
                was_stopped = True
                turn.truncate(0)
                stdio.shutdown(socket.SHUT_WR)
            try:
                if not (data := stdio.recv(4096)):
                    return last_lines, was_stopped
            except TimeoutError:
                continue
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                if line.startswith(b'{"address":'):
                    self._announce(json.loads(line)["address"], turn, last_lines)
                else:
                    last_lines.append(line.decode(errors="replace").removeprefix("netchan: "))
                    if self.is_served:
                        logger.warning("%s", last_lines[-1])

    def _announce(self, address: str | None, turn: BinaryIO, warnings: deque[str]) -> None:
        with suppress(OSError):  # a full disk can still be read
            turn.write(json.dumps([self._launch.options, address]).encode())
        for warning in () if self.is_served else warnings:
            logger.warning("%s", warning)
        self.address, self.is_served = address, True
