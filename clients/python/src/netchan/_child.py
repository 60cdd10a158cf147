"""A child process, without `subprocess`.

That module waits on a pipe which a `fork` in another thread keeps open, and gevent's version of it only
works on one thread. gevent leaves the module `posix` alone.
"""

import os
import sys
from contextlib import suppress


def spawn(command: list[str], environment: dict[str, str], cwd: str, *, stdio: int, kept: int) -> int:
    """Start a process that has no other descriptors than these two, and return its id."""
    actions: list[tuple[int, ...]] = []
    with suppress(OSError):
        for descriptor in map(int, os.listdir("/dev/fd")):
            with suppress(OSError):
                if os.get_inheritable(descriptor):  # as the port of a web server is
                    actions.append((os.POSIX_SPAWN_CLOSE, descriptor))
    actions.append((os.POSIX_SPAWN_DUP2, kept, max(stdio, kept, 2) + 1))
    actions += [(os.POSIX_SPAWN_DUP2, stdio, target) for target in range(3)]
    shell = ["sh", "-c", 'cd "$1" 2>/dev/null; shift; exec "$@"', "netchan", cwd, *command]
    # It gets a process group of its own, because senders still need the node after Ctrl-C.
    spawned = sys.modules["posix"].posix_spawn(
        "/bin/sh", shell, environment, file_actions=actions, setpgroup=0, setsigmask=()
    )
    return int(spawned)


def wait(pid: int) -> int:
    """Return its exit code, or the negative signal. It is 0 if the program has collected that by itself."""
    with suppress(ChildProcessError):
        return os.waitstatus_to_exitcode(sys.modules["posix"].waitpid(pid, 0)[1])
    return 0
