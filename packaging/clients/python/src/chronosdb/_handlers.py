"""Calls a handler, in a thread or on an event loop, and translates its result."""

import asyncio
import contextlib
import contextvars
import inspect
import math
import sys
import threading
import traceback
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from dataclasses import dataclass, field
from typing import Any

from . import _chain
from ._errors import InvalidError
from ._job import Job, StopReason
from ._records import Json
from ._threads import spare_loop
from ._verdict import judge, reason_of

type Handler = Callable[[Job], object]
type Around = Callable[[Job], AbstractContextManager[Any] | AbstractAsyncContextManager[Any]]


@dataclass(frozen=True, slots=True)
class Handle:
    """A queue with its handler, for a client's `work`, `start` or `drain`."""

    client: object = field(repr=False)
    group: str
    topic: str | None  # Without one, the handler gets all jobs of the group.
    handler: Handler
    concurrency: int
    has_runs: bool = False  # The queue is a workflow queue.
    is_async: bool = field(init=False, repr=False)

    def __post_init__(self) -> None:
        if not callable(self.handler):
            raise InvalidError("the handler must be a function that takes a job")
        if has_yield(self.handler):
            raise InvalidError("the handler has a yield, so a call would not run it; remove that")
        if type(self.concurrency) is not int or self.concurrency < 1:
            raise InvalidError(f"concurrency is {self.concurrency!r}; give a number from 1")
        object.__setattr__(self, "is_async", inspect.iscoroutinefunction(self.handler))


class Attempt:
    """A job in the hands of a worker. As a context manager, it notes the handler's exception."""

    def __init__(self, fields: Json, handle: Handle | None) -> None:
        self.job = job = Job(fields)
        self.receipt: str = fields["receipt"]
        self.position, self.handle = (job.topic, job.partition, job.offset), handle
        self.is_locked = True  # The worker still holds the lock, and renews it.
        self.expiry = self.renew_at = math.inf
        self.is_suspect: bool = fields.get("suspect", False)  # It may have crashed a worker.
        self.timeout = math.inf
        self.has_begun = self.is_stuck = False
        self._thread = 0
        self.error: BaseException | None = None
        self.task: asyncio.Task[Any] | None = None  # set while the handler's coroutine runs

    def begin(self) -> None:
        # With the reverse order in `stop`, no handler begins after a stop that has not seen it.
        self.has_begun, self._thread = True, threading.get_ident()
        self.job.check()
        _chain.running.set(self.job)

    def stack(self) -> str:
        """Shows where the running handler is."""
        frames = []
        step: Any = self.task and self.task.get_coro()
        while (frame := getattr(step, "cr_frame", None)) and not step.cr_running:
            frames.append((frame, frame.f_lineno))
            step = step.cr_await
        if not frames and (frame := sys._current_frames().get(self._thread)):
            frames = list(traceback.walk_stack(frame))[::-1]
        return "".join(traceback.StackSummary.extract(iter(frames)).format())

    def stop(self, reason: StopReason) -> None:
        if not self.job.stop_reason:
            self.job._stop(reason)
            if task := self.task:
                with contextlib.suppress(RuntimeError):  # The loop is closed.
                    task.get_loop().call_soon_threadsafe(task.cancel)

    def __enter__(self) -> None:
        pass

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        self.error = error


class Caller:
    """Calls handlers inside the hook. It leaves the outcome in `Attempt.error`.

    The exception of a handler counts even if the hook swallows it, and one of the hook replaces it.
    """

    def __init__(
        self,
        around: Around | None,
        loop: asyncio.AbstractEventLoop | None,
        context: contextvars.Context,
    ) -> None:
        if around is not None and (not callable(around) or has_yield(around)):
            advice = "give a function of the job that is decorated with @contextmanager"
            raise InvalidError(f"around does not return a context manager; {advice}")
        self._around, self._loop, self._context = around, loop, context

    def loop(self) -> asyncio.AbstractEventLoop:
        return self._loop or spare_loop.get()

    def call(self, attempt: Attempt, handler: Handler) -> None:
        self._context.copy().run(self._call, attempt, handler)

    def start_task(self, attempt: Attempt, handler: Handler) -> asyncio.Task[None]:
        loop = asyncio.get_running_loop()
        return loop.create_task(self._call_async(attempt, handler), context=self._context.copy())

    def _call(self, attempt: Attempt, handler: Handler) -> None:
        try:
            attempt.begin()
            hook: Any = self._around(attempt.job) if self._around else contextlib.nullcontext()
            with hook, attempt:
                value = handler(attempt.job)
                if inspect.isawaitable(value):  # A lambda may return a coroutine.
                    waiting = _await_for_thread(attempt, value)
                    if raised := asyncio.run_coroutine_threadsafe(waiting, self.loop()).result():
                        raise raised[0]
                else:
                    _refuse_generator(value)
        except BaseException as error:
            attempt.error = error

    async def _call_async(self, attempt: Attempt, handler: Handler) -> None:
        try:
            attempt.task = asyncio.current_task()
            attempt.begin()
            hook: Any = self._around(attempt.job) if self._around else contextlib.nullcontext()
            if hasattr(hook, "__enter__"):
                with hook, attempt:
                    await _run_to_end(handler(attempt.job))
            else:
                async with hook:
                    with attempt:
                        await _run_to_end(handler(attempt.job))
        except BaseException as error:
            attempt.error = error
        finally:
            attempt.task = None


async def _await_for_thread(attempt: Attempt, value: object) -> list[BaseException]:
    """Returns the exception, because SystemExit would end the loop."""
    try:
        attempt.task = asyncio.current_task()
        if attempt.job.stop_reason and inspect.iscoroutine(value):
            value.close()
        attempt.job.check()
        await _run_to_end(value)
    except BaseException as error:
        return [error]
    finally:
        attempt.task = None
    return []


async def _run_to_end(value: object) -> None:
    while value is not None and inspect.isawaitable(value):
        value = await value
    _refuse_generator(value)


def _refuse_generator(value: object) -> None:
    if inspect.isgenerator(value) or inspect.isasyncgen(value):
        raise TypeError("the handler has returned a generator, which has not run; remove the yield")


def has_yield(function: object) -> bool:
    return inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function)


def settlement_of(error: BaseException) -> tuple[str, Json]:
    """Returns the route and the fields that report a handler's exception."""
    kind, delay, _ = judge(error)
    if kind == "defer":
        return "defer", {"in": delay}
    fields: Json = {"reason": reason_of(error)}
    if kind == "final":
        fields["final"] = True
    elif delay is not None:
        fields["retry_in"] = delay
    return "fail", fields
