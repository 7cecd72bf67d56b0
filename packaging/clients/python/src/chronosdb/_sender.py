"""Lets the concurrent calls of `add` and `cancel` on one queue share requests."""

import asyncio
import copy
import time
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass

from ._errors import ChronosError, InvalidError, UnavailableError
from ._http import ATTEMPT_TIMEOUT, Backoff, Http, queue_path
from ._records import Added, Json, Record

_RECORDS_MAX = 1000  # the server's limit for a request
_BYTES_MAX = 1 << 20  # of a request with several records


@dataclass(slots=True)
class _Call:
    record: Record
    began: float
    result: asyncio.Future[Added]
    is_in_doubt: bool = False  # An earlier attempt may have stored the record.

    def fail(self, error: ChronosError) -> None:
        if self.is_in_doubt and not isinstance(error, UnavailableError):
            error = UnavailableError(
                f"the call may have taken effect, but its retry has failed: {error}"
            )
        if not self.result.done():
            self.result.set_exception(copy.copy(error))  # Each caller gets its own traceback.


class Sender:
    """Has one request under way. The calls that arrive meanwhile form the next one.

    A call keeps its place until it has a result, so no later call overtakes its retry. While the
    server is away, the client's timeout bounds the waiting calls.
    """

    def __init__(self, http: Http, queue: str) -> None:
        self._http, self._path = http, queue_path(queue, "records")
        self._calls: deque[_Call] = deque()  # the oldest first, including those of the request
        self._stored_at = 0.0  # when the last request succeeded
        self._task: asyncio.Task[None] | None = None

    def send(self, record: Record) -> asyncio.Future[Added]:
        call = _Call(record, time.monotonic(), asyncio.get_running_loop().create_future())
        self._calls.append(call)
        if self._task is None:
            self._task = asyncio.create_task(self._run())
        return call.result

    def results(self) -> list[asyncio.Future[Added]]:
        return [call.result for call in self._calls]

    async def _run(self) -> None:
        try:
            await self._send_all()
        except Exception as error:  # No caller may wait forever, whatever a server has sent.
            for call in self._calls:
                call.fail(ChronosError(f"the request has failed with {type(error).__name__}"))
        finally:
            self._calls.clear()
            self._task = None

    async def _send_all(self) -> None:
        limit, backoff = _RECORDS_MAX, Backoff()
        while batch := self._next_batch(limit):
            try:
                await self._attempt(batch)
                self._stored_at = time.monotonic()
                limit, backoff = min(2 * limit, _RECORDS_MAX), Backoff()
            except UnavailableError as error:
                await self._back_off(backoff, error)
            except ChronosError as error:
                if isinstance(error, InvalidError) and len(batch) > 1:
                    limit = len(batch) // 2  # Halve the request until the culprit is alone.
                else:
                    for call in batch:
                        call.fail(error)

    async def _back_off(self, backoff: Backoff, error: UnavailableError) -> None:
        """Fails the calls whose time ends before the next attempt, and waits for that."""
        pause = backoff.after(error)
        cutoff = time.monotonic() + pause - self._http.settings.timeout
        for call in self._calls:
            # The wait behind requests that have succeeded does not count.
            if max(call.began, self._stored_at) <= cutoff:
                call.fail(error)
        if not all(call.result.done() for call in self._calls):
            backoff.warn_once(error)
            await asyncio.sleep(pause)

    def _next_batch(self, limit: int) -> list[_Call]:
        """Returns the oldest calls. The server refuses a request that repeats an ID."""
        while self._calls and self._calls[0].result.done():
            self._calls.popleft()
        batch: list[_Call] = []
        size = 0
        ids: set[str] = set()
        for call in self._calls:
            if call.result.done():
                continue
            size += len(call.record.body)
            is_full = len(batch) == limit or (batch and size > _BYTES_MAX)
            if is_full or call.record.id in ids:
                break
            if call.record.id is not None:
                ids.add(call.record.id)
            batch.append(call)
        return batch

    async def _attempt(self, batch: list[_Call]) -> None:
        # A single record goes without a list, so that an error does not name an index.
        body = b",".join(call.record.body for call in batch)
        body = body if len(batch) == 1 else b'{"records":[%s]}' % body
        seconds = min(ATTEMPT_TIMEOUT, self._http.settings.timeout)
        try:
            response = await self._http.attempt(self._path, body, seconds)
        except ChronosError as error:
            for call in batch:
                call.is_in_doubt |= error._is_in_doubt
            if error._receipts:
                _resolve(batch, error._receipts)
            raise
        _resolve(batch, response["receipts"])


def _resolve(batch: list[_Call], receipts: Sequence[Json]) -> None:
    for call, receipt in zip(batch, receipts, strict=True):
        if "error" not in receipt and not call.result.done():
            call.result.set_result(Added._of(receipt, call.record))
