"""The client for asyncio. Its requests run in the client's threads, and never in the loop's."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterable, Sequence
from datetime import timedelta
from functools import partial
from typing import Self, Unpack

from . import _outbox
from ._base import BaseClient, BaseQueue, Batch, State, only, record_of
from ._handlers import Around, Handle, Handler
from ._outbox import AsyncTransaction
from ._records import Added, JobOptions, JobStatus, NewJob, QueueSettings, Record
from ._runs import AsyncWorkflows
from ._sender import RECORDS, Result
from ._signals import SIGNAL_CHECK, require_main_thread, stopping_at_signals
from ._worker import GRACE, Supervisor
from ._workflow import Workflow


class AsyncClient(BaseClient):
    """The methods are those of `Client`, which documents them.

    It connects at its first call, so it can be created before an event loop or a fork.
    """

    def queue(self, name: str, *, group: str | None = None) -> AsyncQueue:
        return AsyncQueue(self, name, group)

    def workflows(self, name: str, workflows: Iterable[Workflow] = ()) -> AsyncWorkflows:
        return AsyncWorkflows(self, name, workflows)

    def start(
        self, *handles: Handle, around: Around | None = None, grace: float | timedelta = GRACE
    ) -> AsyncWorker:
        supervisor = self._supervisor(handles, around, grace, asyncio.get_running_loop())
        supervisor.start()
        return AsyncWorker(supervisor)

    async def work(
        self, *handles: Handle, around: Around | None = None, grace: float | timedelta = GRACE
    ) -> None:
        """Cancelling the call also stops the worker, with its grace period."""
        require_main_thread()
        supervisor = self._supervisor(handles, around, grace, asyncio.get_running_loop())
        with stopping_at_signals(supervisor):
            async with AsyncWorker(supervisor) as worker:
                supervisor.start()
                await worker.wait()

    async def drain(
        self, *handles: Handle, around: Around | None = None, grace: float | timedelta = GRACE
    ) -> int:
        loop = asyncio.get_running_loop()
        supervisor = self._supervisor(handles, around, grace, loop, drains=True)
        async with AsyncWorker(supervisor) as worker:
            self._state().http.threads.run(supervisor.drain)
            await worker.wait()
        return supervisor.result()

    async def close(self) -> None:
        state = self._state()
        await asyncio.wrap_future(state.http.threads.submit(state.close))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _state(self) -> State:
        self._settings.loop = asyncio.get_running_loop()
        return super()._state()

    async def _call[T](self, call: Callable[[float], T]) -> T:
        began = time.monotonic()
        return await asyncio.wrap_future(self._state().async_calls.submit(partial(call, began)))


class AsyncQueue(BaseQueue):
    """The methods are those of `Queue`. `tx` may be an async connection or session too."""

    _client: AsyncClient

    async def declare(self, **settings: Unpack[QueueSettings]) -> None:
        await self._client._call(partial(self._declare, settings))

    async def add(
        self, data: object, *, tx: AsyncTransaction | None = None, **options: Unpack[JobOptions]
    ) -> Added:
        record = record_of(self.name, NewJob(data, **options), is_for_outbox=tx is not None)
        return only(*await self._send([record], tx))

    async def add_many(
        self, jobs: Iterable[NewJob], *, tx: AsyncTransaction | None = None
    ) -> list[Added]:
        batch = Batch(self.name, jobs, is_for_outbox=tx is not None)
        return batch.outcome(await self._send(batch.records, tx) if batch.records else [])

    async def cancel(
        self, id: str, *, idempotency_key: str | None = None, tx: AsyncTransaction | None = None
    ) -> None:
        only(*await self._send([self._cancellation(id, idempotency_key)], tx))

    async def get(self, id: str) -> JobStatus | None:
        return await self._client._call(partial(self._get, id))

    def start(
        self,
        handler: Handler,
        *,
        concurrency: int = 1,
        around: Around | None = None,
        grace: float | timedelta = GRACE,
    ) -> AsyncWorker:
        handle = self._handle_group(handler, concurrency)
        return self._client.start(handle, around=around, grace=grace)

    async def work(
        self,
        handler: Handler,
        *,
        concurrency: int = 1,
        around: Around | None = None,
        grace: float | timedelta = GRACE,
    ) -> None:
        handle = self._handle_group(handler, concurrency)
        await self._client.work(handle, around=around, grace=grace)

    async def drain(
        self,
        handler: Handler,
        *,
        concurrency: int = 1,
        around: Around | None = None,
        grace: float | timedelta = GRACE,
    ) -> int:
        handle = self._handle_group(handler, concurrency)
        return await self._client.drain(handle, around=around, grace=grace)

    async def _send(
        self, records: Sequence[Record], tx: AsyncTransaction | None
    ) -> Sequence[Result]:
        if tx is None:
            return await self._client._state().sender(self.name, RECORDS).send_async(records)
        await _outbox.insert_async(tx, self.name, records)
        return [Added(None, False)] * len(records)


class AsyncWorker:
    """The methods are those of `Worker`. It also ends with its event loop."""

    def __init__(self, supervisor: Supervisor) -> None:
        self._supervisor = supervisor
        loop, ended = asyncio.get_running_loop(), asyncio.Event()

        def announce(_: object) -> None:
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                loop.call_soon_threadsafe(ended.set)

        supervisor.ended.add_done_callback(announce)
        # `asyncio.run` cancels this task at its end, together with those of the handlers.
        self._ended, self._watch = ended, loop.create_task(ended.wait())
        self._watch.add_done_callback(lambda _: supervisor.abort())

    def stop(self) -> None:
        self._supervisor.stop()

    async def wait(self) -> None:
        self._supervisor.is_awaited = True
        while not self._ended.is_set():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(SIGNAL_CHECK):
                    await self._ended.wait()
        self._supervisor.result()

    async def close(self) -> None:
        self.stop()
        await self.wait()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
