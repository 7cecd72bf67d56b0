"""The client for asyncio. Its requests run in the client's threads, and never in the loop's."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterable, Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Self, Unpack

from . import _outbox
from ._base import BaseClient, BaseQueue, Batch, State, only, record_of
from ._errors import ChronosError
from ._handlers import Around, Handle, Handler
from ._outbox import AsyncTransaction
from ._records import Added, Duration, JobOptions, JobStatus, NewJob, QueueSettings, Record
from ._runs import (
    RUNS,
    AddedRun,
    BaseWorkflows,
    Request,
    RunOutcome,
    RunStatus,
    WorkerOptions,
    WorkflowSettings,
    deadline_of,
    signal_request,
    start_request,
)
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


class AsyncWorkflows(BaseWorkflows):
    """The methods are those of `Workflows`."""

    _client: AsyncClient

    async def declare(self, **settings: Unpack[WorkflowSettings]) -> None:
        await self._client._call(partial(self._declare, settings))

    async def add(
        self,
        workflow: Workflow | str,
        data: object = None,
        *,
        id: str | None = None,
        delay: Duration | None = None,
        at: datetime | None = None,
        tx: AsyncTransaction | None = None,
    ) -> AddedRun:
        request = start_request(workflow, data, id, delay, at)
        return AddedRun(request.id, await self._send(request, tx) == "duplicate")

    async def signal(
        self,
        id: str,
        name: str,
        data: object = None,
        *,
        idempotency_key: str | None = None,
        tx: AsyncTransaction | None = None,
    ) -> RunOutcome:
        return await self._send(signal_request(id, name, data, idempotency_key), tx)

    async def cancel(
        self, id: str, reason: str = "", *, tx: AsyncTransaction | None = None
    ) -> RunOutcome:
        return await self._send(Request("cancel", id, reason), tx)

    async def retry(self, id: str) -> RunOutcome:
        return await self._send(Request("retry", id, ""))

    async def terminate(self, id: str, reason: str = "") -> RunOutcome:
        return await self._send(Request("terminate", id, reason))

    async def _send(self, request: Request, tx: AsyncTransaction | None = None) -> RunOutcome:
        if tx is not None:
            await _outbox.insert_async(tx, self.name, [request.row(self.name)])
            return "done"
        [result] = (
            await self._client._state().sender(self.name, RUNS).send_async([request.record()])
        )
        if isinstance(result, ChronosError):
            raise result
        return result

    async def get(self, id: str) -> RunStatus | None:
        return await self._client._call(partial(self._get, id))

    async def result(self, id: str, *, timeout: Duration | None = None) -> Any:  # noqa: ASYNC109
        poll = partial(self._poll_result, id, deadline_of(timeout))
        threads = self._client._state().http.threads  # Waiters must not hold up the other calls.
        while not (found := await asyncio.wrap_future(threads.submit(poll))):
            pass
        return found[0]

    def start(self, **options: Unpack[WorkerOptions]) -> AsyncWorker:
        handle, rest = self._worker(options)
        return self._client.start(handle, **rest)

    async def work(self, **options: Unpack[WorkerOptions]) -> None:
        handle, rest = self._worker(options)
        await self._client.work(handle, **rest)

    async def drain(self, **options: Unpack[WorkerOptions]) -> int:
        handle, rest = self._worker(options)
        return await self._client.drain(handle, **rest)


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
