"""A workflow, and the calls that its function makes."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Unpack, overload

from ._errors import InvalidError
from ._handlers import has_yield
from ._job import Job
from ._records import Duration
from ._settings import log
from ._turn import Signal, StepOptions, Steps, Turn, checked_name

# How long a function or a branch may wait outside calls, once its turn could end.
_PATIENCE_SECONDS = 10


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


class _BaseRun:
    def __init__(self, turn: Turn) -> None:
        self._turn = turn
        self.id, self.data = turn.id, turn.data
        self.version = turn.version
        """The version of the workflow with which the run has begun."""

    @property
    def attempt(self) -> int:
        """The attempt of the step whose function reads it, from 1."""
        return self._turn.step_attempt()

    def progress(self, value: object) -> None:
        """Sets what `get` shows from the next commit on, as up to 1 KiB of JSON."""
        self._turn.progress(value)

    def _map(self, name: str, child: Workflow | str, items: Iterable[object]) -> Steps[list[Any]]:
        return self._turn.map(name, child.name if isinstance(child, Workflow) else child, items)


class Run(_BaseRun):
    """One execution of a workflow. Each call of one kind needs a name of its own."""

    def step[T](self, name: str, function: Callable[[], T], **options: Unpack[StepOptions]) -> T:
        """Calls the function until its result is stored as JSON, or raises `StepError`.

        A fault can make it run twice, so use the run's ID and `name` as an idempotency key.
        """
        result: T = _drive(self._turn.step(name, function, options))
        return result

    def sleep(self, name: str, duration: Duration) -> None:
        """Waits without holding a worker."""
        _drive(self._turn.sleep(name, duration))

    def wait(
        self, name: str, signals: str | Sequence[str], *, timeout: Duration | None = None
    ) -> Signal | None:
        """Returns the oldest unconsumed signal with one of the names, or `None` at the timeout."""
        return _drive(self._turn.wait(name, signals, timeout))

    def map(self, name: str, workflow: Workflow | str, items: Iterable[object]) -> list[Any]:
        """Runs a child for each item. Once all have ended, it returns or raises `ChildError`."""
        return _drive(self._map(name, workflow, items))

    def call(self, name: str, workflow: Workflow | str, data: object = None) -> Any:
        """Is `map` with one child."""
        return self.map(name, workflow, [data])[0]


class AsyncRun(_BaseRun):
    """What an `async def` workflow gets. The methods are those of `Run`."""

    @overload
    async def step[T](
        self, name: str, function: Callable[[], Awaitable[T]], **options: Unpack[StepOptions]
    ) -> T: ...
    @overload
    async def step[T](
        self, name: str, function: Callable[[], T], **options: Unpack[StepOptions]
    ) -> T: ...
    async def step(
        self, name: str, function: Callable[[], object], **options: Unpack[StepOptions]
    ) -> Any:
        return await self._drive(self._turn.step(name, function, options))

    async def sleep(self, name: str, duration: Duration) -> None:
        await self._drive(self._turn.sleep(name, duration))

    async def wait(
        self,
        name: str,
        signals: str | Sequence[str],
        *,
        timeout: Duration | None = None,  # noqa: ASYNC109 - The server keeps it.
    ) -> Signal | None:
        return await self._drive(self._turn.wait(name, signals, timeout))

    async def map(self, name: str, workflow: Workflow | str, items: Iterable[object]) -> list[Any]:
        return await self._drive(self._map(name, workflow, items))

    async def call(self, name: str, workflow: Workflow | str, data: object = None) -> Any:
        return (await self.map(name, workflow, [data]))[0]

    async def _drive[T](self, steps: Steps[T]) -> T:
        resume: Callable[[Any], Any] = steps.send
        value: object = None
        while True:
            try:
                need = resume(value)
            except StopIteration as end:
                result: T = end.value
                return result
            try:
                if isinstance(need, Future):
                    value = await asyncio.wrap_future(need)
                elif need is None:
                    value = None
                    await asyncio.sleep(0)
                else:
                    value = need()
                    while inspect.isawaitable(value):
                        value = await value
                    self._turn.check_job()  # The step may have swallowed its cancellation.
                resume = steps.send
            except BaseException as error:
                resume, value = steps.throw, error


def _drive[T](steps: Steps[T]) -> T:
    resume: Callable[[Any], Any] = steps.send
    value: object = None
    while True:
        try:
            need = resume(value)
        except StopIteration as end:
            result: T = end.value
            return result
        try:
            value = need.result() if isinstance(need, Future) else None if need is None else need()
            resume = steps.send
        except BaseException as error:
            resume, value = steps.throw, error


def play(workflow: Workflow, turn: Turn) -> None:
    result, error = None, None
    turn.cancellation.note_owner()
    try:
        result = workflow.function(Run(turn))
    except BaseException as raised:
        error = raised
    _drive(turn.finish(result, error))


async def play_async(workflow: Workflow, turn: Turn) -> None:
    run, result, error = AsyncRun(turn), None, None
    turn.cancellation.note_owner()
    try:
        running: Any = workflow.function(run)
        with _unwinding(turn):
            try:
                result = await running
            finally:
                await _join_branches(turn)
    except BaseException as raised:
        error = raised
    await run._drive(turn.finish(result, error))


async def _join_branches(turn: Turn) -> None:
    """`gather` raises with its first branch, while the others may still have to compensate."""
    cancellation = turn.cancellation
    while cancellation.is_raised and not turn.is_spent and (tasks := cancellation.branches()):
        calls = turn.calls_at_rest
        _, pending = await asyncio.wait(tasks, timeout=_PATIENCE_SECONDS)
        if pending and calls is not None and calls == turn.calls_at_rest:
            log.warning("run %s no longer waits for its task %r", turn.id, pending.pop())
            return


@contextmanager
def _unwinding(turn: Turn) -> Iterator[None]:
    """Cancels a function that outlasts its turn, as at the `join` of a queue without its task."""
    task, loop, cancels = asyncio.current_task(), asyncio.get_running_loop(), 0
    assert task
    timer: asyncio.TimerHandle

    def check(was_spent: bool) -> None:
        nonlocal timer, cancels
        if was_spent:
            log.warning("cancelling the function of run %s, which outlasts its turn", turn.id)
            cancels += task.cancel()
        timer = loop.call_later(_PATIENCE_SECONDS, check, turn.is_spent)

    check(False)
    try:
        yield
    finally:
        timer.cancel()
        for _ in range(cancels):
            task.uncancel()


def workflow_for(job: Job, workflows: dict[str, Workflow], is_async: bool) -> Workflow:
    """Returns one that fails, if this worker cannot take the run."""
    run = job._fields["run"]
    name, version = run["workflow"], run.get("version", 0)
    if not (found := workflows.get(name)):
        text = f"this worker lacks the workflow {name}; pass it to workflows()"
    elif found.version < version:
        has = f"this worker has version {found.version}"
        text = f"the run needs version {version} of {name}, and {has}; deploy that"
    else:
        return found

    def refuse(_: object) -> None:
        raise InvalidError(text)

    async def refuse_async(run: object) -> None:
        refuse(run)

    return Workflow(name, version, refuse_async if is_async else refuse)
