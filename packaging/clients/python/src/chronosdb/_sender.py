"""Lets the concurrent calls of `add` and `cancel` on one queue share requests."""

import asyncio
import copy
import time
from dataclasses import dataclass

from ._errors import ChronosError, InvalidError, UnavailableError
from ._http import ATTEMPT_TIMEOUT, Backoff, Http, queue_path
from ._records import Added, Record

RECORDS_MAX = 1000  # the server's limit for a request
_BYTES_MAX = 1 << 20  # of a request with several records


@dataclass(slots=True)
class _Call:
    record: Record
    deadline: float
    result: asyncio.Future[Added]

    def fail(self, error: ChronosError) -> None:
        if not self.result.done():
            self.result.set_exception(copy.copy(error))  # Each caller gets its own traceback.


class Sender:
    """Has one request under way. The calls that arrive meanwhile form the next one.

    A call keeps its place until it has a result, so a retry is never overtaken by a later call
    with its ID or its key. Each call has a waiting caller, and ends at its deadline.
    """

    def __init__(self, http: Http, queue: str) -> None:
        self._http, self._path = http, queue_path(queue, "records")
        self._calls: list[_Call] = []
        self._task: asyncio.Task[None] | None = None

    def send(self, record: Record) -> asyncio.Future[Added]:
        deadline = time.monotonic() + self._http.settings.timeout
        call = _Call(record, deadline, asyncio.get_running_loop().create_future())
        self._calls.append(call)
        if self._task is None:
            self._task = asyncio.create_task(self._run())
        return call.result

    async def finish(self) -> None:
        if self._task:
            await asyncio.wait([self._task])

    async def _run(self) -> None:
        try:
            await self._send_all()
        except Exception as error:  # No caller may wait forever, whatever a server has sent.
            for call in self._calls:
                call.fail(ChronosError(f"the request has failed with {type(error).__name__}"))
        finally:
            self._calls, self._task = [], None

    async def _send_all(self) -> None:
        limit, backoff = RECORDS_MAX, Backoff()
        while batch := self._next_batch(limit):
            try:
                await self._attempt(batch)
                limit, backoff = min(2 * limit, RECORDS_MAX), Backoff()
            except UnavailableError as error:
                pause = backoff.after(error)
                for call in self._calls:
                    if call.deadline <= time.monotonic() + pause:
                        call.fail(error)
                await asyncio.sleep(pause)
            except ChronosError as error:
                if isinstance(error, InvalidError) and len(batch) > 1:
                    limit = len(batch) // 2  # Halve the request until the culprit is alone.
                else:
                    for call in batch:
                        call.fail(error)

    def _next_batch(self, limit: int) -> list[_Call]:
        """Returns the oldest calls, without those that must wait for an earlier one."""
        self._calls = [call for call in self._calls if not call.result.done()]
        batch: list[_Call] = []
        size = 0
        ids: set[str | None] = set()  # The server refuses a request that has an ID twice.
        held_keys: set[bytes | None] = set()
        for call in self._calls:
            record = call.record
            if (record.id and record.id in ids) or (record.key and record.key in held_keys):
                held_keys.add(record.key)
            else:
                size += len(record.body)
                if batch and (len(batch) == limit or size > _BYTES_MAX):
                    break
                batch.append(call)
            ids.add(record.id)
        return batch

    async def _attempt(self, batch: list[_Call]) -> None:
        # A single record goes without a list, so that an error does not name an index.
        body = b",".join(call.record.body for call in batch)
        body = body if len(batch) == 1 else b'{"records":[%s]}' % body
        seconds = min(ATTEMPT_TIMEOUT, batch[-1].deadline - time.monotonic())
        try:
            receipts = (await self._http.attempt(self._path, body, seconds))["receipts"]
            failure = None
        except ChronosError as error:
            receipts, failure = error._receipts, error
        if receipts or not failure:
            for call, receipt in zip(batch, receipts, strict=True):
                if "error" not in receipt and not call.result.done():
                    call.result.set_result(Added._of(receipt))
        if failure:
            raise failure
