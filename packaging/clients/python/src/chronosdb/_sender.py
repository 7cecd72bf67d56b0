"""Lets the concurrent calls of `add`, `cancel` and `signal` on one queue share requests."""

import asyncio
import contextlib
import copy
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from ._errors import ChronosError, InvalidError, UnavailableError
from ._http import Http, queue_path
from ._records import Added, Json, Record

type Result = Added | ChronosError

_RECORDS_MAX = 1000  # the server's limit for a request
_BYTES_MAX = 1 << 20  # of a request with several records


@dataclass(frozen=True, slots=True)
class Route[T]:
    """A route of a queue that takes a list, and responds with a receipt for each element."""

    name: str
    body_of: Callable[[list[bytes]], bytes]
    receipts: str  # the field of the response
    result_of: Callable[[Json, Record], T]


def _records_body(records: list[bytes]) -> bytes:
    # A single record goes without a list, so that an error does not name an index.
    return records[0] if len(records) == 1 else b'{"records":[%s]}' % b",".join(records)


RECORDS = Route("records", _records_body, "receipts", Added._of)


class _Ticket:
    """One call of the application. It waits for the future, or else for the lock's release."""

    def __init__(self, records: Sequence[Record], future: asyncio.Future[None] | None) -> None:
        self.began, self.future, self.ready = time.monotonic(), future, threading.Lock()
        self.ready.acquire()
        self.results: dict[int, Any] = {}
        self.size = len(records)
        self.is_over = False  # It has all results, or its caller has left.

    def outcome(self) -> list[Any]:
        return [self.results[index] for index in range(self.size)]


@dataclass(slots=True)
class _Entry:
    record: Record
    ticket: _Ticket
    index: int
    is_in_doubt: bool = False  # An earlier attempt may have stored the record.

    def is_over(self) -> bool:
        return self.ticket.is_over or self.index in self.ticket.results


class Sender[T]:
    """Has one request under way. The records that arrive meanwhile form the next one.

    A record keeps its place until it has a result, so no later one overtakes its retry. While the
    server is away, the client's timeout bounds the waiting records.

    One thread at a time sends for all. A blocking caller that finds none does so itself until it
    has its results, and leaves the rest to a thread of the client.
    """

    def __init__(self, http: Http, queue: str, route: Route[T]) -> None:
        self._http, self._queue, self._route = http, queue, route
        self._path = queue_path(queue, route.name)
        self._lock = threading.Lock()
        self._progress = threading.Condition(self._lock)
        self._entries: deque[_Entry] = deque()  # the oldest first, including those of the request
        self._is_sending = False
        self._inside: set[int] = set()  # the threads that send or wait

        # These belong to the thread that sends.
        self._limit, self._backoff = _RECORDS_MAX, http.backoff()
        self._resume_at = 0.0
        self._answered_at = 0.0  # when a server last stored or refused a request
        self._finished: list[_Ticket] = []  # whose callers are not yet woken

    def send(self, records: Sequence[Record]) -> list[T | ChronosError]:
        if (thread := threading.get_ident()) in self._inside:
            # A handler of signals or of log lines would wait for the call that it has interrupted.
            return Sender(self._http, self._queue, self._route).send(records)
        ticket, sends = _Ticket(records, None), False
        try:
            self._inside.add(thread)
            with self._lock:
                self._enqueue(ticket, records)
                sends, self._is_sending = not self._is_sending, True
            while sends and not ticket.is_over:
                _wake(self._finished)
                self._step()
            if not sends:
                ticket.ready.acquire()
            return ticket.outcome()
        finally:  # also after Ctrl-C, or a timeout of gevent
            ticket.is_over = True
            if sends:
                self._hand_over()
            self._inside.discard(thread)

    async def send_async(self, records: Sequence[Record]) -> list[T | ChronosError]:
        loop = asyncio.get_running_loop()
        future: asyncio.Future[None] = loop.create_future()
        ticket = _Ticket(records, future)
        with self._lock:
            self._enqueue(ticket, records)
            if not self._is_sending:  # The tasks that run until then share the request.
                loop.call_soon(self._start)
        try:
            await future
            return ticket.outcome()
        finally:
            ticket.is_over = True

    def flush(self) -> None:
        """Waits for the calls that have begun."""
        self._start()
        with self._lock:
            for ticket in {entry.ticket for entry in self._entries}:
                while not ticket.is_over:
                    self._progress.wait()

    def _enqueue(self, ticket: _Ticket, records: Sequence[Record]) -> None:
        self._entries.extend([_Entry(record, ticket, i) for i, record in enumerate(records)])

    def _start(self) -> None:
        with self._lock:
            if self._is_sending:
                return
            self._is_sending = True
        self._hand_over()

    def _hand_over(self) -> None:
        if self._goes_on():
            try:
                self._http.threads.run(self._send_all)
            except RuntimeError:  # The process cannot start a thread.
                self._send_all()

    def _send_all(self) -> None:
        self._inside.add(thread := threading.get_ident())
        while self._goes_on():
            try:
                self._step()
            except Exception as error:  # No caller may wait forever, whatever has gone wrong.
                failure = ChronosError(f"the request has failed with {type(error).__name__}")
                self._fail(self._next_batch(), failure)
        self._inside.discard(thread)

    def _goes_on(self) -> bool:
        """Gives up the role of the sender if nothing is left, and only then wakes the callers.

        Otherwise the first of them to call again would get a request to itself.
        """
        with self._lock:
            while self._entries and self._entries[0].is_over():
                self._entries.popleft()
            self._progress.notify_all()
            goes_on = self._is_sending = bool(self._entries)
            if not goes_on and self._resume_at:
                self._forget_trouble()
            finished, self._finished = self._finished, []
        _wake(finished)
        return goes_on

    def _forget_trouble(self) -> None:
        self._backoff, self._resume_at = self._http.backoff(), 0.0

    def _step(self) -> None:
        """Makes one attempt."""
        if (pause := self._resume_at - time.monotonic()) > 0:
            time.sleep(pause)
        if not (batch := self._next_batch()):
            return
        try:
            self._attempt(batch)
            self._answered_at, self._limit = time.monotonic(), min(2 * self._limit, _RECORDS_MAX)
            if self._resume_at:
                self._forget_trouble()
        except UnavailableError as error:
            self._back_off(error)
        except ChronosError as error:
            self._answered_at = time.monotonic()
            if isinstance(error, InvalidError) and len(batch) > 1:
                self._limit = len(batch) // 2  # Halve the request until the culprit is alone.
            else:
                self._fail(batch, error)

    def _back_off(self, error: UnavailableError) -> None:
        """Fails the records whose time is too short for the next attempt."""
        self._resume_at = time.monotonic() + self._backoff.pause()
        cutoff = self._resume_at + self._backoff.least()
        with self._lock:
            waiting = [entry for entry in self._entries if not entry.is_over()]
        late = [entry for entry in waiting if self._deadline_of(entry) < cutoff]
        self._fail(late, error)
        if len(late) < len(waiting):
            self._backoff.warn_once(error)
        else:
            self._forget_trouble()

    def _deadline_of(self, entry: _Entry) -> float:
        """The wait behind requests that a server has answered does not count."""
        return max(entry.ticket.began, self._answered_at) + self._http.settings.timeout

    def _next_batch(self) -> list[_Entry]:
        """Returns the oldest records. The server refuses a request that repeats an ID."""
        batch: list[_Entry] = []
        size = 0
        ids: set[str] = set()
        with self._lock:
            while self._entries and self._entries[0].is_over():
                self._entries.popleft()
            for entry in self._entries:
                if entry.is_over():
                    continue
                size += len(entry.record.body)
                is_full = len(batch) == self._limit or (batch and size > _BYTES_MAX)
                if is_full or entry.record.id in ids:
                    break
                if entry.record.id is not None:
                    ids.add(entry.record.id)
                batch.append(entry)
        return batch

    def _attempt(self, batch: list[_Entry]) -> None:
        body = self._route.body_of([entry.record.body for entry in batch])
        seconds = self._backoff.share(self._deadline_of(batch[0]))
        try:
            response = self._http.attempt(self._path, body, seconds, self._backoff)
        except BaseException as error:
            # Anything else has interrupted the request, and the next sender repeats it.
            is_in_doubt = not isinstance(error, ChronosError) or error._is_in_doubt
            for entry in batch:
                entry.is_in_doubt |= is_in_doubt
            if isinstance(error, ChronosError) and error._receipts:
                self._resolve(batch, error._receipts)
            raise
        self._resolve(batch, response[self._route.receipts])

    def _resolve(self, batch: list[_Entry], receipts: Sequence[Json]) -> None:
        try:
            for entry, receipt in zip(batch, receipts, strict=True):
                if "error" not in receipt:
                    self._settle(entry, self._route.result_of(receipt, entry.record))
        except (LookupError, TypeError, ValueError) as error:
            raise ChronosError(f"the response is malformed ({type(error).__name__})") from None

    def _fail(self, entries: list[_Entry], error: ChronosError) -> None:
        unknown = UnavailableError(
            f"the call may have taken effect, but its retry has failed: {error}"
        )
        for entry in entries:
            is_misleading = entry.is_in_doubt and not isinstance(error, UnavailableError)
            # Each caller gets its own traceback.
            self._settle(entry, copy.copy(unknown if is_misleading else error))

    def _settle(self, entry: _Entry, result: T | ChronosError) -> None:
        ticket = entry.ticket
        ticket.results.setdefault(entry.index, result)
        if len(ticket.results) == ticket.size and not ticket.is_over:
            self._finished.append(ticket)
            ticket.is_over = True


def _wake(tickets: list[_Ticket]) -> None:
    """Empties the list. It wakes each event loop only once, because that takes a system call."""
    futures: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
    for ticket in tickets:
        if ticket.future:
            futures.setdefault(ticket.future.get_loop(), []).append(ticket.future)
        elif ticket.ready.locked():
            ticket.ready.release()
    tickets.clear()
    for loop, some in futures.items():
        with contextlib.suppress(RuntimeError):  # The loop is closed.
            loop.call_soon_threadsafe(_set_all, some)


def _set_all(futures: list[asyncio.Future[None]]) -> None:
    for future in futures:
        if not future.done():
            future.set_result(None)
