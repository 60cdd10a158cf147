"""The objects of this process, and their fate at `fork` and at its end.

A forked child closes what it has inherited without a word to the node. At the end, senders are closed before
nodes. The workers of `multiprocessing` run no `atexit`, and their pool ends them with SIGTERM.
"""

import _thread
import atexit
import logging
import math
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Protocol
from weakref import WeakSet

from .core.session import Session
from .errors import Error


class Handle(Protocol):
    def _after_fork(self) -> None: ...


class Node(Handle, Protocol):
    def close(self) -> None: ...


class Driver(Protocol):
    def abandon(self) -> None: ...
    def leave_loop(self) -> None: ...
    def report_loss(self, reason: object) -> None: ...


class Sender(Protocol):
    endpoint: Any
    session: Session

    def release(self) -> None: ...
    def stop(self, deadline: float) -> None: ...


# Seconds for which the main thread stands still after SIGTERM. It may hold a lock that the closing needs.
_SIGTERM_PAUSE = 1.0
logger = logging.getLogger("netchan")
handles: WeakSet[Handle] = WeakSet()
drivers: set[Driver] = set()
senders: set[Sender] = set()
nodes: set[Node] = set()
# The destructors of these would act on what belongs to the parent process.
inherited: list[object] = []
# Held while descriptors are opened that a forked child has to close.
no_fork = _thread.RLock()
_is_exit_guarded = _handles_sigterm = False
_signals: tuple[socket.socket, ...] = ()


def close_senders(closing: Iterable[Sender]) -> None:
    """Close these together, each within its `close_timeout`. They log what is lost."""
    closing, began = list(closing), time.monotonic()
    for sender in closing:
        sender.release()
    for sender in closing:
        timeout = sender.endpoint.close_timeout
        sender.stop(math.inf if timeout is None else began + timeout)


@atexit.register
def _close_all() -> None:
    for driver in list(drivers):
        driver.leave_loop()
    close_senders(senders)
    for driver in list(drivers):
        driver.report_loss("the program has ended before its event loop")
    for node in list(nodes):
        try:
            node.close()
        except Error as error:
            logger.error("%s", error)


def guard_worker() -> None:
    """In a process of `multiprocessing`, see to it that its end closes the senders."""
    global _is_exit_guarded
    if _handles_sigterm or not (module := sys.modules.get("multiprocessing.process")):
        return
    if not module.parent_process():
        return
    if not _is_exit_guarded:
        _is_exit_guarded = True
        if (util := sys.modules["multiprocessing.util"]).is_exiting():
            _close_after_other_threads()
        else:
            util.Finalize(None, _close_worker, exitpriority=-1000)
    if signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
        with suppress(ValueError):  # only the main thread can
            _handle_sigterm()


def unguard_worker() -> None:
    """Let SIGTERM end the process at once again, if it has no sender left."""
    global _handles_sigterm
    if _handles_sigterm and not senders:
        with suppress(ValueError):
            if signal.getsignal(signal.SIGTERM) is _on_sigterm:
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
            if (previous := signal.set_wakeup_fd(-1)) != _signals[1].fileno():
                signal.set_wakeup_fd(previous)
            _handles_sigterm = False


def _other_threads() -> list[threading.Thread]:
    own = threading.main_thread(), threading.current_thread()
    return [thread for thread in threading.enumerate() if not thread.daemon and thread not in own]


def _close_worker() -> None:
    # Up to Python 3.12 a worker joins its threads after this call, and in later versions before it.
    if _other_threads():
        _close_after_other_threads()
    else:
        _close_all()


def _close_after_other_threads() -> None:
    def run() -> None:
        while others := _other_threads():
            others[0].join()
        _close_all()

    threading.Thread(target=run, name="netchan exit", daemon=False).start()


def _handle_sigterm() -> None:
    global _handles_sigterm, _signals
    signal.signal(signal.SIGTERM, _on_sigterm)
    if not _signals:
        reader, writer = _signals = socket.socketpair()
        reader.setblocking(True)
        writer.setblocking(False)
        _thread.start_new_thread(_end_at_sigterm, (reader,))
    # The handler alone would not run while the main thread is in a long call, or has just begun to wait.
    if (previous := signal.set_wakeup_fd(_signals[1].fileno(), warn_on_full_buffer=False)) != -1:
        signal.set_wakeup_fd(previous)
    _handles_sigterm = True


def _on_sigterm(number: int, frame: object) -> None:
    if not _handles_sigterm or not senders:
        os._exit(128 + number)
    _signals[1].send(bytes([number]))
    time.sleep(_SIGTERM_PAUSE)


def _end_at_sigterm(reader: socket.socket) -> None:
    while signal.SIGTERM not in reader.recv(64) or signal.getsignal(signal.SIGTERM) is not _on_sigterm:
        pass
    try:
        close_senders(senders)
    finally:
        os._exit(128 + signal.SIGTERM)


def _after_fork() -> None:
    global _is_exit_guarded, _signals
    with suppress(RuntimeError):  # some servers in C only call this hook
        no_fork.release()
    senders.clear()
    unguard_worker()
    for end in _signals:
        end.close()
    _is_exit_guarded, _signals = False, ()
    inherited.extend(drivers)
    while drivers:
        drivers.pop().abandon()
    for node in nodes:
        node._after_fork()
    for handle in list(handles):
        handle._after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=no_fork.acquire, after_in_parent=no_fork.release, after_in_child=_after_fork)
