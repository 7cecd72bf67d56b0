"""Lets the calls of a round return one at a time, in the order in which they ended."""

import asyncio
import bisect
import itertools
import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future

from ._driving import Pause, Settle, Steps, pending
from ._history import LIVE, History

_PATIENCE_SECONDS = 1.0  # without a call, after which a stored step counts as removed by a deploy
# Nothing tells when a thread rests. The nth pause is this divided by n, which spares long replays.
_THREAD_PAUSE_SECONDS = 0.02

type _Ticket = tuple[float, int]


class Order:
    def __init__(self, history: History, lock: threading.RLock, is_async: bool) -> None:
        self._history, self._lock = history, lock
        self.caller: Callable[[], object] = (
            asyncio.current_task if is_async else threading.get_ident
        )
        self.owner = self.caller()  # the thread or task of the workflow's function
        self.resumed = 0
        self.moved_at = time.monotonic()  # when a call last began or returned
        # This caller has gone on, and the other branches may not have reacted yet.
        self._restless: object = self.owner
        self._queue: list[_Ticket] = []
        self._wakers: dict[_Ticket, Future[None]] = {}
        self._tickets, self._pauses = itertools.count(), itertools.count(1)
        self._is_patient, self._is_open = True, False

    def note_call(self) -> None:
        self.moved_at = time.monotonic()
        self._wake(self._queue[:1])

    def open(self) -> None:
        """Lets all calls pass, once the function has ended."""
        self._is_open = True
        self._wake(self._queue)

    def wait(self, sequence: float, *, may_end: bool, resumes: bool = True) -> Steps[None]:
        """Waits for all earlier calls. With `may_end`, the caller may then end other branches."""
        caller = self.caller()
        with self._lock:
            is_first = not self._queue and not self._history.lacks_step_before(sequence)
            if is_first and self._restless in (caller, None):
                return self._pass(caller, resumes)
            bisect.insort(self._queue, ticket := (sequence, next(self._tickets)))
        try:
            yield None
            # Otherwise each step that a deploy has removed would delay a plain sequence of calls.
            yield from self._await_head(ticket, caller, may_end or caller != self.owner, may_end)
            self._pass(caller, resumes)
        finally:
            with self._lock:
                self._queue.remove(ticket)
                self._wakers.pop(ticket, None)
                self._wake(self._queue[:1])

    def _await_head(
        self, ticket: _Ticket, caller: object, expects_others: bool, may_end: bool
    ) -> Steps[None]:
        sequence = ticket[0]
        insists = may_end and sequence == math.inf
        while not self._is_open:
            with self._lock:
                woken = self._wakers[ticket] = pending()
                is_head, resumed = self._queue[0] == ticket, self.resumed
                is_early = expects_others and self._history.lacks_step_before(sequence)
            left = self.moved_at + _PATIENCE_SECONDS - time.monotonic()
            if self._is_open:
                return
            if not is_head:
                yield woken
            elif is_early and left > 0 and (self._is_patient or insists):
                yield Pause(woken, left)
            elif self._restless not in (caller, None):
                # Live steps in threads return when they end, and need no pause to show their order.
                yield Settle(0 if sequence == LIVE else _THREAD_PAUSE_SECONDS / next(self._pauses))
                self._restless = None if resumed == self.resumed else self._restless
            else:
                self._is_patient &= not is_early
                return

    def _pass(self, caller: object, resumes: bool) -> None:
        if resumes:
            self._restless, self.resumed, self.moved_at = caller, self.resumed + 1, time.monotonic()

    def _wake(self, tickets: list[_Ticket]) -> None:
        with self._lock:
            for ticket in tickets:
                if waker := self._wakers.pop(ticket, None):
                    waker.set_result(None)
