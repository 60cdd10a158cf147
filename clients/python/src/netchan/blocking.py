"""The blocking front end. Each object connects when it is created, and can be shared between threads.

A thread of its own serves the connection, so records flow and leases are renewed while the program is busy.
"""

import inspect
import threading
from collections.abc import Callable, Iterable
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
from ._threaded import Threaded
from .core.append import Positions
from .core.batch import Bytes, Headers, Record
from .core.caller import CallerSession
from .core.lookup import History, LookupSession, Newest
from .core.publisher import PublisherSession
from .core.subscriber import SubscriberSession
from .core.values import Duration, NewRecord, Value, delayed, to_json
from .core.worker import Job, WorkerSession


class Sender(SenderBase, Threaded[PublisherSession]):
    """Sends records to a channel: in order and once, over reconnects and restarts of the node."""

    def send(
        self,
        payload: Value,
        *,
        key: Bytes | None = None,
        headers: Headers = (),
        delay: Duration | None = None,
        timeout: float | None = None,
    ) -> None:
        """Queue a record; text is sent as UTF-8. Wait while the queue is full. `Timeout` queues nothing.

        `key` selects the partition. Workers get the record only after `delay`, in seconds or as a timedelta.
        """
        data: Any = to_json(payload) if self._json else payload  # the session checks the type
        if delay is not None:
            headers = delayed(headers, delay)
        with self._lock:
            if self._session.send(data, key, headers):
                return
        self._wait(partial(self._session.send, data, key, headers), timeout, "room in the queue")

    def append(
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
        After `Timeout`, all records may still be stored.
        """
        append = self._new_append(records, if_next, if_keys_unchanged)
        self._wait(partial(self._session.append, append), timeout, "room in the queue")
        self._wait(append.done, timeout, "the answer to an append")
        return append.offset

    def delete_key(
        self, key: Bytes, *, if_keys_unchanged: Positions = (), timeout: float | None = None
    ) -> int | None:
        """Like `append`, for one record that deletes `key`. Receivers get it, with `is_deletion` set."""
        return self.append([NewRecord.deletion(key)], if_keys_unchanged=if_keys_unchanged, timeout=timeout)

    def flush(self, timeout: float | None = None) -> None:
        """Wait until the node has acknowledged all records so far. After `Timeout` they are still queued."""
        with self._lock:
            submitted = self._session.submitted
        self._wait(partial(self._session.poll_flushed, submitted), timeout, "acknowledgements")

    def seal(self, timeout: float | None = None) -> None:
        """Flush, and then end the channel for good. `timeout` applies to each step."""
        self.flush(timeout)
        requests = self._wait(self._poll_seal, timeout, "the node")
        self._wait(requests.done, timeout, "the seal")


class Receiver(ReceiverBase, Threaded[SubscriberSession]):
    """An iterator over the records of a channel: in order and once, over reconnects."""

    def recv(self, timeout: float | None = None) -> Record | None:
        """Return the next record, or None at the end. It can go on after `Gap`, `Truncated` and `Timeout`."""
        return self._wait(self._poll_record, timeout, "a record")

    def recv_batch(self, timeout: float | None = None) -> list[Record]:
        """Like `recv`, but also return the rest of that record's batch. The list is empty at the end."""
        return self._batch_from(self.recv(timeout))

    def commit(self, timeout: float | None = None) -> None:
        """Move the cursor past all records that were returned, and wait until that is durable."""
        with self._lock:
            requests = self._session.commit()
        self._wait(requests.done, timeout, "the commit")

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Record:
        try:
            return self._session.ready.popleft()
        except IndexError:
            pass
        if record := self.recv():
            return record
        raise StopIteration


class Lookup(LookupBase, Threaded[LookupSession]):
    """Finds the records of a key. Any number of threads can ask at once, over one connection."""

    def get(self, key: Bytes, *, timeout: float | None = None) -> Newest:
        """Return the newest record of a key, or none if the key is missing or deleted, and a position.

        It can go on after `Timeout` and a refused lookup, as with `Code.NO_INDEX`.
        """
        with self._looking_up(key, history=False) as query:
            found = self._wait(query.poll, timeout, "the answer to a lookup")
        return Newest(found.records[-1] if found.records else None, found.position)

    def history(self, key: Bytes, *, timeout: float | None = None) -> History:
        """Like `get`, but return all records of the key since it was last deleted.

        They are all in memory at once. For a very long history, use a receiver's filter `key == '...'`.
        """
        with self._looking_up(key, history=True) as query:
            return self._wait(query.poll, timeout, "the answer to a lookup")


class Worker(WorkerBase, Threaded[WorkerSession]):
    """Does a share of a channel's records as jobs. Each job is done at least once."""

    def run(self, handler: Callable[[Job], Value], *, concurrency: int = 1) -> None:
        """Call `handler` for each job until `stop`, or until the channel is sealed and done. Then close.

        The handler returns the job's result or None, or raises an exception to fail the attempt. It runs on
        this thread, and on `concurrency` - 1 further ones. If jobs were deleted, `Gap` is raised at the end.
        """

        def work() -> None:
            while lease := self._wait(self._poll_job, None, "a job"):
                with self._answering_exceptions(lease):
                    if inspect.iscoroutine(result := handler(lease.job)):
                        result.close()
                        raise HandlerTypeError("the handler is `async def`; use `netchan.aio.Worker` for it")
                    self._done(lease, result)

        def work_beside() -> None:
            try:
                work()
            except BaseException as error:
                errors.append(error)

        errors: list[BaseException] = []
        threads: list[threading.Thread] = []  # an executor refuses work once the main thread has ended
        with self._lock:
            self._session.start(concurrency)
        with self:
            try:
                for number in range(1, concurrency):
                    thread = threading.Thread(target=work_beside, name=f"netchan job {number}")
                    thread.start()
                    threads.append(thread)
                work()
            finally:
                self.stop()
                for thread in threads:
                    thread.join()
            if errors:
                raise errors[0]
        if self._session.gap:
            raise self._session.gap


class Caller(CallerBase, Threaded[CallerSession]):
    """Sends jobs to workers, and returns their results."""

    def call(
        self, payload: Value, *, key: Bytes | None = None, headers: Headers = (), timeout: float | None = None
    ) -> Any:
        """Return the job's result, or raise `CallFailed`. After `Timeout` the job may still be done.

        The result is bytes, or with `json` the decoded value.
        """
        with self._calling(payload, key, headers) as call:
            return self._result(self._wait(call.poll, timeout, "a result"))
