"""The undos that a round has declared."""

import inspect
import math
from collections.abc import Callable
from typing import NamedTuple

from ._errors import InvalidError
from ._handlers import has_yield
from ._history import CANCELLED, Call, History
from ._journal import Journal
from ._records import Json
from ._values import NAME_BYTES_MAX
from ._verdict import FinalMisuse, Stall


class Undo(NamedTuple):
    call: Call
    function: Callable[[], object]
    rules: Json
    step: Call | None  # is set if no earlier turn can have begun the step


def check_undo(title: object, name: str, function: object, *, gets_result: bool) -> None:
    """Refuses now what would otherwise fail on the day when the undo is needed."""
    if not callable(function) or has_yield(function) or _misfits(function, int(gets_result)):
        wanted = "that takes the result" if gets_result else "without parameters"
        raise FinalMisuse(f"the undo of {title} is {function!r:.60}; give a function {wanted}")
    if len(name.encode()) > NAME_BYTES_MAX:
        raise FinalMisuse(f"the name of {title} leaves no room for that of its undo; shorten it")


def _misfits(function: object, arguments: int) -> bool:
    if not inspect.isfunction(function):  # inspect.signature would take longer than the step.
        return False
    code = function.__code__
    takes_more = code.co_flags & inspect.CO_VARARGS
    needed = code.co_argcount - len(function.__defaults__ or ())
    return needed > arguments or (code.co_argcount < arguments and not takes_more)


class Undos:
    def __init__(self, history: History, journal: Journal) -> None:
        self._history, self._journal = history, journal
        self._declared: list[Undo] = []
        self._unstored: list[Call] = []
        self.are_used = False  # The function has declared one, or has called `keep`.

    def declare(
        self, name: str, function: Callable[[], object], rules: Json, step: Call | None = None
    ) -> None:
        with self._journal.lock:
            call = self._history.call("step", name)
            if call.is_reached:
                raise InvalidError(f"{call} is repeated; give each step and undo a name of its own")
            if not call.is_waiting:
                self._unstored.append(call)
            # A replay that goes astray must leave nothing that the corrected code would miss.
            if step or not self._history.lacks_step_before(math.inf):
                self.store()
            call.is_reached = call.is_waiting = self.are_used = True
            self._declared.append(Undo(call, function, rules, step))

    def store(self) -> None:
        with self._journal.lock:
            for call in self._unstored:
                self._journal.add(call, "waiting", None)
            self._unstored = []

    def keep(self) -> None:
        self._declared, self.are_used = [], True

    def waive(self) -> None:
        """Stores which steps have never begun. No later turn may be able to begin them."""
        for call, _, _, step in self._declared:
            if step and not step.has_begun and not call.outcome:
                self._journal.store(call, CANCELLED)

    def due(self) -> list[Undo]:
        """Returns those that are to run, in their order. It raises if the replay went astray."""
        advice = "keep this run's calls with run.version and retry it, or terminate it"
        if missed := self._history.missed_step():
            what = "declared the undo" if missed.is_undo else "reached the stored"
            raise Stall(
                f"the run cannot be undone, because the code has not {what} {missed}; {advice}"
            )
        if self._history.end and not self._declared:
            raise Stall(f"the run has begun its undos, but the code now keeps them all; {advice}")
        self.store()
        return [
            undo
            for undo in reversed(self._declared)
            if (undo.step is None or undo.step.has_begun)
            # A refund in a handler of 0.7.0 may have failed for good.
            and (undo.call.outcome is None or "error" in undo.call.outcome)
        ]
