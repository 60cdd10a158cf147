"""The asyncio front end. Each object connects in `async with` or `open`, and belongs to that event loop."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import Any, Self

from ._handles import (
    CallerBase,
    HandlerTypeError,
    LookupBase,
    ReceiverBase,
    SenderBase,
    WorkerBase,
)
from ._on_loop import OnLoop
from .core.append import Positions
from .core.batch import Bytes, Headers, Record
from .core.caller import CallerSession
from .core.lookup import History, LookupSession, Newest
from .core.publisher import PublisherSession
from .core.subscriber import SubscriberSession
from .core.values import Duration, NewRecord, Value, delayed, to_json
from .core.worker import Job, WorkerSession
from .errors import Closed

__all__ = ["Caller", "Lookup", "Receiver", "Sender", "Worker"]
_RECORDS_PER_TURN = 1024


class Sender(SenderBase, OnLoop[PublisherSession]):
    """Sends records to a channel: in order and once, over reconnects and restarts of the node."""

    _sends = 0

    async def send(
        self,
        payload: Value,
        *,
        key: Bytes | None = None,
        headers: Headers = (),
        delay: Duration | None = None,
        timeout: float | None = None,
    ) -> None:
        """Queue a record; text is sent as UTF-8. Wait while the queue is full.

        `key` selects the partition. Workers get the record only after `delay`, in seconds or as a timedelta.
        After `Timeout` or cancellation, the record is not queued.
        """
        data: Any = to_json(payload) if self._json else payload  # the session checks the type
        if delay is not None:
            headers = delayed(headers, delay)
        self._sends += 1
        if self._sends % _RECORDS_PER_TURN == 0:
            await asyncio.sleep(0)  # lets the driver run beside a loop that only sends
        if not (self._driver and self._session.send(data, key, headers)):
            await self._wait(partial(self._session.send, data, key, headers), timeout, "room in the queue")

    async def append(
        self,
        records: Iterable[Value | NewRecord],
        *,
        if_next: int | None = None,
        if_keys_unchanged: Positions = (),
        timeout: float | None = None,
    ) -> int | None:
        """Store all records at consecutive offsets, or none of them, and wait until they are durable.

        With `if_next`, raise `Conflict` unless the first record gets that offset. With `if_keys_unchanged`,
        raise it if a key of these records may have changed since that position, or since any of several.

        Return the first offset; without `if_next` it is None if the answer was lost with a connection.
        `timeout` applies to queueing and to the answer.
        After `Timeout` or cancellation, all records may still be stored.
        """
        append = self._new_append(records, if_next, if_keys_unchanged)
        await self._wait(partial(self._session.append, append), timeout, "room in the queue")
        await self._wait(append.done, timeout, "the answer to an append")
        return append.offset

    async def delete_key(
        self, key: Bytes, *, if_keys_unchanged: Positions = (), timeout: float | None = None
    ) -> int | None:
        """Like `append`, for one record that deletes `key`. Receivers get it, with `is_deletion` set."""
        return await self.append(
            [NewRecord.deletion(key)], if_keys_unchanged=if_keys_unchanged, timeout=timeout
        )

    async def flush(self, timeout: float | None = None) -> None:
        """Wait until the node has acknowledged all records so far. An early end leaves them queued."""
        submitted = self._session.submitted
        await self._wait(partial(self._session.poll_flushed, submitted), timeout, "acknowledgements")

    async def seal(self, timeout: float | None = None) -> None:
        """Flush, and then end the channel for good. `timeout` applies to each step.

        After `Timeout` or cancellation, the channel may still be sealed.
        """
        await self.flush(timeout)
        requests = await self._wait(self._poll_seal, timeout, "the node")
        await self._wait(requests.done, timeout, "the seal")


class Receiver(ReceiverBase, OnLoop[SubscriberSession]):
    """An asynchronous iterator over the records of a channel: in order and once, over reconnects."""

    async def recv(self, timeout: float | None = None) -> Record | None:
        """Return the next record, or None at the end.

        It can go on after `Gap`, `Truncated`, `Timeout` and cancellation, and loses no record by them.
        """
        return self._session.next_record() or await self._wait(self._poll_record, timeout, "a record")

    async def recv_batch(self, timeout: float | None = None) -> list[Record]:
        """Like `recv`, but also return the rest of that record's batch. The list is empty at the end."""
        return self._batch_from(await self.recv(timeout))

    async def commit(self, timeout: float | None = None) -> None:
        """Move the cursor past all records that were returned, and wait until that is durable.

        After `Timeout` or cancellation, the cursor may still move.
        """
        await self._wait(self._session.commit().done, timeout, "the commit")

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Record:
        if ready := self._session.ready:
            return ready.popleft()
        if record := await self.recv():
            return record
        raise StopAsyncIteration


class Lookup(LookupBase, OnLoop[LookupSession]):
    """Finds the records of a key. Any number of tasks can ask at once, over one connection."""

    async def get(self, key: Bytes, *, timeout: float | None = None) -> Newest:
        """Return the newest record of a key, or none if the key is missing or deleted, and a position.

        It can go on after `Timeout`, cancellation and a refused lookup, as with `Code.NO_INDEX`.
        """
        with self._looking_up(key, history=False) as query:
            found = await self._wait(query.poll, timeout, "the answer to a lookup")
        return Newest(found.records[-1] if found.records else None, found.position)

    async def history(self, key: Bytes, *, timeout: float | None = None) -> History:
        """Like `get`, but return all records of the key since it was last deleted.

        They are all in memory at once. For a very long history, use a receiver's filter `key == '...'`.
        """
        with self._looking_up(key, history=True) as query:
            return await self._wait(query.poll, timeout, "the answer to a lookup")


class Worker(WorkerBase, OnLoop[WorkerSession]):
    """Does a share of a channel's records as jobs. Each job is done at least once."""

    async def run(self, handler: Callable[[Job], Awaitable[Value]], *, concurrency: int = 1) -> None:
        """Await `handler` for each job until `stop`, or until the channel is sealed and done. Then close.

        The handler returns the job's result or None, or raises an exception to fail the attempt. Cancelling
        `run` cancels the handlers, and their jobs go back without losing an attempt. If jobs were deleted,
        `Gap` is raised at the end.
        """

        async def work() -> None:
            while lease := await self._wait(self._poll_job, None, "a job"):
                with self._answering_exceptions(lease):
                    if not inspect.isawaitable(result := handler(lease.job)):
                        raise HandlerTypeError("the handler is not `async def`; use `netchan.Worker` for it")
                    self._done(lease, await result)
                await asyncio.sleep(0)  # lets the answer leave, even if the handler never waits

        self._session.start(concurrency)
        try:
            async with self:
                try:
                    async with asyncio.TaskGroup() as tasks:
                        for _ in range(concurrency):
                            tasks.create_task(work())
                finally:
                    self.stop()
        except Closed:
            if self._session.error:  # else it was stopped before the node answered
                raise
        if self._session.gap:
            raise self._session.gap

    def _ends_worker(self, error: BaseException) -> bool:
        # A handler also gets this exception from another task that it awaits.
        if isinstance(error, asyncio.CancelledError) and (task := asyncio.current_task()):
            return task.cancelling() > 0
        return super()._ends_worker(error)


class Caller(CallerBase, OnLoop[CallerSession]):
    """Sends jobs to workers, and returns their results."""

    async def call(
        self, payload: Value, *, key: Bytes | None = None, headers: Headers = (), timeout: float | None = None
    ) -> Any:
        """Return the job's result, or raise `CallFailed`. If the wait ends early, it may still be done.

        The result is bytes, or with `json` the decoded value.
        """
        with self._calling(payload, key, headers) as call:
            return self._result(await self._wait(call.poll, timeout, "a result"))
