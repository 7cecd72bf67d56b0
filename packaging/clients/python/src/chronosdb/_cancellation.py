"""Tells compensation from work that a limiter has held back until after the cancellation."""

import asyncio
import sys
import threading
from collections import defaultdict
from collections.abc import Collection, Container
from itertools import chain

from ._errors import RunCancelled


class Cancellation:
    """Knows who has got a turn's `RunCancelled`."""

    def __init__(self) -> None:
        self.is_raised = False
        # The workflow's own thread or task, and the tasks that know. A pool's thread goes on to
        # other items, so it is never among them.
        self._told: set[object] = set()
        self._older_tasks: set[asyncio.Task[object]] = set()
        # For a task, the tasks that know and that it has awaited. Their exception may have reached
        # it as a result.
        self._awaited: defaultdict[object, list[asyncio.Task[object]]] = defaultdict(list)
        # Any task may later collect one that nobody awaited at the first exception. Those that know
        # are listed under None. A gather that fails leaves its other tasks to nobody, so the later
        # state does not count.
        self._unawaited: set[object] = set()

    def note_owner(self) -> None:
        self._told.add(_caller())

    def note_raised(self) -> None:
        if isinstance(caller := _caller(), asyncio.Task):
            if not self.is_raised:
                self._older_tasks = asyncio.all_tasks()
                self._unawaited = {task for task in self._older_tasks if not _awaited_by(task)}
            if caller not in self._told:
                self._told.add(caller)
                for waiter in {None} if caller in self._unawaited else _waiters_of(caller):
                    self._awaited[waiter].append(caller)
        self.is_raised = True

    def compensates(self) -> bool | None:
        """Judges the caller after the first `RunCancelled`. None means that nothing shows it."""
        caller = _caller()
        if _follows_cancellation(sys.exception()):
            self.note_raised()
            return True
        if caller in self._told:
            return True
        if caller in self._older_tasks:
            sources = chain(self._awaited[caller], self._awaited[None])
            return None if any(task.done() for task in sources) else False
        serves_handler = not self._told.isdisjoint(_waiters_of(caller, self._older_tasks))
        return True if serves_handler else None


def _waiters_of(task: object, ends: Container[object] = ()) -> set[object]:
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
