"""The client for asyncio. It owns every rule, and the blocking client only calls it."""

import asyncio
from collections.abc import Iterable, Sequence
from datetime import timedelta
from typing import Self, Unpack
from urllib.parse import urlencode

from . import _records
from ._errors import BatchError, ChronosError, InvalidError
from ._handlers import Handler, Threads
from ._http import Http, queue_path
from ._records import Added, JobOptions, JobStatus, NewJob, QueueSettings, Record
from ._sender import Sender
from ._settings import DEFAULT_URL, ClientOptions, Settings
from ._signals import require_main_thread, stopping_at_signals
from ._worker import GRACE, AsyncWorker


class _Connections:
    """What a client has in one event loop."""

    def __init__(self, settings: Settings) -> None:
        self.http = Http(settings)
        self.senders: dict[str, Sender] = {}  # by queue


class AsyncClient:
    """A client of one server, or of a cluster with a URL for each broker.

    It connects at its first call, so it can be created before an event loop or a fork.
    """

    def __init__(
        self, url: str | Sequence[str] = DEFAULT_URL, **options: Unpack[ClientOptions]
    ) -> None:
        self._settings = Settings(url, options)
        self._by_loop: dict[asyncio.AbstractEventLoop, _Connections] = {}

    def queue(self, name: str, *, group: str | None = None) -> "AsyncQueue":
        """Names a queue. Queues with the same `group` share their workers and their settings."""
        return AsyncQueue(self, name, name if group is None else group)

    async def close(self) -> None:
        """Finishes the calls of `add`, and closes the connections. A later call opens new ones."""
        # The senders stay, so that a call that comes meanwhile overtakes none of theirs.
        if connections := self._by_loop.get(asyncio.get_running_loop()):
            if results := [r for sender in connections.senders.values() for r in sender.results()]:
                await asyncio.wait(results)
            await connections.http.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _connections(self) -> _Connections:
        loop = asyncio.get_running_loop()
        if loop not in self._by_loop:
            for other in list(self._by_loop):
                if other.is_closed():
                    self._by_loop.pop(other, None)
            self._by_loop[loop] = _Connections(self._settings)
        return self._by_loop[loop]


class AsyncQueue:
    """The methods are those of `Queue`, which documents them."""

    def __init__(self, client: AsyncClient, name: str, group: str) -> None:
        for one in name, group:
            if not isinstance(one, str) or one in ("", ".", ".."):
                raise InvalidError(f"{one!r} cannot be the name of a queue or of a group")
        self._client, self.name, self.group = client, name, group

    async def declare(self, **settings: Unpack[QueueSettings]) -> None:
        http, priorities = self._client._connections().http, settings.get("priorities")
        limits = None if priorities is None else {"priorities": _records.priority_list(priorities)}
        names = {"name": self.name, "group": self.group, "update": True}
        await http.call("queues", _records.queue_fields(settings) | names)
        if limits:
            await http.call(queue_path(self.group, "limits"), limits)

    async def add(self, data: object, **options: Unpack[JobOptions]) -> Added:
        return await self._send(_records.job_record(NewJob(data, **options)))

    async def add_many(self, jobs: Iterable[NewJob]) -> list[Added]:
        encoded = [_encode(job) for job in jobs]  # If this raises, nothing has been sent.
        calls = [self._send(one) if isinstance(one, Record) else _refuse(one) for one in encoded]
        results: list[Added | ChronosError] = []
        for result in await asyncio.gather(*calls, return_exceptions=True):
            if not isinstance(result, Added | ChronosError):
                raise result
            results.append(result)
        added = [result for result in results if isinstance(result, Added)]
        for index, result in enumerate(results):
            if isinstance(result, ChronosError):
                count = f"{len(results) - len(added)} of {len(results)} jobs have failed"
                error = BatchError(f"{count}, first the one at index {index}: {result}")
                error.results = results
                raise error from result
        return added

    async def cancel(self, id: str) -> None:
        await self._send(_records.cancel_record(id))

    async def get(self, id: str) -> JobStatus | None:
        query = {"topic": self.name, "id": _records.require_text("id", id)}
        path = "schedules/history?" + urlencode(query)
        return _records.status_of(await self._client._connections().http.call(path))

    def start(
        self, handler: Handler, *, concurrency: int = 1, grace: float | timedelta = GRACE
    ) -> AsyncWorker:
        return AsyncWorker(self._client._settings, self.group, handler, concurrency, grace)

    async def work(
        self, handler: Handler, *, concurrency: int = 1, grace: float | timedelta = GRACE
    ) -> None:
        """Cancelling the call also stops the worker, with its grace period."""
        require_main_thread()
        worker = self.start(handler, concurrency=concurrency, grace=grace)
        with stopping_at_signals(worker):
            async with worker:
                await worker.wait()

    async def drain(self, handler: Handler) -> int:
        return await self._drain(handler, Threads(1))

    async def _drain(self, handler: Handler, threads: Threads) -> int:
        settings = self._client._settings
        worker = AsyncWorker(settings, self.group, handler, 1, 0, drains=True, threads=threads)
        async with worker:
            await worker.wait()
        return worker._count

    def _send(self, record: Record) -> asyncio.Future[Added]:
        connections = self._client._connections()
        if self.name not in connections.senders:
            connections.senders[self.name] = Sender(connections.http, self.name)
        return connections.senders[self.name].send(record)


def _encode(job: NewJob) -> Record | InvalidError:
    try:
        return _records.job_record(job)
    except InvalidError as error:
        return error


def _refuse(error: InvalidError) -> asyncio.Future[Added]:
    result: asyncio.Future[Added] = asyncio.get_running_loop().create_future()
    result.set_exception(error)
    return result
