"""Recognizes the calls that clearly compensate for a cancelled run."""

import asyncio
import sys
import threading
from collections.abc import Collection, Container
from contextvars import ContextVar

from ._errors import RunCancelled

_owner: ContextVar[object] = ContextVar("chronosdb_turn")  # A function's tasks inherit it.


class Cancellation:
    """Knows who has got a turn's `RunCancelled`."""

    def __init__(self) -> None:
        self.is_raised = False
        # The workflow's own thread or task, and the tasks that know. A pool's thread goes on to
        # other items, so it is never among them.
        self._told: set[object] = set()
        self._older_tasks: set[asyncio.Task[object]] = set()
        self._mark = object()

    def note_owner(self) -> None:
        self._told.add(_caller())
        _owner.set(self._mark)

    def branches(self) -> list[asyncio.Task[object]]:
        """Returns the unfinished tasks that the function has started, directly or not."""
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        return [t for t in tasks if t.get_context().get(_owner) is self._mark]

    def note_raised(self) -> None:
        if isinstance(caller := _caller(), asyncio.Task):
            if not self.is_raised:
                self._older_tasks = asyncio.all_tasks()
            self._told.add(caller)
        self.is_raised = True

    def is_compensating(self) -> bool:
        """Tells whether the caller clearly acts on `RunCancelled`. Any other may do so too."""
        caller = _caller()
        if _follows_cancellation(sys.exception()):
            self.note_raised()
            return True
        if caller in self._told:
            return True
        if isinstance(caller, asyncio.Task) and caller in self._older_tasks:
            return False  # It may be going on with its work, although a handler awaits it.
        return not self._told.isdisjoint(_waiters_of(caller, self._older_tasks))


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
    if isinstance(error, TimeoutError) and isinstance(error.__cause__, asyncio.CancelledError):
        return _follows_cancellation(error.__cause__.__context__)  # asyncio.timeout has sent it.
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
