"""What an application's workflows see."""

import hashlib
import inspect
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Unpack, overload

from . import _calls
from ._attempts import StepOptions
from ._calls import Signal, UndoOf
from ._driving import Steps, drive, drive_async
from ._errors import InvalidError
from ._handlers import has_yield
from ._job import JobStopped
from ._records import Duration
from ._round import Round
from ._values import checked_name, fit

type _Async[T] = Coroutine[Any, Any, T]

_PROGRESS_BYTES_MAX = 1 << 10


@dataclass(frozen=True, slots=True)
class Workflow:
    """A function with its name, as `@workflow` returns it."""

    name: str
    version: int
    function: Callable[[Any], object]

    @property
    def is_async(self) -> bool:
        return inspect.iscoroutinefunction(self.function)


def workflow(name: str, version: int = 1) -> Callable[[Callable[[Any], object]], Workflow]:
    """Names a function that takes a `Run`, or an `async def` that takes an `AsyncRun`.

    Each turn calls it from its start, so outside its steps it may depend only on the run's data and
    the results of its calls. A new call also runs in older runs, unless `run.version` guards it.
    """
    if callable(name):
        raise InvalidError('a workflow needs a name, as in @workflow("billing")')
    checked_name("a workflow", name)
    if type(version) is not int or not 0 < version < 1 << 31:
        raise InvalidError(f"version is {version!r}; give a whole number from 1")

    def define(function: Callable[[Any], object]) -> Workflow:
        if not callable(function) or has_yield(function):
            raise InvalidError(f"the workflow {name} must be a function without a yield")
        return Workflow(name, version, function)

    return define


def name_of(workflow: Workflow | str) -> str:
    return workflow.name if isinstance(workflow, Workflow) else checked_name("a workflow", workflow)


@dataclass(frozen=True, slots=True)
class Restart:
    """What `run.restart` gives a workflow to return."""


class _BaseRun:
    def __init__(self, round: Round) -> None:
        self._round = round
        self.id: str = round.journal.run["id"]
        self.data: Any = round.history.data
        self.version: int = round.history.version
        """The version of the workflow with which the run has begun, or has last restarted."""
        self.round: int = round.history.round
        """The number of restarts so far."""

    @property
    def attempt(self) -> int:
        """The attempt of the step whose function reads it, from 1."""
        if attempt := self._round.attempts.current():
            return attempt.number
        raise InvalidError("run.attempt is read outside a step; read it in the step's function")

    def check(self) -> None:
        """Raises `JobStopped` in a step that must stop. A thread has no other way to learn that."""
        self._round.journal.job.check()
        if (attempt := self._round.attempts.current()) and time.monotonic() >= attempt.limit_at:
            raise JobStopped("timeout")

    def progress(self, value: object) -> None:
        """Sets what `get` shows from the next commit on, as up to 1 KiB of JSON."""
        if not self._round.is_over or self._round.attempts.current():
            self._round.journal.progress = fit("progress", value, _PROGRESS_BYTES_MAX)

    def step_key(self, name: str) -> str:
        """Returns an idempotency key that is the same only for this name in this run and round."""
        journal = self._round.journal
        parts = journal.job.topic, self.id, journal.run["started_ms"], self.round
        texts = [str(part).encode() for part in (*parts, checked_name("a key", name))]
        return hashlib.sha256(b"".join(b"%d:%s" % (len(t), t) for t in texts)).hexdigest()[:32]

    def undo(
        self, name: str, function: Callable[[], object], **options: Unpack[StepOptions]
    ) -> None:
        """Declares a step that runs only if the run is cancelled or fails."""
        _calls.undo(self._round, name, function, options)

    def keep(self) -> None:
        """Drops the undos that are declared so far."""
        with self._round.checking("keep", is_alone=True):
            self._round.undos.keep()

    def restart(self, data: object = None) -> Restart:
        """Once the function returns, the run forgets its past, and begins again with `data`."""
        with self._round.checking("restart"):
            self._round.restart.append(fit("the data of restart", data))
        return Restart()

    def _step(
        self, name: str, function: Callable[[], object], undo: UndoOf, options: StepOptions
    ) -> Steps[Any]:
        body = partial(_calls.step, self._round, function, undo, options)
        return self._round.call("step", name, body)

    def _sleep(self, name: str, duration: Duration) -> Steps[None]:
        return self._round.call("sleep", name, partial(_calls.sleep, self._round, duration))

    def _wait(
        self, name: str, signals: str | Sequence[str], timeout: Duration | None
    ) -> Steps[Signal | None]:
        return self._round.call("wait", name, partial(_calls.wait, self._round, signals, timeout))

    def _map(
        self, name: str, child: Workflow | str, items: Iterable[object], undo: UndoOf
    ) -> Steps[list[Any]]:
        workflow = child.name if isinstance(child, Workflow) else child
        return self._round.call(
            "map", name, partial(_calls.join, self._round, workflow, items, undo)
        )


def _only(steps: Steps[list[Any]]) -> Steps[Any]:
    return (yield from steps)[0]


class Run(_BaseRun):
    """One execution of a workflow. Each call of one kind needs a name of its own."""

    def step[T](
        self,
        name: str,
        function: Callable[[], T],
        *,
        undo: Callable[[T | None], object] | None = None,
        **options: Unpack[StepOptions],
    ) -> T:
        """Calls the function until its result is stored as JSON, or raises `StepError`.

        A fault can make it run twice, so give `step_key(name)` to whatever it calls. If the run is
        cancelled or fails, `undo` gets the result, or `None` if the step has none.
        """
        result: T = drive(self._step(name, function, undo, options))
        return result

    def sleep(self, name: str, duration: Duration) -> None:
        """Waits without holding a worker."""
        drive(self._sleep(name, duration))

    def wait(
        self, name: str, signals: str | Sequence[str], *, timeout: Duration | None = None
    ) -> Signal | None:
        """Returns the oldest unconsumed signal with one of the names, or `None` at the timeout."""
        return drive(self._wait(name, signals, timeout))

    def map(
        self, name: str, workflow: Workflow | str, items: Iterable[object], *, undo: UndoOf = None
    ) -> list[Any]:
        """Runs a child for each item. Once all have ended, it returns or raises `ChildError`.

        If the run is cancelled or fails, `undo` gets the result of each completed child.
        """
        return drive(self._map(name, workflow, items, undo))

    def call(
        self, name: str, workflow: Workflow | str, data: object = None, *, undo: UndoOf = None
    ) -> Any:
        """Is `map` with one child."""
        return self.map(name, workflow, [data], undo=undo)[0]


class AsyncRun(_BaseRun):
    """What an `async def` workflow gets. The methods are those of `Run`."""

    @overload
    def step[T](
        self,
        name: str,
        function: Callable[[], Awaitable[T]],
        *,
        undo: Callable[[T | None], object] | None = None,
        **options: Unpack[StepOptions],
    ) -> _Async[T]: ...
    @overload
    def step[T](
        self,
        name: str,
        function: Callable[[], T],
        *,
        undo: Callable[[T | None], object] | None = None,
        **options: Unpack[StepOptions],
    ) -> _Async[T]: ...
    def step(
        self,
        name: str,
        function: Callable[[], object],
        *,
        undo: UndoOf = None,
        **options: Unpack[StepOptions],
    ) -> _Async[Any]:
        return drive_async(self._step(name, function, undo, options))

    def sleep(self, name: str, duration: Duration) -> _Async[None]:
        return drive_async(self._sleep(name, duration))

    def wait(
        self, name: str, signals: str | Sequence[str], *, timeout: Duration | None = None
    ) -> _Async[Signal | None]:
        return drive_async(self._wait(name, signals, timeout))

    def map(
        self, name: str, workflow: Workflow | str, items: Iterable[object], *, undo: UndoOf = None
    ) -> _Async[list[Any]]:
        return drive_async(self._map(name, workflow, items, undo))

    def call(
        self, name: str, workflow: Workflow | str, data: object = None, *, undo: UndoOf = None
    ) -> _Async[Any]:
        return drive_async(_only(self._map(name, workflow, [data], undo)))
