"""The objects of this process, and their fate at `fork` and at its end.

A forked child closes what it has inherited without a word to the node. At the end, senders are closed before
nodes. The workers of `multiprocessing` run no `atexit`, and their pool ends them with SIGTERM.
"""

import _thread
import atexit
import math
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Any
from weakref import WeakSet

if TYPE_CHECKING:
    from ._driver import Driver
    from ._handle import Handle
    from ._node import Node
    from ._thread_driver import ThreadDriver

handles: "WeakSet[Handle[Any]]" = WeakSet()
drivers: "set[Driver]" = set()
senders: "set[ThreadDriver]" = set()
nodes: "set[Node]" = set()
# The destructors of these would act on what belongs to the parent process.
inherited: list[object] = []
_is_exit_guarded = False
_signals: tuple[socket.socket, ...] = ()


def close_senders(closing: "Iterable[ThreadDriver]") -> None:
    """Close these together, each within its `close_timeout`. They log what is lost."""
    closing, began = list(closing), time.monotonic()
    for sender in closing:
        sender.release()
    for sender in closing:
        timeout = sender.endpoint.close_timeout
        sender.stop(math.inf if timeout is None else began + timeout)


@atexit.register
def _close_all() -> None:
    close_senders(senders)
    for driver in list(drivers):
        driver.report_loss("the program has ended before its event loop")
    for node in list(nodes):
        node.close()


def guard_worker() -> None:
    """In a process of `multiprocessing`, see to it that its end closes the senders."""
    global _is_exit_guarded
    if _signals or not (module := sys.modules.get("multiprocessing.process")) or not module.parent_process():
        return
    if not _is_exit_guarded:
        _is_exit_guarded = True
        last = threading.Thread(target=_close_after_other_threads, name="netchan exit", daemon=False)
        sys.modules["multiprocessing.util"].Finalize(None, last.start, exitpriority=-1000)
    if signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
        with suppress(ValueError):  # only the main thread can
            signal.signal(signal.SIGTERM, _on_sigterm)
            _watch_signals()


def _close_after_other_threads() -> None:
    own = threading.main_thread(), threading.current_thread()
    while others := [thread for thread in threading.enumerate() if not thread.daemon and thread not in own]:
        others[0].join()
    _close_all()


def _watch_signals() -> None:
    global _signals
    reader, writer = _signals = socket.socketpair()
    reader.setblocking(True)
    writer.setblocking(False)
    # The handler alone would not run while the main thread is in a long call, or has just begun to wait.
    if (previous := signal.set_wakeup_fd(writer.fileno(), warn_on_full_buffer=False)) != -1:
        signal.set_wakeup_fd(previous)
    _thread.start_new_thread(_end_at_sigterm, (reader,))


def _on_sigterm(number: int, frame: object) -> None:
    if not _signals:
        os._exit(128 + number)
    _signals[1].send(bytes([number]))


def _end_at_sigterm(reader: socket.socket) -> None:
    while signal.SIGTERM not in reader.recv(64) or signal.getsignal(signal.SIGTERM) is not _on_sigterm:
        pass
    try:
        close_senders(senders)
    finally:
        os._exit(128 + signal.SIGTERM)


def _after_fork() -> None:
    global _is_exit_guarded, _signals
    if _signals:
        if signal.getsignal(signal.SIGTERM) is _on_sigterm:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if (previous := signal.set_wakeup_fd(-1)) != _signals[1].fileno():
            signal.set_wakeup_fd(previous)
    for end in _signals:
        end.close()
    _is_exit_guarded, _signals = False, ()
    inherited.extend(drivers)
    senders.clear()
    while drivers:
        drivers.pop().abandon()
    for node in nodes:
        node._after_fork()
    for handle in list(handles):
        handle._after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
