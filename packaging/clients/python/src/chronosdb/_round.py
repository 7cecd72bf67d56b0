"""Decides when the calls of one round may begin, return, or unwind the function."""

import math
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import NoReturn

from ._attempts import Attempts
from ._driving import Settle, Steps, pending
from ._errors import InvalidError, StepError
from ._history import Call, History, title_of
from ._journal import Journal
from ._order import Order
from ._records import Json
from ._settings import log
from ._undos import Undos
from ._values import checked_name
from ._verdict import FinalMisuse, Stall

_LATE_SECONDS = 0.1  # after the last call, when only a timeout can have woken the function
_NEXT_CALL_SECONDS = 0.005  # for a thread whose step has ended
_INTERRUPTED = {"error": "CancelledError: its task was cancelled", "interrupted": True}


class TurnOver(BaseException):
    """Unwinds a workflow. Each later call raises it again, so no step in `finally` runs early."""


class _Count:
    def __init__(self, lock: threading.RLock) -> None:
        self._lock, self.value = lock, 0
        self._zero: Future[None] | None = None

    def add(self, delta: int) -> None:
        with self._lock:
            self.value += delta
            if not self.value and (zero := self._zero):
                self._zero = None
                zero.set_result(None)

    def zero(self) -> Future[None] | None:
        """Returns a future that resolves when the count is 0, unless it is that now."""
        with self._lock:
            if self.value:
                self._zero = self._zero or pending()
            return self._zero


class Round:
    """One call of a workflow's function."""

    def __init__(
        self, history: History, journal: Journal, attempts: Attempts, is_async: bool
    ) -> None:
        self.history, self.journal, self.attempts = history, journal, attempts
        self.undos, self._is_async = Undos(history, journal), is_async
        self._order = Order(history, journal.lock, is_async)
        self.running, self._calls = _Count(journal.lock), _Count(journal.lock)
        self._open: dict[Call, int] = {}  # with the number of calls that had returned before each
        self._pause: Call | None = None  # the open call that is no step
        self._is_late = False
        self._raised: list[Call] = []  # Their failures are held, and the function knows of them.
        self._interrupted: list[Call] = []
        self._is_closed = self._wants_replay = self._holds_back = False
        self.is_unwound = False  # The function was suspended or stopped, so its result is void.
        self.is_suspended = False  # This wins over a stop, which the next turn then makes.
        self.cancels_children = False
        self.restart: list[object] = []  # has the next round's data

    @property
    def is_over(self) -> bool:
        return self._is_closed or self.is_unwound or self.journal.is_abandoned

    @property
    def is_stopping(self) -> bool:
        """Tells whether only calls with an outcome may return."""
        return self.journal.is_cancelled or self.history.end is not None

    def call[T](self, kind: str, name: str, body: Callable[[Call], Steps[T]]) -> Steps[T]:
        self.note_handler(kind, name)  # A coroutine may begin in another task than its caller's.
        return self._call(kind, name, body)

    def _call[T](self, kind: str, name: str, body: Callable[[Call], Steps[T]]) -> Steps[T]:
        with self.checking(kind, name), self.journal.lock:
            call = self._enter(kind, name)
        try:
            return (yield from body(call))
        except InvalidError as error:
            self._refuse(error)
            raise
        finally:
            with self.journal.lock:
                del self._open[call]
                self._pause = None if self._pause is call else self._pause
                self._calls.add(-1)

    @contextmanager
    def checking(self, kind: str, name: object = None, *, is_alone: bool = False) -> Iterator[None]:
        """Checks that a call may be made. A misuse counts even if the workflow catches it."""
        try:
            if self.attempts.current():
                raise InvalidError(f"{title_of(kind, name)} is inside a step; calls do not nest")
            self.check_turn()
            if self.restart:
                raise FinalMisuse(
                    f"{title_of(kind, name)} follows restart; return its result at once"
                )
            if is_alone and (other := next(iter(self._open.copy()), None)):
                raise FinalMisuse(
                    f"{title_of(kind, name)} came before {other} had ended; await that"
                )
            yield
        except InvalidError as error:
            self._refuse(error)
            raise

    def _refuse(self, error: InvalidError) -> None:
        error.args = (f"{title_of('run', self.journal.run['id'])}: {error}",)
        self.journal.abandon(error)

    def check_turn(self) -> None:
        self.journal.job.check()
        if self.is_over:
            raise TurnOver

    def note_handler(self, kind: str, name: str) -> None:
        """Keeps a stop from skipping a refund in a handler in silence."""
        is_stopped = self.is_unwound and not self.is_suspended and self.history.end is None
        if not is_stopped or self.undos.are_used or sys.exception() is None:
            return
        if any(one.has_acted for one in list(self.history.calls.values())):
            cause = (
                f"the run is cancelled, so {title_of(kind, name)} in except or finally cannot run"
            )
            advice = "declare an undo, or call run.keep() if nothing needs one, and retry the run"
            self.journal.abandon(Stall(f"{cause}; {advice}"))

    def _enter(self, kind: str, name: str) -> Call:
        call = self.history.call(kind, checked_name(f"a {kind}", name))
        if call.is_reached:
            raise InvalidError(f"{call} is repeated; give each call a name of its own")
        other = self._pause or (None if kind == "step" else next(iter(self._open), None))
        # A call that has returned meanwhile may have won a race, or have failed a `gather`.
        is_left_behind = other and self._open[other] < self._order.resumed
        if other and not (is_left_behind and "step" in (kind, other.kind)):
            raise InvalidError(
                f"{call} began before {other} had ended, and only steps may run concurrently; "
                "await one after the other, or make them children of one map"
            )
        call.is_reached, self._open[call] = True, self._order.resumed
        self._pause = self._pause if kind == "step" else call
        if self.running.value and self._order.caller() == self._order.owner:
            self._is_late |= call.is_new and time.monotonic() > self._order.moved_at + _LATE_SECONDS
        self._calls.add(1)
        self._order.note_call()
        return call

    def declare(
        self, name: str, function: Callable[[], object], rules: Json, step: Call | None = None
    ) -> None:
        self.undos.declare(name, function, rules, step)
        self._order.note_call()

    def admit(self, call: Call) -> Steps[None]:
        """Precedes the first effect of a call, and makes sure that each replay comes to it too."""
        self.undos.store()
        if not call.is_new:
            return
        if self._is_late:
            text = (
                "run %s is replayed before %s, because its function has awaited something that is "
                "no call, such as a timer, while a step ran; move that into a step, and limit a "
                "step's time only with its option timeout"
            )
            log.warning(text, self.journal.run["id"], call)
        if self._is_late or self._interrupted:
            self._wants_replay = True
            yield from self.suspend()
        if self._raised and self._order.caller() != self._order.owner and not sys.exception():
            # The StepError may be on its way out of the function, and a limiter has freed its slot.
            if not self._is_async:
                self._holds_back = True
                yield from self.suspend()
            yield Settle(0)
            self.check_turn()
        self.release()

    def release(self) -> None:
        """Makes the failures final that the function has got, because it acts on them."""
        with self.journal.lock:
            while self._raised:
                self.journal.decide(self._raised.pop(), stalls=False)

    def holds(self, error: BaseException) -> Call | None:
        """Returns the step that has raised this error, if no call has followed."""
        name = error.name if isinstance(error, StepError) else None
        return next((call for call in self._raised if call.name == name), None)

    def interrupt(self, call: Call) -> None:
        """Notes that the function has cancelled a step's task. A replay must do that again."""
        if not (self.is_over or self.is_stopping or self.journal.job.stop_reason):
            self.journal.forget_retry(call)
            self._interrupted.append(call)

    def resume(self, call: Call) -> Steps[Json]:
        """Returns the call's outcome, or its held failure, once all earlier ones have returned."""
        has_failed, place = bool(call.held) or "error" in (call.outcome or ()), float(call.ended)
        if has_failed and self.is_stopping and not self._is_async:
            # A pool may have begun further items before the error reached the function.
            place = place if self._order.caller() == self._order.owner else math.inf
        try:
            yield from self._order.wait(place, may_end=has_failed)
        finally:
            if call.held:
                self._raised.append(call)
        with self.journal.lock:
            return call.held or call.outcome or {}

    def stop_if_due(self) -> Steps[None]:
        if self.is_stopping:
            yield from self._unwind(is_stop=True)

    def suspend(self) -> Steps[NoReturn]:
        self.is_suspended |= not self.is_over
        return self._unwind(is_stop=False)

    def _unwind(self, *, is_stop: bool) -> Steps[NoReturn]:
        """Waits for the other steps first, because a task group or a pool would cancel them."""
        yield None
        while True:
            if not self.is_over:
                yield from self._order.wait(math.inf, may_end=is_stop, resumes=False)
            with self.journal.lock:
                if not (idle := self.running.zero()):
                    self.is_unwound |= not self.is_over
                    self._order.open()
                    raise TurnOver
            yield idle
            yield Settle(_NEXT_CALL_SECONDS)

    def close(self) -> Steps[None]:
        """Follows the function, and waits for the calls and the handlers of its other branches."""
        with self.journal.lock:
            self._is_closed = True
            self._order.open()
        if ended := self._calls.zero():
            yield ended
        if ended or (self.is_unwound and not self.is_suspended):
            yield Settle(0)

    def suspension(self) -> Json:
        """Returns the fields of the commit that ends the turn of a suspended function."""
        for call in self._interrupted:
            self.journal.hold(call, _INTERRUPTED)
        # While a sibling is in its backoff, the function may still let the held failure out.
        if self._holds_back and not self.journal.timers:
            self.release()
            self._wants_replay = True
        fields = self.journal.suspension(is_brief=self._wants_replay)
        return fields | {"cancel_children": self.cancels_children}
