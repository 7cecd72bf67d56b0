"""Tells compensation from work that a limiter has held back until after the cancellation."""

import asyncio
import gc
import sys
import threading

from ._errors import RunCancelled


class Cancellation:
    """Knows who has got a turn's `RunCancelled`."""

    def __init__(self) -> None:
        self.is_raised = False
        self._owner: object = None
        self._is_owner_told = False
        self._older_tasks: set[asyncio.Task[object]] = set()

    def note_owner(self) -> None:
        """Takes the caller as the workflow's own thread or task."""
        self._owner = _caller()

    def note_raised(self) -> None:
        if not self.is_raised and isinstance(self._owner, asyncio.Task):
            self._older_tasks = asyncio.all_tasks()
        self.is_raised = True
        self._is_owner_told |= _caller() == self._owner

    def is_handled(self) -> bool:
        """Tells whether the caller compensates. A pool's thread forgets it after each item."""
        if not self.is_raised:
            return False
        caller, is_handling = _caller(), follows_cancellation(sys.exception())
        if caller == self._owner:
            self._is_owner_told |= is_handling
            return self._is_owner_told
        if is_handling or not isinstance(caller, asyncio.Task):
            return is_handling
        graph = asyncio.capture_call_graph()
        return graph is not None and self._serves_handler(graph)

    def _serves_handler(self, task: asyncio.FutureCallGraph) -> bool:
        return task.future not in self._older_tasks and any(
            self._is_handler(waiter) or self._serves_handler(waiter) for waiter in task.awaited_by
        )

    def _is_handler(self, task: asyncio.FutureCallGraph) -> bool:
        if task.future is self._owner and self._is_owner_told:
            return True
        # Nothing else shows the exception that a suspended coroutine handles.
        held = gc.get_referents(*(entry.frame.f_generator for entry in task.call_stack))
        return any(follows_cancellation(one) for one in held)


def follows_cancellation(error: object) -> bool:
    """Tells whether this is a cancellation, or an exception that has one as a part or context."""
    if isinstance(error, BaseExceptionGroup) and any(map(follows_cancellation, error.exceptions)):
        return True
    return isinstance(error, RunCancelled | asyncio.CancelledError) or (
        isinstance(error, BaseException) and follows_cancellation(error.__context__)
    )


def _caller() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return threading.get_ident()
