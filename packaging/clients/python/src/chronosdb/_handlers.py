"""Calls a handler, on the event loop or in a thread, and translates its result."""

import asyncio
import contextlib
import inspect
import queue
import threading
import traceback
from collections.abc import Callable
from typing import TypeAlias

from ._job import Defer, FinalError, Job, JobStopped, RetryError, StopReason
from ._records import Json

Handler: TypeAlias = Callable[[Job], object]
Outcome: TypeAlias = tuple[object, BaseException | None]

_REASON_BYTES_MAX = 2048  # what the server keeps


class Threads:
    """Runs blocking handlers. Its threads are daemons, so a stuck one cannot delay an exit.

    With a limit of 0, the owner lends its own thread by calling `serve`.
    """

    def __init__(self, limit: int) -> None:
        self._limit, self._started = limit, 0
        self._calls: queue.SimpleQueue[tuple[Handler, Job, asyncio.Future[Outcome]] | None]
        self._calls = queue.SimpleQueue()

    def submit(self, handler: Handler, job: Job) -> asyncio.Future[Outcome]:
        result: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
        if self._started < self._limit:
            threading.Thread(target=self.serve, name="chronosdb-handler", daemon=True).start()
            self._started += 1
        self._calls.put((handler, job, result))
        return result

    def serve(self) -> None:
        while call := self._calls.get():
            handler, job, result = call
            value, error = None, None
            try:
                job.check()
                value = handler(job)
            except BaseException as raised:
                error = raised
            with contextlib.suppress(RuntimeError):  # The handler has outlived its event loop.
                result.get_loop().call_soon_threadsafe(_resolve, result, (value, error))
            if self._limit == 0 and not isinstance(error, Exception | JobStopped | None):
                raise error  # The owner's thread has got Ctrl-C, or the failure of a test.
        self.close()  # Each thread passes the end on to the next.

    def close(self) -> None:
        self._calls.put(None)


def _resolve(result: asyncio.Future[Outcome], outcome: Outcome) -> None:
    if not result.done():
        result.set_result(outcome)


class Attempt:
    """A job in the hands of its handler."""

    def __init__(self, fields: Json) -> None:
        self.job, self.receipt = Job(fields), fields["receipt"]
        self.is_locked = True  # The worker still holds the lock, and renews it.
        self._task: asyncio.Task[object] | None = None  # set while an async handler runs

    def stop(self, reason: StopReason) -> None:
        if not self.job.stop_reason:
            self.job._stop(reason)
            if self._task:
                self._task.cancel()

    async def run(self, handler: Handler, threads: Threads) -> BaseException | None:
        """Returns what the handler has raised."""
        value: object
        try:
            self.job.check()
            if inspect.iscoroutinefunction(handler):
                value = handler(self.job)
            else:
                value, error = await threads.submit(handler, self.job)
                if not inspect.isawaitable(value):  # A lambda may return a coroutine.
                    return error
            self._task = asyncio.current_task()
            if self._task and self.job.stop_reason:
                self._task.cancel()
            await value
        except BaseException as error:
            return error
        finally:
            self._task = None
        return None


def settlement_of(error: BaseException) -> tuple[str, Json]:
    """Returns the route and the fields that report a handler's exception."""
    if isinstance(error, Defer):
        return "defer", {"in": error.delay}
    fields: Json = {"reason": _reason_of(error)}
    if isinstance(error, FinalError):
        fields["final"] = True
    elif isinstance(error, RetryError):
        fields["retry_in"] = error.delay
    return "fail", fields


def _reason_of(error: BaseException) -> str:
    """Returns the exception and then its traceback, without the middle of a long one."""
    frames = error.__traceback__ and error.__traceback__.tb_next  # The first is this module's.
    summary = traceback.format_exception_only(error)[0].strip()
    whole = "".join(traceback.format_exception(type(error), error, frames)).strip()
    text = f"{summary}\n{whole}".encode(errors="backslashreplace")
    if len(text) > _REASON_BYTES_MAX:
        gap, head = b"\n...\n", _REASON_BYTES_MAX // 4
        text = text[:head] + gap + text[head + len(gap) - _REASON_BYTES_MAX :]
    return text.decode(errors="ignore")
