"""Tells compensation from work that a limiter has held back until after the cancellation."""

import asyncio
import sys
import threading

from ._errors import RunCancelled


class Cancellation:
    """Knows who has got a turn's `RunCancelled`."""

    def __init__(self) -> None:
        self.is_raised = False
        # The workflow's own thread or task, and the tasks that know. A pool's thread goes on to
        # other items, so it is never among them.
        self._told: set[object] = set()
        self._older_tasks: set[asyncio.Task[object]] = set()
        # These tasks have awaited one that knows, so they may have got its exception as a result.
        self._waiters: set[object] = set()

    def note_owner(self) -> None:
        self._told.add(_caller())

    def note_raised(self) -> None:
        if isinstance(caller := _caller(), asyncio.Task):
            if not self.is_raised:
                self._older_tasks = asyncio.all_tasks()
            self._told.add(caller)
            self._note_waiters(asyncio.capture_call_graph())
        self.is_raised = True

    def _note_waiters(self, task: asyncio.FutureCallGraph | None) -> None:
        for waiter in task.awaited_by if task else ():
            self._waiters.add(waiter.future)
            self._note_waiters(waiter)

    def compensates(self) -> bool | None:
        """Judges the caller after the first `RunCancelled`. None means that nothing shows it."""
        caller = _caller()
        if _follows_cancellation(sys.exception()):
            self.note_raised()
            return True
        if caller in self._told:
            return True
        if caller in self._older_tasks:
            return None if caller in self._waiters else False
        graph = asyncio.capture_call_graph() if isinstance(caller, asyncio.Task) else None
        return True if graph and self._serves_handler(graph) else None

    def _serves_handler(self, task: asyncio.FutureCallGraph) -> bool:
        return task.future not in self._older_tasks and any(
            waiter.future in self._told or self._serves_handler(waiter)
            for waiter in task.awaited_by
        )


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
