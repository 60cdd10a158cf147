"""The gaps of deleted channels, in order with the records of a pattern (spec/32-removal.md).

The node's list of deletions is read in rounds. Each hint at a deletion or a new channel asks for another one.
The records of a new channel wait for that round, which has the deletion of its predecessor.
"""

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from ..errors import Gap
from .fields import Position, Start
from .frames import Deletion, Deletions
from .receiver import ReceiverSession

BEGINNING = 1  # the place before all deletions
RESTORED = 2**62  # added to the offset of a restored cursor until its rollback is told (NC-POS-036)
LAST_TIME = "netchan.last-time"  # as a cursor, it asks for the times of last records (NC-REM-022)


class _Gone(NamedTuple):
    name: str
    reader: ReceiverSession | Position
    round: int  # the first that must have it in the list

    @property
    def position(self) -> Position | None:
        return self.reader if isinstance(self.reader, Position) else self.reader.position


class DeletionReports:
    """`place` and `has_positions` tell of the positions at which the receiver resumes.

    Without a place, the deletions are reported from `since` on, in nanoseconds since 1970.
    """

    def __init__(self, place: int | None, has_positions: bool, since: int | None) -> None:
        self.after = place  # None until the node has said where the list begins
        self.to_commit = 0  # the place after the last deletion that concerned this receiver
        self.is_incomplete = False  # the list may lack deletions from before this run
        self.has_list = True  # an older node has none
        self.done = 0  # the last round whose gaps were all raised
        self._wanted, self._begun = 1, 0
        self._is_due = False
        self._has_positions = has_positions
        # Positions without a place do not tell which other logs an earlier run has read.
        self._only_known_until = 0
        self._since = since
        self._looks_back_until = 0  # the deletions up to here are from before the first run
        self._page: Deletions | None = None
        self._listed: deque[Deletion] = deque()
        self._gone: dict[bytes, _Gone] = {}
        self._unknown: deque[str] = deque()

    @property
    def place(self) -> int | None:
        """The place to save."""
        return self.after if self.after and self.after >= self._only_known_until else None

    @property
    def is_idle(self) -> bool:
        return self.done == self._wanted and not self._unknown

    @property
    def is_looking_back(self) -> bool:
        """True if the next page is to have the times of last records in place of cursors."""
        return self.after is not None and self.after < self._looks_back_until

    def positions(self) -> dict[str, Position]:
        """The position in a deleted log counts until its gap is raised."""
        return {gone.name: at for gone in reversed(self._gone.values()) if (at := gone.position)}

    def next_round(self) -> int:
        """Ask for a round that begins after this moment, and return its number."""
        self._wanted = self._begun + 1
        return self._wanted

    def note_gone(self, name: str, log: bytes, reader: ReceiverSession | Position) -> None:
        self._gone.setdefault(log, _Gone(name, reader, self.next_round()))

    def note_unknown(self, name: str) -> None:
        """Report an earlier log of this name that the list does not cover."""
        self._unknown.append(name)

    def take_request(self) -> bool:
        """Return true if the next page is to be asked for now."""
        if self.done == self._begun < self._wanted:
            self._begun, self._is_due = self._wanted, True
        is_due, self._is_due = self._is_due, False
        return is_due

    def on_page(self, page: Deletions) -> None:
        if page.after is None:
            self.is_incomplete = True
            self.to_commit = page.next
        if page.after is None and self._has_positions:
            self.after, self._only_known_until, self._is_due = BEGINNING, page.next, True
            return
        if page.after is None and self._since is not None:
            place = max(self._since // 1000 - 1, BEGINNING)
            if place < page.next:
                self.after = self.to_commit = place
                self._looks_back_until = page.next
                self._is_due = True
                return
        if self.is_looking_back:
            wanted = filter(self._may_be_wanted, page.deletions)
            page = page._replace(deletions=[deletion._replace(cursor=None) for deletion in wanted])
        self.after = page.after or page.next
        self._page = page if self.place else page._replace(missed=None)
        self._listed += page.deletions

    def _may_be_wanted(self, deletion: Deletion) -> bool:
        last_time = deletion.cursor
        is_older = last_time is not None and self._since is not None and last_time < self._since
        return deletion.number > self._looks_back_until or not is_older

    def report(self, start: Start, is_read: Callable[[Deletion], bool]) -> bool:
        """Raise the next gap, or go on as far as possible. Return true if a page was finished.

        `start` applies to logs that were never seen. `is_read` tells that no record of a log can still come.
        """
        if self._unknown:
            raise _gap(self._unknown.popleft(), 0, 0)
        if not self.has_list and self.take_request():
            self._page = Deletions(False, self.after, None, self.after or 0, [])
        if not (page := self._page):
            return False
        if page.missed:
            self._page, self.after, self.to_commit = page._replace(missed=None), page.missed, page.missed
            raise Gap(0, 0, "deleted")
        while self._listed:
            if not is_read(deletion := self._listed[0]):
                return False
            gap = self._gap_of(deletion, start)
            self._gone.pop(deletion.log, None)
            self.after = deletion.number
            self.to_commit = max(self.to_commit, deletion.number)
            del self._listed[0]
            if gap:
                raise gap
        self.after = page.next or None
        if not page.more and not self._report_unlisted(is_read):
            return False
        self._page, self._is_due = None, page.more
        self.done = self.done if page.more else self._begun
        return True

    def _report_unlisted(self, is_read: Callable[[Deletion], bool]) -> bool:
        """The list lacks logs on an older node, and after a restore. Return true once all are reported."""
        for log, gone in list(self._gone.items()):
            if gone.round > self._begun:
                continue
            if not is_read(deletion := Deletion(0, gone.name, log, 0, None, None)):
                return False
            gap = self._gap_of(deletion, 0)
            del self._gone[log]
            if gap:
                raise gap
        return True

    def reader_of(self, log: bytes) -> ReceiverSession | None:
        gone = self._gone.get(log)
        return gone.reader if gone and isinstance(gone.reader, ReceiverSession) else None

    def _gap_of(self, deletion: Deletion, start: Start) -> Gap | None:
        if gone := self._gone.get(deletion.log):
            start = gone.reader if isinstance(gone.reader, Position) else gone.position or gone.reader.start
        elif deletion.number <= self._only_known_until:
            return None
        if (reader := self.reader_of(deletion.log)) and reader.is_sealed and reader.ended:
            return None
        first = _first_unread(start, deletion)
        if deletion.end is None:
            return _gap(deletion.name, first, first)
        return _gap(deletion.name, first, deletion.end) if first < deletion.end else None


def _gap(channel: str, start: int, end: int) -> Gap:
    gap = Gap(start, end, "deleted")
    gap.channel = channel
    return gap


def _first_unread(start: Start, deletion: Deletion) -> int:
    end = deletion.end or 0
    match start:
        case Position(deletion.log, _, offset):
            return offset % RESTORED
        case _ if deletion.cursor is not None:
            return deletion.cursor
        case "latest":
            return end
        case int():
            return start if start >= 0 else max(end + start, deletion.first)
        case _:
            return deletion.first
