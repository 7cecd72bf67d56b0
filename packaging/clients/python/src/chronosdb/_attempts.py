"""Runs the attempts of a turn's steps and undos, within their time limits."""

import inspect
import math
import random
import time
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass
from typing import TypedDict

from ._driving import Steps, Work, drive
from ._errors import InvalidError
from ._history import Call
from ._job import JobStopped
from ._journal import Journal
from ._records import Duration, Json, check_names, milliseconds_of
from ._settings import log
from ._values import decode, limited, value_text
from ._verdict import Stall, judge, reason_of, shorten, text_of


class StepOptions(TypedDict, total=False):
    """The options of a step. They mean the same as in `declare`, which sets their defaults."""

    attempts: int
    backoff: Duration
    backoff_factor: float
    backoff_max: Duration
    backoff_jitter: float
    timeout: Duration
    """Limits one attempt of a step. "forever" means no limit."""


@dataclass(slots=True, eq=False, kw_only=True)
class Attempt(Work):
    journal: Journal
    call: Call
    rules: Json
    number: int
    is_stuck: bool = False


_current: ContextVar[Attempt | None] = ContextVar("chronosdb_step", default=None)


def failure_of(error: BaseException) -> Json:
    return {"error": text_of(error), "traceback": reason_of(error)}


def stall_of(call: Call, failure: Json) -> Stall:
    return Stall(f"{call} has failed: {failure['error']}\n{failure.get('traceback', '')}".strip())


class Attempts:
    """The worker's supervisor calls `tend` and `flush`, as the job's `_steps`."""

    def __init__(self, journal: Journal, is_async: bool) -> None:
        assert journal.job._terms
        self._journal, self._is_async = journal, is_async
        self._job, self._terms = journal.job, journal.job._terms
        self._running: set[Attempt] = set()
        self.stuck = ""

    def current(self) -> Attempt | None:
        """Returns the attempt in whose function the caller is."""
        attempt = _current.get()
        return attempt if attempt and attempt.journal is self._journal else None

    def rules_of(self, options: StepOptions) -> Json:
        check_names(options, StepOptions, InvalidError)
        rules = dict(self._terms.rules)
        for name, value in options.items():
            least = 0 if name == "backoff_jitter" else 1
            if value is None:
                continue
            if name == "timeout":
                rules["timeout_ms"] = (
                    math.inf if value == "forever" else milliseconds_of(name, value)
                )
                if not rules["timeout_ms"]:
                    raise InvalidError('timeout is 0; give a longer one, or "forever"')
            elif name in ("backoff", "backoff_max"):
                rules[f"{name}_ms"] = milliseconds_of(name, value)
            elif isinstance(value, int | float) and least <= value < math.inf:
                rules[name] = value
            else:
                raise InvalidError(f"{name} is {value!r}; give a number from {least}")
        return rules

    def is_due(self, call: Call, rules: Json) -> bool:
        """Tells whether the step's backoff is over. If not, the suspension gets its timer."""
        if len(call.failures) == call.forgiven and call.forgiven not in call.deadlines:
            return True
        return self._journal.has_passed(call, len(call.failures), _backoff_ms(rules, _used(call)))

    def run(self, call: Call, function: Callable[[], object], rules: Json) -> Steps[None]:
        """Makes one attempt, and gives the journal its outcome or its failure."""
        journal, limit_at = self._journal, time.monotonic() + rules["timeout_ms"] / 1000
        number, call.has_begun = _used(call) + 1, True
        attempt = Attempt(
            function, limit_at, journal=journal, call=call, rules=rules, number=number
        )
        with journal.lock:
            self._running.add(attempt)
        self._terms.wake_by(min(limit_at, self._beat_at()))
        token, value, error = _current.set(attempt), None, None
        try:
            value = yield attempt
        except (Exception, JobStopped) as raised:
            error = raised
        finally:
            _current.reset(token)
            with journal.lock:
                self._running.remove(attempt)
        if attempt.is_stuck:
            return
        if time.monotonic() >= attempt.limit_at:
            cause, error = error, _overdue(attempt)
            error.__context__ = cause
        elif error or self._is_async:
            self._job.check()  # A coroutine may have swallowed its cancellation.
        if error is None:
            self._store_result(call, value)
        elif not isinstance(journal.verdict, InvalidError):  # A nested call is not its failure.
            self._store_failure(attempt, error)

    def _store_result(self, call: Call, value: object) -> None:
        what = f"the result of {call}"
        if inspect.iscoroutine(value):
            value.close()
            self._journal.abandon(Stall(f"{call} is async; make its workflow an async def"))
            return
        try:
            outcome = decode(limited(what, f'{{"value":{value_text(what, value)}}}'))
        except InvalidError as unfit:
            if not call.is_undo:  # Each further attempt would repeat the step's effect.
                self._journal.abandon(Stall(str(unfit)))
                return
            outcome = {"value": None}  # Nobody reads the result of an undo.
        self._journal.store(call, outcome)

    def _store_failure(self, attempt: Attempt, error: BaseException) -> None:
        journal, call, (kind, delay, is_expected) = self._journal, attempt.call, judge(error)
        try:
            ms = None if delay is None else milliseconds_of("wait", delay)
        except InvalidError as refusal:  # Without its delay, the step would run again too early.
            kind, ms, is_expected, error = "final", None, False, refusal
        if kind == "defer":
            journal.retry_later(call, {"deferred": True}, ms or 0)
            return
        text = "attempt %d of %s of run %s has failed"
        log.warning(text, attempt.number, call, journal.run["id"], exc_info=error)
        if not is_expected:
            self._job._unexpected = self._job._unexpected or error
        failure = failure_of(error)
        if kind == "retry" and attempt.number < attempt.rules["attempts"]:
            ms = _backoff_ms(attempt.rules, attempt.number) if ms is None else ms
            journal.retry_later(call, failure, ms)
        elif call.is_undo:
            journal.abandon(stall_of(call, failure))
        elif kind == "final":
            journal.store(call, failure)
        else:
            journal.hold(call, failure)

    def tend(self, now: float, patience: float, stack: Callable[[], str]) -> float:
        """Keeps the job's limit from ending a step, and returns when it must be called again."""
        with self._journal.lock:
            if not self._running:
                return math.inf
            if (alarm := self._beat_at()) <= now:
                self._journal.beat()
                alarm = now + self._terms.rules["timeout_ms"] / 3000
            for attempt in self._running:
                if now < attempt.limit_at + patience:
                    alarm = min(alarm, attempt.limit_at + patience)
                elif not attempt.is_stuck:
                    self._write_off(attempt, stack())
            return alarm

    def flush(self) -> None:
        drive(self._journal.commit())

    def _beat_at(self) -> float:
        third: float = self._terms.rules["timeout_ms"] / 3000
        return self._job._limit_from + third

    def _write_off(self, attempt: Attempt, stack: str) -> None:
        """Counts an attempt that may never return. The next turn begins its backoff."""
        attempt.is_stuck, call, text = True, attempt.call, text_of(_overdue(attempt))
        self.stuck = f"{call} ignores its time limit of {attempt.rules['timeout_ms'] / 1000:g} s"
        failure = {"error": text, "traceback": shorten(f"{text}, and is stuck here:\n{stack}")}
        if attempt.number < attempt.rules["attempts"]:
            self._journal.add(call, "failure", failure, len(call.failures) + 1)
        else:
            self._journal.hold(call, failure)
        self._journal.give_way()
        self._journal.beat()


def _overdue(attempt: Attempt) -> TimeoutError:
    seconds = attempt.rules["timeout_ms"] / 1000
    return TimeoutError(f"the attempt has exceeded its time limit of {seconds:g} s")


def _used(call: Call) -> int:
    """Counts the failed attempts since any step has last stalled the run."""
    return sum("deferred" not in one for one in call.failures[call.forgiven :])


def _backoff_ms(rules: Json, failures: int) -> int:
    first = rules["backoff_ms"]
    ms = max(rules["backoff_max_ms"], first)
    if (failures - 1) * math.log(rules["backoff_factor"]) < math.log(1 + ms):  # or it may overflow
        ms = min(ms, first * rules["backoff_factor"] ** (failures - 1))
    jitter: float = rules["backoff_jitter"] * random.random()
    return math.ceil(float(ms) * (1 + jitter)) if first else 0
