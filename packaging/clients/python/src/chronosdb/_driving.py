"""Runs a workflow's rules in a thread or on an event loop.

The rules are generators, so that both share them. Each yields what it needs: a future to wait for,
one of the classes below, or None to let other tasks run.
"""

import asyncio
import inspect
import math
import time
from collections.abc import Callable, Generator
from concurrent import futures
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any, NamedTuple

type Steps[T] = Generator[Future[None] | Pause | Settle | Work | None, Any, T]

# asyncio does not tell when tasks rest. News needs two passes of the loop for each nested `gather`.
_SETTLING_PASSES = 8


class Pause(NamedTuple):
    """Waits for the future, but no longer than the seconds."""

    future: Future[None]
    seconds: float


class Settle(NamedTuple):
    """Lets the function's other branches go as far as they can. Threads get the seconds."""

    seconds: float


@dataclass(slots=True, eq=False)
class Work:
    """Calls the application's code. A coroutine is cancelled at `limit_at`."""

    function: Callable[[], object]
    limit_at: float = math.inf


def pending() -> Future[None]:
    future: Future[None] = Future()
    future.set_running_or_notify_cancel()  # No waiter can cancel it.
    return future


def drive[T](steps: Steps[T]) -> T:
    resume: Callable[[Any], Any] = steps.send
    value: object = None
    while True:
        try:
            need = resume(value)
        except StopIteration as end:
            result: T = end.value
            return result
        resume, value = steps.send, None
        try:
            if isinstance(need, Work):
                value = need.function()
            elif isinstance(need, Future):
                need.result()
            elif isinstance(need, Pause):
                futures.wait([need.future], need.seconds)
            elif need and need.seconds:
                time.sleep(need.seconds)
        except BaseException as error:
            resume, value = steps.throw, error


async def drive_async[T](steps: Steps[T]) -> T:
    resume: Callable[[Any], Any] = steps.send
    value: object = None
    while True:
        try:
            need = resume(value)
        except StopIteration as end:
            result: T = end.value
            return result
        resume, value = steps.send, None
        try:
            if isinstance(need, Work):
                value = need.function()
                while inspect.isawaitable(value):
                    value = await (value if need.limit_at == math.inf else _within(need, value))
            elif isinstance(need, Future):
                await asyncio.wrap_future(need)
            elif isinstance(need, Pause):
                await asyncio.wait([asyncio.wrap_future(need.future)], timeout=need.seconds)
            else:
                for _ in range(_SETTLING_PASSES if need else 1):
                    await asyncio.sleep(0)
        except BaseException as error:
            resume, value = steps.throw, error


async def _within(work: Work, awaitable: Any) -> object:
    scope = asyncio.timeout(work.limit_at - time.monotonic())
    try:
        async with scope:
            return await awaitable
    finally:
        if scope.expired():  # A loop's timer may fire a little early.
            work.limit_at = min(work.limit_at, time.monotonic())
