"""What a handler gets, and what it may raise."""

import threading
from collections.abc import Callable
from datetime import datetime, timedelta
from functools import cached_property
from typing import Any, Literal, NamedTuple, Protocol

from ._errors import InvalidError
from ._records import Duration, Json, decode_field, duration_text, seconds_of, time_of
from ._values import decode

type StopReason = Literal["lost", "cancelled", "timeout", "shutdown"]


class FinalError(Exception):
    """Fails the job for good, so that it goes to the dead letters at once."""

    _chronosdb_verdict = "final"


class _InvalidDelayError(InvalidError, FinalError):
    """As an ordinary failure, it would let the job run again sooner than its handler has asked."""


def _delay_text(delay: Duration) -> str:
    try:
        # A time that has just passed gives a negative difference.
        is_past = isinstance(delay, timedelta) and delay < timedelta(0)
        return duration_text("delay", timedelta(0) if is_past else delay)
    except InvalidError as error:
        raise _InvalidDelayError(*error.args) from None


class RetryError(Exception):
    """Fails the attempt. The next one waits for `delay`, instead of the backoff."""

    _chronosdb_verdict = "retry"

    def __init__(self, reason: str, delay: Duration) -> None:
        super().__init__(reason)
        self.delay = _delay_text(delay)

    def __reduce__(self) -> tuple[object, ...]:  # Pickling would pass only the reason.
        return type(self), (*self.args, self.delay), self.__dict__


class Defer(Exception):
    """Puts the job off, and uses no attempt."""

    _chronosdb_verdict = "defer"

    def __init__(self, delay: Duration) -> None:
        self.delay = _delay_text(delay)
        super().__init__(self.delay)


class JobStopped(BaseException):
    """Ends a handler whose job must stop. Like `CancelledError`, it passes `except Exception`."""


class Terms(NamedTuple):
    """What a worker tells the turn of a run."""

    rules: Json  # the defaults of steps
    is_worker_stopping: Callable[[], bool]
    wake_by: Callable[[float], None]  # has the supervisor call `tend` by that time


class Stepping(Protocol):
    """What a worker needs of the steps that a turn runs."""

    stuck: str  # describes a step that ignores its time limit, and whose attempt is counted

    def tend(self, now: float, patience: float, stack: Callable[[], str]) -> float: ...

    def flush(self) -> None: ...


class Job:
    """One attempt of a job.

    The job must stop if its lock is lost, if it is cancelled, at its queue's `timeout`, or if a
    stopping worker's grace period ends. The worker then cancels an `async` handler. It cannot stop
    a thread, so any other handler that takes long should call `check` or `sleep` between its steps.
    """

    def __init__(self, fields: Json) -> None:
        self._fields = fields
        self._sleepers: list[threading.Event] = []
        self._parent: str | None = fields.get("parent")  # until the attempt ends
        self._limit_from = 0.0  # when the time limit has begun, which a commit moves
        # Only the job of a workflow's run uses these four.
        self._terms: Terms | None = None
        self._steps: Stepping | None = None
        self._unexpected: BaseException | None = None  # the first such exception of a step
        self._is_settled = False  # by the commit that ends the turn
        self.topic: str = fields["topic"]
        self.partition: int = fields["partition"]
        self.offset: int = fields["offset"]
        self.attempt: int = fields["attempt"]
        """Counts from 1."""
        self.id: str | None = fields.get("id")
        self.key: str | bytes | None = decode_field(fields, "key")
        """Like a header's value, it is bytes only if it is not UTF-8."""
        self.deadline: datetime | None = time_of(fields.get("deadline_ms"))
        self.stop_reason: StopReason | None = None
        """Why the job must stop. Once it is set, the handler's result no longer counts."""

    @cached_property
    def data(self) -> Any:
        """The value as JSON. If it is not JSON, the job fails for good."""
        try:
            return decode(self.raw)
        except (ValueError, RecursionError) as error:
            raise FinalError(f"the job's value is not JSON ({error}); read job.raw") from None

    @cached_property
    def raw(self) -> bytes:
        """The value as it is stored."""
        value = decode_field(self._fields, "value") or b""
        return value.encode() if isinstance(value, str) else value

    @cached_property
    def headers(self) -> dict[str, str | bytes | None]:
        return {h["name"]: decode_field(h, "value") for h in self._fields.get("headers", ())}

    def check(self) -> None:
        """Raises `JobStopped` if the job must stop."""
        if self.stop_reason:
            raise JobStopped(self.stop_reason)

    def sleep(self, seconds: float | timedelta) -> None:
        """Blocks like `time.sleep`, but raises `JobStopped` as soon as the job must stop."""
        self._sleepers.append(stopped := threading.Event())
        try:
            self.check()
            stopped.wait(min(seconds_of("seconds", seconds), threading.TIMEOUT_MAX))
        finally:
            self._sleepers.remove(stopped)
        self.check()

    def __repr__(self) -> str:
        name = self.id or f"{self.partition}/{self.offset}"
        return f"<job {name} of {self.topic}, attempt {self.attempt}>"

    def _stop(self, reason: StopReason) -> None:
        self.stop_reason = reason
        for stopped in self._sleepers.copy():
            stopped.set()
