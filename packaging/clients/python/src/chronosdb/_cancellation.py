"""Tells compensation from work that a limiter has held back until after the cancellation."""

import asyncio
import inspect
import sys
import threading
import traceback
from collections.abc import Collection, Container
from types import CodeType

from ._errors import RunCancelled

_LIMITERS = (asyncio.Semaphore.acquire.__code__, asyncio.Lock.acquire.__code__)

type _Site = tuple[tuple[CodeType, int], ...]


class Cancellation:
    """Knows who has got a turn's `RunCancelled`."""

    def __init__(self) -> None:
        self.is_raised = False
        # The workflow's own thread or task, and the tasks that know. A pool's thread goes on to
        # other items, so it is never among them.
        self._told: set[object] = set()
        self._older_tasks: set[asyncio.Task[object]] = set()
        # The older tasks that waited for a semaphore or a lock at the first exception.
        self._held_back: set[asyncio.Task[object]] = set()
        # Where tasks have made calls before it. There are at most as many as calls in the turn.
        self._ordinary_sites: set[_Site] = set()

    def note_owner(self) -> None:
        self._told.add(_caller())

    def note_ordinary_call(self) -> None:
        if isinstance(caller := _caller(), asyncio.Task) and caller not in self._told:
            self._ordinary_sites.add(_site_in(caller))

    def note_raised(self) -> None:
        if isinstance(caller := _caller(), asyncio.Task):
            if not self.is_raised:
                self._older_tasks = asyncio.all_tasks()
                self._held_back = {t for t in self._older_tasks if _is_at_limiter(t.get_coro())}
            self._told.add(caller)
        self.is_raised = True

    def compensates(self) -> bool | None:
        """Judges the caller after the first `RunCancelled`. None means that nothing shows it."""
        caller = _caller()
        if _follows_cancellation(sys.exception()):
            self.note_raised()
            return True
        if caller in self._told:
            return True
        if isinstance(caller, asyncio.Task) and caller in self._older_tasks:
            # Any task may have heard of it through an event, a queue or a variable. Only one that
            # leaves a limiter for the same call as an earlier task has clearly not acted on that.
            is_next_in_line = caller in self._held_back and _site_in(caller) in self._ordinary_sites
            return False if is_next_in_line else None
        serves_handler = not self._told.isdisjoint(_waiters_of(caller, self._older_tasks))
        return True if serves_handler else None


def _site_in(task: asyncio.Task[object]) -> _Site:
    """Returns the running task's stack, without this library's frames."""
    site = []
    outermost = getattr(task.get_coro(), "cr_frame", None)
    for frame, line in traceback.walk_stack(inspect.currentframe()):
        if frame.f_globals.get("__package__") != __package__:
            site.append((frame.f_code, line))
        if frame is outermost:
            break
    return tuple(site)


def _is_at_limiter(awaited: object) -> bool:
    while inspect.iscoroutine(awaited) and awaited.cr_frame:
        if awaited.cr_code in _LIMITERS:
            return True
        if awaited.cr_code.co_qualname == "_AsyncGeneratorContextManager.__aenter__":
            awaited = awaited.cr_frame.f_locals["self"].gen.ag_await
        else:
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
