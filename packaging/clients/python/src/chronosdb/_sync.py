"""The blocking client. It runs the calls of `AsyncClient` on one event loop for the process."""

import asyncio
import concurrent.futures
import os
import threading
import weakref
from collections.abc import Coroutine, Iterable, Sequence
from datetime import timedelta
from typing import Any, Self, TypeVar, Unpack

from ._async import AsyncClient, AsyncQueue
from ._errors import InvalidError
from ._handlers import Handler, Threads
from ._records import Added, JobOptions, JobStatus, NewJob, QueueSettings
from ._settings import DEFAULT_URL, ClientOptions
from ._signals import require_main_thread, stopping_at_signals
from ._worker import GRACE, AsyncWorker

_T = TypeVar("_T")


class _Background:
    """An event loop in a thread, which starts at the first call."""

    def __init__(self) -> None:
        self.forget()

    def forget(self) -> None:
        """A forked child has no thread, so it starts its own loop, with its own connections."""
        self._lock = threading.Lock()
        self.loop: asyncio.AbstractEventLoop | None = None
        self.thread: threading.Thread | None = None

    def submit(self, call: Coroutine[Any, Any, _T]) -> concurrent.futures.Future[_T]:
        if threading.current_thread() is self.thread:
            call.close()
            raise InvalidError("an async handler cannot call Client; use AsyncClient, or plain def")
        with self._lock:
            if self.loop is None:
                self.loop = asyncio.new_event_loop()
                self.thread = threading.Thread(
                    None, self.loop.run_forever, "chronosdb", daemon=True
                )
                self.thread.start()
        return asyncio.run_coroutine_threadsafe(call, self.loop)

    def run(self, call: Coroutine[Any, Any, _T]) -> _T:
        future = self.submit(call)
        try:
            return future.result()
        finally:
            future.cancel()  # after Ctrl-C


_background = _Background()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_background.forget)


def _release(client: AsyncClient) -> None:
    """Closes a client that is garbage, or left at exit. That may happen in any thread."""
    if _background.loop in client._by_loop and _background.loop:
        closed = asyncio.run_coroutine_threadsafe(client.close(), _background.loop)
        if not threading.main_thread().is_alive():
            concurrent.futures.wait([closed], timeout=1)


class Client:
    """A client of one server, or of a cluster with a URL for each broker.

    Threads can share it, it survives a fork, and closing it is optional.
    """

    def __init__(
        self, url: str | Sequence[str] = DEFAULT_URL, **options: Unpack[ClientOptions]
    ) -> None:
        self._async = AsyncClient(url, **options)
        weakref.finalize(self, _release, self._async)

    def queue(self, name: str, *, group: str | None = None) -> "Queue":
        """Names a queue. Queues with the same `group` share their workers and their settings."""
        return Queue(self, self._async.queue(name, group=group))

    def close(self) -> None:
        """Finishes the calls of `add`, and closes the connections. A later call opens new ones."""
        _background.run(self._async.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Queue:
    def __init__(self, client: Client, queue: AsyncQueue) -> None:
        self._client = client  # It is closed once nothing refers to it.
        self._async, self.name, self.group = queue, queue.name, queue.group

    def declare(self, **settings: Unpack[QueueSettings]) -> None:
        """Creates the queue, or changes the given settings. A setting that is left out stays."""
        _background.run(self._async.declare(**settings))

    def add(self, data: object, **options: Unpack[JobOptions]) -> Added:
        """Adds a job, and returns once it is durable. Bytes are stored as they are, else JSON."""
        return _background.run(self._async.add(data, **options))

    def add_many(self, jobs: Iterable[NewJob]) -> list[Added]:
        """Adds jobs in order. It is no transaction: `BatchError` says which ones are stored."""
        # A generator may use the caller's database connection, so it runs in the caller's thread.
        return _background.run(self._async.add_many(list(jobs)))

    def cancel(self, id: str) -> None:
        """Cancels the job with an ID in any state, even a running one. `get` shows the effect."""
        _background.run(self._async.cancel(id))

    def get(self, id: str) -> JobStatus | None:
        """Looks a job up by its ID. By default, the result is `None` from 7 days after its end."""
        return _background.run(self._async.get(id))

    def start(
        self, handler: Handler, *, concurrency: int = 1, grace: float | timedelta = GRACE
    ) -> "Worker":
        """Starts a worker in the background, which the caller must close."""

        async def start() -> AsyncWorker:
            return self._async.start(handler, concurrency=concurrency, grace=grace)

        return Worker(_background.run(start()))

    def work(
        self, handler: Handler, *, concurrency: int = 1, grace: float | timedelta = GRACE
    ) -> None:
        """Runs jobs until SIGTERM or SIGINT. A second signal ends the grace period.

        A plain handler runs in a thread, and an `async` one on the event loop. A return completes
        the job, and an exception fails the attempt.
        """
        require_main_thread()
        worker = self.start(handler, concurrency=concurrency, grace=grace)
        with stopping_at_signals(worker._async), worker:
            worker.wait()

    def drain(self, handler: Handler) -> int:
        """Runs the jobs that are ready, one at a time in this thread, and counts the attempts.

        A failed attempt counts too, and raises nothing.
        """
        threads = Threads(0)
        count = _background.submit(self._async._drain(handler, threads))
        count.add_done_callback(lambda _: threads.close())
        try:
            threads.serve()
            return count.result()
        finally:
            count.cancel()


class Worker:
    """Runs a queue's jobs from its creation until it is closed."""

    def __init__(self, worker: AsyncWorker) -> None:
        self._async = worker

    def stop(self) -> None:
        """Begins the shutdown. It may be called from any thread, and from a handler."""
        self._async.stop()

    def wait(self) -> None:
        """Waits for the worker's end, and raises the error that has ended it, if any."""
        _background.run(self._async.wait())

    def close(self) -> None:
        """Stops polling, lets the jobs run for the grace period, and returns the rest."""
        _background.run(self._async.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
