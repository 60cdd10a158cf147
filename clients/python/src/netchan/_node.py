"""A node of this program's own."""

import math
import os
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Literal, Self

from . import _process, _program
from ._token import tokens_in
from .errors import Closed, Error, Timeout

# Seconds after which a child that does not stop is killed. It gives up by itself after 10.
_STOP_TIMEOUT = 15.0


class Node:
    """Keeps channels in `data_dir`, until `close` or the end of this process. Pass it on as `node=`.

    It runs `netchan serve` as a child, and starts that again if it ends. Several processes can each have a
    `Node` for one directory, also through `fork`: one has the child, and another one takes over at its end.
    """

    def __init__(
        self,
        data_dir: str | os.PathLike[str],
        *,
        listen: str | None = None,
        token: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
        join: str | Sequence[str] = (),
        bucket: str | None = None,
        bucket_mode: Literal["backup", "safe"] | None = None,
        flags: Sequence[str] = (),
        program: str | os.PathLike[str] | None = None,
        open_timeout: float | None = 60,
    ) -> None:
        """Start the node, or raise `Error` with its reason.

        Other machines connect at `listen` (`HOST:PORT`), and need `token`, by default NETCHAN_TOKEN, or one
        in `token_file`, whose changes the node notices. `join` has addresses in a cluster, `bucket` the URL
        of a backup (by default the directory's own, or "none"), and `flags` any others of `netchan serve`.
        """
        if os.name != "posix":
            raise Error("netchan.Node needs Linux or another Unix")
        if isinstance(flags, str):
            raise TypeError("flags must be a list, such as ['--keep-age', '7d']")
        # A user's configuration file is for the commands of that user, and could name another bucket.
        environment = {"NETCHAN_CONFIG": "none", **os.environ}
        if token is not None and token_file is not None:
            raise TypeError("token_file cannot be used with token")
        if token is not None:
            token, *others = tokens_in(token)
            if others:
                raise ValueError("there are several tokens; name their file with token_file")
            environment.pop("NETCHAN_TOKEN_FILE", None)
            environment["NETCHAN_TOKEN"] = token  # as a flag, all users could read it
        if listen is None and not join:
            environment.setdefault("NETCHAN_LISTEN", "none")
        named = [("listen", listen), ("bucket", bucket), ("bucket-mode", bucket_mode)]
        named.append(("token-file", None if token_file is None else os.path.abspath(token_file)))
        named += [("join", address) for address in ([join] if isinstance(join, str) else join)]
        flags = [*(f"--{name}={value}" for name, value in named if value is not None), *flags]
        program = os.fspath(program or _program.find())

        self.data_dir = Path(data_dir).absolute()
        self.data_dir.mkdir(0o700, parents=True, exist_ok=True)
        launch = _program.Launch(program, self.data_dir, flags, environment, os.getcwd())
        self._supervisor = supervisor = _program.Supervisor(launch)
        _process.nodes.add(self)
        try:
            supervisor.start()
            _wait(lambda: supervisor.is_served or supervisor.error, open_timeout)
            if not supervisor.is_served:
                raise supervisor.error or Timeout(f"the node of {self.data_dir} has not started")
        except BaseException:
            self._stop()
            raise

    @property
    def address(self) -> str | None:
        """The `HOST:PORT` that it listens on, with the port that was chosen for 0."""
        return self._supervisor.address

    def close(self) -> None:
        """Close its blocking senders, and stop. Raise `Error` if the log or bucket may lack records."""
        if self in _process.nodes:
            senders = [sender for sender in list(_process.senders) if sender.endpoint.node is self]
            try:
                _process.close_senders(senders)
            finally:
                self._stop()
            for error in self._supervisor.error, *(sender.session.error for sender in senders):
                if error:
                    raise error

    def _stop(self) -> None:
        _process.nodes.discard(self)
        self._supervisor.stop()
        _wait(lambda: not self._supervisor.is_running, _STOP_TIMEOUT)
        if self._supervisor.is_running:
            self._supervisor.kill()
            _wait(lambda: not self._supervisor.is_running, _STOP_TIMEOUT)

    def _require(self) -> None:
        """Called before each connection. A forked child only takes part from its first one on."""
        if self not in _process.nodes:
            raise Closed("its node is closed")
        self._supervisor.start()

    def _after_fork(self) -> None:
        self._supervisor = self._supervisor.successor()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        self.close()


def _wait(condition: Callable[[], object], timeout: float | None) -> None:
    deadline = math.inf if timeout is None else time.monotonic() + timeout
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.005)
