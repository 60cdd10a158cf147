"""Runs `netchan serve` as a child, and again when it has ended.

The processes that share a directory take turns by a lock on its file `supervised`, so only one has a child.
The child inherits that lock, and the end of its input stops it. Neither thus depends on how the parent ends.
"""

import _thread
import json
import logging
import os
import shutil
import socket
import subprocess
import time
from collections import deque
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO

from .errors import Error

# Seconds between looks at the lock, and before another start after one that has failed.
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


class Supervisor:
    """Its thread shares only flags with others, since a lock from before gevent's patches would block all."""

    def __init__(self, directory: Path, command: list[str], environment: dict[str, str], cwd: str) -> None:
        self.address: str | None = None
        self.error: Error | None = None  # of the last run
        self.is_served = self.is_running = False
        self._directory, self._command, self._environment = directory, command, environment
        self._options = sha256(repr((command[1:], environment.get("NETCHAN_TOKEN"))).encode()).hexdigest()
        self._cwd, self._pid = cwd, os.getpid()
        self._stopping = False
        self._child: subprocess.Popen[bytes] | None = None
        self._held: tuple[socket.socket, BinaryIO] | None = None

    def start(self) -> None:
        if not self.is_running:
            self.is_running = True
            _thread.start_new_thread(self._run, ())

    def stop(self) -> None:
        self._stopping = True
        if held := self._held:
            with suppress(OSError):
                held[0].shutdown(socket.SHUT_WR)

    def kill(self) -> None:
        if self._child:
            self._child.kill()

    def successor(self) -> "Supervisor":
        """After `fork`, leave the child to the parent, and return a supervisor that is not started."""
        self._stopping = True
        for copy in self._held or ():
            copy.close()
        successor = Supervisor(self._directory, self._command, self._environment, self._cwd)
        successor.address, successor.is_served = self.address, True
        return successor

    def _run(self) -> None:
        due = 0.0
        try:
            while not self._stopping:
                if time.monotonic() < due:
                    time.sleep(_TURN_INTERVAL)
                    continue
                try:
                    self._take_turn()
                    due = time.monotonic() + _TURN_INTERVAL
                except (OSError, Error) as error:
                    self.error = Error(f"the node of {self._directory} has failed: {error}")
                    due = time.monotonic() + _FAILURE_PAUSE
                    if self.is_served and not self._stopping:
                        logger.error("%s", self.error)
        finally:
            self.is_running = False

    def _take_turn(self) -> None:
        import fcntl  # Windows has none, and can use the rest of the package

        self.error = None
        with open(os.open(self._directory / "supervised", os.O_RDWR | os.O_CREAT, 0o600), "r+b", 0) as turn:
            try:
                fcntl.flock(turn, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return self._note_other(turn.read())
            try:
                turn.truncate(0)
                self._serve(turn)
            finally:
                self._held = None
                if os.getpid() == self._pid:  # a greenlet lives on after `fork`
                    fcntl.flock(turn, fcntl.LOCK_UN)

    def _note_other(self, notice: bytes) -> None:
        with suppress(ValueError):  # that child has not started yet
            options, self.address = json.loads(notice)
            if options != self._options and not self.is_served:
                logger.warning("%s has a node with other options; these apply once it ends", self._directory)
            self.is_served = True

    def _serve(self, turn: BinaryIO) -> None:
        ours, theirs = socket.socketpair()
        with ours:
            with theirs:
                ours.setblocking(True)
                os.set_blocking(theirs.fileno(), True)
                self._child = child = subprocess.Popen(
                    [*self._command, f"--data-dir={self._directory}"],
                    stdin=theirs.fileno(),
                    stdout=theirs.fileno(),
                    stderr=theirs.fileno(),
                    pass_fds=[turn.fileno()],
                    cwd=self._cwd,
                    env=self._environment,
                    start_new_session=True,  # after Ctrl-C, senders still need the node
                )
            self._held = ours, turn
            if self._stopping:
                self.stop()
            last_lines = self._read_output(ours, turn)
        if os.getpid() != self._pid:
            return
        status = child.wait()
        if not self.is_served or status > 0 or (status and self._stopping):
            raise Error("\n".join(last_lines) or f"it has ended with status {status}")
        if not self._stopping:
            logger.warning("the node of %s has ended, and is started again", self._directory)

    def _read_output(self, output: socket.socket, turn: BinaryIO) -> deque[str]:
        """Log the child's output up to its end, and return the last lines."""
        last_lines: deque[str] = deque(maxlen=10)
        rest = b""
        while data := output.recv(4096):
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                if line.startswith(b'{"address":'):
                    self.address = json.loads(line)["address"]
                    with suppress(OSError):  # a full disk can still be read
                        turn.write(json.dumps([self._options, self.address]).encode())
                    for earlier in () if self.is_served else last_lines:
                        logger.warning("%s", earlier)
                    self.is_served = True
                else:
                    last_lines.append(line.decode(errors="replace").removeprefix("netchan: "))
                    if self.is_served:
                        logger.warning("%s", last_lines[-1])
        return last_lines
