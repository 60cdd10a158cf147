"""Exceptions, and the error codes of the protocol (spec/11-errors.md)."""

from enum import IntEnum


class Code(IntEnum):
    """The error codes of the protocol. A later node may send others."""

    NONE = 0x0000
    PREFACE = 0x0101
    MALFORMED = 0x0102
    PROTOCOL = 0x0103
    FRAME_TOO_LARGE = 0x0104
    UNKNOWN_CRITICAL = 0x0105
    TIMEOUT = 0x0106
    CALM = 0x0107
    INTERNAL = 0x0108
    GOING_AWAY = 0x0109
    UNSUPPORTED = 0x010A
    VERSION = 0x0201
    AUTH_REQUIRED = 0x0202
    AUTH_FAILED = 0x0203
    DENIED = 0x0204
    PERMISSION = 0x0205
    NO_CHANNEL = 0x0301
    EXISTS = 0x0302
    TOO_MANY_STREAMS = 0x0303
    FILTER = 0x0304
    BAD_STATE = 0x0305
    SEALED = 0x0306
    DELETED = 0x0307
    SUPERSEDED = 0x0308
    CONTENT = 0x0309
    NO_CURSOR = 0x030A
    CURSOR_TAKEN = 0x030B
    CURSOR_MOVED = 0x030C
    CURSOR_BACK = 0x030D
    TOO_MANY_CURSORS = 0x030E
    PARTITIONED = 0x030F
    FORGOTTEN = 0x0310
    NO_INDEX = 0x0311
    UNPROTECTED = 0x0312
    FLOW = 0x0401
    OFFSET_BEYOND_END = 0x0501
    OTHER_LOG = 0x0502
    DAMAGED = 0x0503
    DISK_FULL = 0x0701
    READ_ONLY = 0x0702
    POISONED = 0x0703
    IO = 0x0704


class Error(Exception):
    """Base class of this package's errors. Invalid arguments raise `ValueError` or `TypeError`."""


class Refused(Error):
    """The node has sent an error, or has failed to authenticate itself. `code` tells which."""

    def __init__(self, code: int, text: str, retryable: bool = False, offset: int | None = None) -> None:
        super().__init__(code, text, retryable, offset)
        self.code, self.text, self.retryable, self.offset = code, text, retryable, offset

    def __str__(self) -> str:
        name = next((code.name for code in Code if code == self.code), f"error {self.code:#06x}")
        return f"{name}: {printable(self.text)}"


class ProtocolError(Error):
    """The node has broken the protocol, or its bytes were damaged on the way."""

    def __init__(self, text: str, code: Code = Code.PROTOCOL) -> None:
        super().__init__(text)
        self.code = code


class Timeout(Error, TimeoutError):
    """A wait has reached its time limit. `__cause__` is the reason for a missing connection."""


class Closed(Error):
    """The sender, receiver, lookup, worker or caller is not open."""


class Gap(Error):
    """The records from `start` up to, but not including, `end` are gone. Receiving can continue.

    `reason` is "retention", "damaged", or "deleted" for a channel of a pattern. If the node cannot tell where
    that has ended, `end` equals `start`. If it has also forgotten its name, `channel` is empty.
    """

    channel = ""
    """The name of the channel or partition."""

    def __init__(self, start: int, end: int, reason: str) -> None:
        super().__init__(start, end, reason)
        self.start, self.end, self.reason = start, end, reason

    def __str__(self) -> str:
        if self.start < self.end:
            text = f"records {self.start} to {self.end - 1} are gone ({self.reason})"
        elif self.channel:
            text = "it was deleted, with any records that were not read yet"
        else:
            text = "more channels were deleted than the node remembers; some may have had unread records"
        text += "; receive again to continue"
        return f"{self.channel}: {text}" if self.channel else text


class Truncated(Error):
    """The channel was rolled back, and uses the offsets from `end` on again. Receiving can continue."""

    channel = ""
    """The name of the channel or partition."""

    def __init__(self, end: int) -> None:
        super().__init__(end)
        self.end = end

    def __str__(self) -> str:
        text = f"the channel was rolled back; discard what was received from offset {self.end} on"
        return f"{self.channel}: {text}" if self.channel else text


class Conflict(Error):
    """An append has stored nothing, because its condition has failed. Sending can continue.

    `next` was the channel's next offset.
    """

    def __init__(self, next: int) -> None:
        super().__init__(next)
        self.next = next

    def __str__(self) -> str:
        return f"nothing was appended: the channel's next offset is {self.next}; read up to it and try again"


class Uncertain(Error):
    """Sent records may be missing from the channel, and the sender cannot repeat them safely."""


class CallFailed(Error):
    """A call will have no result."""


def printable(text: str) -> str:
    """Escape the control characters in a peer's text (NC-ERR-006)."""
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)
