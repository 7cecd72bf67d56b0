"""Tells compensation from work that a limiter has held back until after the cancellation."""

import asyncio
import inspect
import sys
import threading
from collections.abc import Collection, Container

from ._errors import RunCancelled

_LIMITERS = (asyncio.Semaphore.acquire.__code__, asyncio.Lock.acquire.__code__)


class Cancellation:
    """Knows who has got a turn's `RunCancelled`."""

    def __init__(self) -> None:
        self.is_raised = False
        # The workflow's own thread or task, and the tasks that know. A pool's thread goes on to
        # other items, so it is never among them.
        self._told: set[object] = set()
        self._older_tasks: set[asyncio.Task[object]] = set()
        # The older tasks that have waited only for their start or a limiter since the first
        # exception. Any other wait may bring news of it, as an event or another task's end does.
        self._held_back: set[asyncio.Task[object]] = set()

    def note_owner(self) -> None:
        self._told.add(_caller())

    def note_raised(self) -> None:
        if isinstance(caller := _caller(), asyncio.Task):
            if not self.is_raised:
                self._older_tasks = asyncio.all_tasks()
                for task in self._older_tasks:
                    self._watch(task)
            self._told.add(caller)
        self.is_raised = True

    def _watch(self, task: asyncio.Task[object]) -> None:
        """Judges what a task waits for. Each callback runs after the task's next suspension."""
        self._held_back.add(task)
        coroutine = task.get_coro()
        if _is_unstarted(coroutine):
            task.get_loop().call_soon(self._watch, task)
        elif _is_at_limiter(coroutine) and (slot := getattr(task, "_fut_waiter", None)):
            slot.add_done_callback(lambda _: self._watch(task))
        else:
            self._held_back.remove(task)

    def compensates(self) -> bool | None:
        """Judges the caller after the first `RunCancelled`. None means that nothing shows it."""
        caller = _caller()
        if _follows_cancellation(sys.exception()):
            self.note_raised()
            return True
        if caller in self._told:
            return True
        if caller in self._older_tasks:
            return False if caller in self._held_back else None
        serves_handler = not self._told.isdisjoint(_waiters_of(caller, self._older_tasks))
        return True if serves_handler else None


def _is_unstarted(coroutine: object) -> bool:
    return inspect.iscoroutine(coroutine) and (
        inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED
    )


def _is_at_limiter(awaited: object) -> bool:
    while inspect.iscoroutine(awaited):
        if awaited.cr_code in _LIMITERS:
            return True
        awaited = awaited.cr_await
    return False


def _waiters_of(task: object, ends: Container[object]) -> set[object]:
    """Returns the tasks that await a task, directly or through others that are not among `ends`."""
    found: set[object] = set()
    unvisited = [task]
    while unvisited:
        for waiter in _awaited_by(unvisited.pop()):
            if waiter not in found and waiter not in ends:
                unvisited.append(waiter)
            found.add(waiter)
    return found


def _awaited_by(task: object) -> Collection[object]:
    # asyncio.capture_call_graph would recurse, and visit a task once for each path to it.
    return getattr(task, "_asyncio_awaited_by", None) or ()


def _follows_cancellation(error: object) -> bool:
    """Tells whether this is a cancellation, or an exception that has one as a part or context."""
    if isinstance(error, BaseExceptionGroup) and any(map(_follows_cancellation, error.exceptions)):
        return True
    return isinstance(error, RunCancelled | asyncio.CancelledError) or (
        isinstance(error, BaseException) and _follows_cancellation(error.__context__)
    )


def _caller() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return threading.get_ident()
