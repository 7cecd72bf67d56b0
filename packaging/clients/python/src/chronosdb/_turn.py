"""Replays a run's stored values, and commits its new ones.

Each call is a generator, so that threads and coroutines share its rules. It yields a future to wait
for, a step's function to call, or None to let other tasks run.
"""

import asyncio
import inspect
import math
import random
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial, wraps
from typing import Any, Concatenate, NoReturn, TypedDict

from ._cancellation import Cancellation
from ._commits import Committer, take
from ._errors import ChildError, InvalidError, RunCancelled, RunFailed, StepError
from ._handlers import shorten
from ._job import Defer, FinalError, Job, RetryError
from ._records import Duration, Json, check_names, is_duration, milliseconds_of, require_text
from ._settings import log
from ._values import decode, encode, value_text

type Steps[T] = Generator[Future[None] | Callable[[], object] | None, Any, T]

_NAME_BYTES_MAX = 255
_PROGRESS_BYTES_MAX = 1 << 10
_VALUE_BYTES_MAX = 1 << 20
# A commit has one part with values, and one with children or timers.
_PART_ENTRIES_MAX = 500
_PART_BYTES_MAX = 3 << 19

# The turn in whose step the caller is, and the attempt of that step.
_stepping: ContextVar[tuple[object, int]] = ContextVar("chronosdb_step", default=(None, 0))
_CANCELLED = {"cancelled": True}
_INTERRUPTED = {"error": "CancelledError: its task was cancelled"}
_CANCELLED_END = {"end": {"state": "cancelled"}}


class StepOptions(TypedDict, total=False):
    """The options of a step. Those of its retries mean the same as in `declare`, their default."""

    compensates: bool
    """Whether the step runs in a cancelled run. One in a thread pool or a branch must say."""
    attempts: int
    backoff: Duration
    backoff_factor: float
    backoff_max: Duration
    backoff_jitter: float


@dataclass(frozen=True, slots=True)
class Signal:
    """A signal that `wait` has consumed."""

    name: str
    data: Any


class _TurnOver(BaseException):
    """Unwinds a workflow. Each later call raises it again, so no step in `finally` runs early."""


def _strict[**P, T](
    call: Callable[Concatenate[Turn, P], Steps[T]],
) -> Callable[Concatenate[Turn, P], Steps[T]]:
    """Makes a misuse fail the job's attempt, even if the workflow catches it."""

    @wraps(call)
    def checked(turn: Turn, /, *args: P.args, **kwargs: P.kwargs) -> Steps[T]:
        try:
            return (yield from call(turn, *args, **kwargs))
        except InvalidError as error:
            turn._abandon(error)
            raise

    return checked


class Turn:
    """One call of a workflow's function. Concurrent steps may use it from several threads."""

    def __init__(self, job: Job, version: int, committer: Committer) -> None:
        run = job._fields["run"]
        self._job, self._run, self._committer = job, run, committer
        self.id: str = run["id"]
        self.version: int = run.get("version") or version
        self._stored: defaultdict[tuple[str, str, str], dict[int, Json]] = defaultdict(dict)
        self._signals: dict[int, Json] = {}  # the unconsumed ones, by sequence
        for value in run["values"]:
            kind, call = value["kind"], value.get("call", "")
            self._stored[kind, call, value.get("name", "")][value.get("index", 0)] = value
            if kind == "signal":
                self._signals[value["sequence"]] = value
            elif (kind, call) == ("outcome", "wait"):
                self._signals.pop(value["data"].get("signal"), None)
        self.data: Any = self._stored["data", "", ""][0]["data"]

        self._lock = threading.RLock()
        self._called: set[tuple[str, str]] = set()
        self._open: dict[tuple[str, str], None] = {}  # the oldest first
        self._cut_short: tuple[str, str] | None = None  # a compensation whose task was cancelled
        self._has_raised = False  # The workflow may then have left a call's siblings behind.
        self._position = _position_of(run["values"])  # until the replay reaches it
        self._raised_at: tuple[str, str] | None = None  # the cancellation, until a call follows
        self._revision, self._is_cancelled = run["revision"], run.get("cancelled", False)
        self.cancellation, self._cancels_children = Cancellation(), False
        self._progress = self._sent_progress = run.get("progress")
        self._values: deque[Json] = deque()  # not yet sent
        self._failures: list[Json] = []  # They wait for the commit that has their timers.
        self._timers: list[Json] = []
        self._running = 0  # steps
        self._idle: Future[None] | None = None  # set while a step runs
        self._flight: Future[None] | None = None  # set while a commit is under way
        self._is_over = self._is_suspended = False
        self._may_commit = True
        self._verdict: Exception | None = None  # It settles the job, whatever the workflow does.

    @_strict
    def step(self, name: str, function: Callable[[], object], options: StepOptions) -> Steps[Any]:
        rules = self._job._step_rules | _rules_of(options)
        if not callable(function):
            raise InvalidError(f"step {name!r} needs a function, as in lambda: send(mail)")
        compensates = options.get("compensates")
        is_exempt = self.cancellation.is_raised or bool(compensates)
        with self._calling("step", name, compensates) as outcome:
            try:
                if outcome is None:
                    outcome = yield from self._attempt(name, function, rules, is_exempt)
            except asyncio.CancelledError:
                if not (is_exempt and self.cancellation.is_raised):
                    self._interrupt(name)
                raise
            if outcome == _CANCELLED:
                # Its siblings get the cancellation too, or end, before any compensation begins.
                yield None
                while idle := self._idle:
                    yield idle
                self._raise_cancellation("step", name)
            if "error" in outcome:
                raise StepError(name, outcome["error"])
            return outcome.get("value")

    def _interrupt(self, name: str) -> None:
        """Keeps a step whose task the workflow has cancelled from beginning again in a replay."""
        if not (self._is_over or self._job.stop_reason):
            self._failures = [one for one in self._failures if one["name"] != name]
            self._timers = [one for one in self._timers if one["name"] != name]
            if self.cancellation.is_raised:  # In a replay, a StepError could preempt it.
                self._cancel("step", name)
            else:
                self._store("step", name, _INTERRUPTED)

    def step_attempt(self) -> int:
        turn, attempt = _stepping.get()
        if turn is not self:
            raise InvalidError("run.attempt is read outside a step; read it in the step's function")
        return attempt

    @_strict
    def sleep(self, name: str, duration: Duration) -> Steps[None]:
        ms = milliseconds_of(f"the duration of sleep {name!r}", duration)
        with self._calling("sleep", name) as outcome:
            if outcome is None:
                self._check_cancellation("sleep", name)
                yield from self._await_deadline("sleep", name, 0, ms)
                self._store("sleep", name, {})

    @_strict
    def wait(
        self, name: str, signals: str | Sequence[str], timeout: Duration | None
    ) -> Steps[Signal | None]:
        ms = None if timeout is None else milliseconds_of("timeout", timeout)
        given = signals if isinstance(signals, Iterable) and not isinstance(signals, str) else None
        names = [checked_name("a signal", one) for one in ([signals] if given is None else given)]
        if not names:
            raise InvalidError(f"wait {name!r} names no signal; give at least one")
        if ms is None and is_duration(signals):
            right = f"wait({name!r}, {name!r}, timeout={signals!r})"
            raise InvalidError(f"wait {name!r} has {signals!r} as its signal's name; write {right}")
        with self._calling("wait", name) as stored:
            outcome = (yield from self._consume(name, names, ms)) if stored is None else stored
        if "signal" not in outcome:
            return None
        signal = self._run["values"][outcome["signal"]]
        return Signal(signal["name"], signal["data"])

    def _consume(self, name: str, names: list[str], ms: int | None) -> Steps[Json]:
        found = next((n for n, s in self._signals.items() if s["name"] in names), None)
        # The compensation must know of a signal that has come before the cancellation.
        cancellation = self._stored["cancellation", "", ""].get(0)
        if found is None or (cancellation and cancellation["sequence"] < found):
            self._check_cancellation("wait", name)
        if found is not None:
            del self._signals[found]
            return self._store("wait", name, {"signal": found})
        self._check_renamed(name, names)
        if ms is None and not self._stored["waiting", "wait", name]:
            # Without a deadline, nothing else would tell that the run has reached this call.
            self._failures.append({"kind": "waiting", "call": "wait", "name": name})
        yield from self._suspend() if ms is None else self._await_deadline("wait", name, 0, ms)
        return self._store("wait", name, {})

    def _check_renamed(self, name: str, names: list[str]) -> None:
        """Keeps a renamed wait from timing out on a signal that the run has already got."""
        values = self._run["values"]
        last = next((one for one in reversed(values) if "call" in one), None)
        if not last or (last["call"], last["name"]) in self._called:
            return
        if self._stored["deadline", "wait", name] or self._stored["waiting", "wait", name]:
            return
        for one in values:
            is_outcome = (one["kind"], one.get("call")) == ("outcome", "wait")
            if not is_outcome or ("wait", one["name"]) in self._called:
                continue
            if "signal" in one["data"] and (got := values[one["data"]["signal"]]["name"]) in names:
                cause = f"wait {name!r} is new, and wait {one['name']!r} has consumed the signal"
                advice = "keep the old name for this run with run.version, and retry it"
                self._abandon(FinalError(f"{cause} {got!r}; {advice}"))
                raise _TurnOver

    @_strict
    def map(self, name: str, workflow: str, items: Iterable[object]) -> Steps[list[Any]]:
        checked_name("a workflow", workflow)
        if isinstance(items, str | bytes | set | frozenset) or not isinstance(items, Iterable):
            raise InvalidError(f"map {name!r} has got a {type(items).__name__}; give a list")
        with self._calling("map", name) as outcome:
            if outcome is None:
                yield from self._join(name, workflow, items)
        children = [one for _, one in sorted(self._stored["child", "map", name].items())]
        results = [
            one["data"] if one["state"] == "completed" else run_failure(one["state"], one["data"])
            for one in children
        ]
        if any(one["state"] != "completed" for one in children):
            raise ChildError(name, results)
        return results

    def _join(self, name: str, workflow: str, items: Iterable[object]) -> Steps[None]:
        started = sum(group["data"] for group in self._stored["children", "map", name].values())
        rest = deque(_fit(f"an item of map {name!r}", one) for one in list(items)[started:])
        while rest and not self._must_cancel():
            data = take(rest, _size, _PART_ENTRIES_MAX, _PART_BYTES_MAX)
            group = {"name": name, "index": started, "workflow": workflow, "data": data}
            yield from self._commit({"children": [group]})
            self._check_turn()
            started += len(data)
        if len(self._stored["child", "map", name]) < started:
            self._cancels_children |= self._must_cancel()
            yield from self._suspend()
        self._check_cancellation("map", name)
        self._store("map", name, {})

    def progress(self, value: object) -> None:
        if not self._is_over:
            self._progress = _fit("progress", value, _PROGRESS_BYTES_MAX)

    def finish(self, result: object, error: BaseException | None) -> Steps[None]:
        """Follows the workflow's function, and raises whatever must settle the job."""
        with self._lock:
            self._is_over, is_suspended = True, self._is_suspended
        if idle := self._idle:
            yield idle
        last: Json | None = None
        if is_suspended:
            # A timer that is left out comes again in the next turn.
            timers = sorted(self._timers, key=lambda timer: timer["after_ms"])[:_PART_ENTRIES_MAX]
            last = {"suspend": {"timers": timers}, "cancel_children": self._cancels_children}
        elif not self._verdict and not self._job.stop_reason:
            if error is None and self._position and self._must_cancel():
                text = "run %s ends as cancelled without compensation, because %s %r is gone"
                log.warning(text, self.id, *self._position)
                error = RunCancelled()
            try:
                last = _end_of(result, error)
            except InvalidError as unfit:
                error = unfit
            if last == _CANCELLED_END and self._position and self._raised_at:
                last, error = None, _uncompensated(self._position, self._raised_at)
            elif last and self._cut_short:
                last, error = None, _unfinished(*self._cut_short)
        if last:
            self._values += self._failures
        else:  # A bug or a shutdown has cancelled those steps, so the next attempt runs them.
            with self._lock:
                self._values = deque(one for one in self._values if one["data"] is not _INTERRUPTED)
        yield from self._commit(last)
        if not self._job._is_settled and (cause := self._verdict or error):
            is_failure = isinstance(cause, Exception) and not isinstance(cause, Defer)
            if is_failure and not self._job.stop_reason:
                # Without this, the run would look healthy until it stalls.
                yield from self._commit({"failure": _text_of(cause)})
            raise cause

    @property
    def is_spent(self) -> bool:
        """Tells whether nothing is left for the workflow's function but to unwind."""
        return bool(self._is_over or self._job.stop_reason) and not self._idle

    @property
    def calls_at_rest(self) -> int | None:
        """The number of calls so far, unless one is open."""
        return None if self._open else len(self._called)

    def check_job(self) -> None:
        self._job.check()

    @contextmanager
    def _calling(
        self, call: str, name: str, compensates: bool | None = None
    ) -> Iterator[Json | None]:
        """Yields the call's stored outcome."""
        self._check_turn()
        checked_name(f"a {call}", name)
        if _stepping.get()[0] is self:
            raise InvalidError(f"{call} {name!r} is inside a step; calls do not nest")
        outcome = self._stored["outcome", call, name].get(0, {}).get("data")
        if self.cancellation.is_raised and compensates is None:
            compensates = self.cancellation.is_compensating() or None
        is_late = self.cancellation.is_raised and outcome is None
        if is_late and compensates is None:
            self._abandon(_unmarked(call, name))
            raise _TurnOver
        with self._lock:
            self._enter(call, name, is_refused=is_late and not compensates)
        try:
            if outcome == _CANCELLED and call != "step":
                self._raise_cancellation(call, name)
            yield outcome
        except BaseException as error:
            self._has_raised = True
            is_cut = isinstance(error, asyncio.CancelledError) and self.cancellation.is_raised
            if is_cut and compensates and outcome is None:
                self._cut_short = call, name
            raise
        finally:
            with self._lock:
                del self._open[call, name]

    def _enter(self, call: str, name: str, is_refused: bool) -> None:
        if (call, name) in self._called:
            raise InvalidError(f"{call} {name!r} is repeated; give each call a name of its own")
        other = next(iter(self._open), None)
        is_beside_steps = other and other[0] == "step" and (call == "step" or self._has_raised)
        if other and not is_beside_steps and not is_refused:
            raise InvalidError(
                f"{call} {name!r} began before {other[0]} {other[1]!r} had ended, and only steps "
                "may run concurrently; await one after the other, or make them children of one map"
            )
        self._called.add((call, name))
        self._raised_at = None
        if self._position == (call, name):
            self._position = None
        if is_refused:  # Nothing is stored, so that corrected code can still make the call.
            self.cancellation.note_raised()
            raise RunCancelled
        self._open[call, name] = None

    def _check_turn(self) -> None:
        self._job.check()
        if self._is_over:
            raise _TurnOver

    def _must_cancel(self) -> bool:
        return self._is_cancelled and not self.cancellation.is_raised

    def _check_cancellation(self, call: str, name: str) -> None:
        if self._must_cancel():
            self._cancel(call, name)
            self._raise_cancellation(call, name)

    def _cancel(self, call: str, name: str) -> Json:
        """Stores nothing before the position, so that corrected code can still reach it."""
        return _CANCELLED if self._position else self._store(call, name, _CANCELLED)

    def _raise_cancellation(self, call: str, name: str) -> NoReturn:
        self.cancellation.note_raised()
        self._has_raised, self._raised_at = True, (call, name)
        raise RunCancelled

    def _store(self, call: str, name: str, outcome: Json) -> Json:
        """Returns a copy, which the workflow may change before the commit."""
        with self._lock:
            self._values.append({"kind": "outcome", "call": call, "name": name, "data": outcome})
        copy: Json = decode(encode(outcome))
        return copy

    def _attempt(
        self, name: str, function: Callable[[], object], rules: Json, is_exempt: bool
    ) -> Steps[Json]:
        if self._is_cancelled and not is_exempt:
            return self._cancel("step", name)
        failures = self._stored["failure", "step", name]
        index = max(failures, default=0)
        used = sum("deferred" not in failure["data"] for failure in failures.values())
        if index:
            yield from self._await_deadline("step", name, index, _backoff_ms(rules, used))
        with self._lock:
            self._running, self._idle = self._running + 1, self._idle or _pending()
        try:
            yield from self._commit()
            if self._job._is_worker_stopping():
                self._abandon(Defer("0s"))
            self._check_turn()
            if self._is_cancelled and not is_exempt:
                return self._cancel("step", name)
            outcome, wait_ms = yield from self._call(name, function, rules, used + 1)
            if wait_ms is None:
                return self._store("step", name, outcome)
            label = {"call": "step", "name": name, "index": index + 1}
            self._failures.append(label | {"kind": "failure", "data": outcome})
            self._timers.append(label | {"after_ms": wait_ms})
        finally:
            with self._lock:
                self._running -= 1
                if not self._running and (idle := self._idle):
                    self._idle = None
                    idle.set_result(None)
        return (yield from self._suspend())

    def _call(
        self, name: str, function: Callable[[], object], rules: Json, attempt: int
    ) -> Steps[tuple[Json, int | None]]:
        """Returns what to store, and the wait before the next attempt if there is one."""
        token = _stepping.set((self, attempt))
        try:
            value = yield function
        except Exception as error:
            self._job.check()
            if isinstance(self._verdict, InvalidError):  # A nested call is no failure of the step.
                raise _TurnOver from None
            if not isinstance(error, Defer):
                log.warning("step %r of run %s has failed", name, self.id, exc_info=error)
            return _judge(error, rules, attempt)
        finally:
            _stepping.reset(token)
        what = f"the result of step {name!r}"
        try:
            if inspect.iscoroutine(value):
                value.close()
                raise InvalidError(f"step {name!r} is async; make its workflow an async def")
            text = value_text(what, value)
        except InvalidError as bug:
            self._abandon(FinalError(str(bug)))  # Each further attempt would repeat its effect.
            raise _TurnOver from None
        try:
            return decode(limited(what, f'{{"value":{text}}}')), None
        except InvalidError as unfit:
            log.warning("run %s: %s", self.id, unfit)
            return {"error": _text_of(unfit)}, None

    def _await_deadline(self, call: str, name: str, index: int, ms: int) -> Steps[None]:
        deadline = self._stored["deadline", call, name].get(index)
        if not deadline or deadline["data"] > self._run["due_ms"]:
            self._timers.append({"call": call, "name": name, "index": index, "after_ms": ms})
            yield from self._suspend()

    def _suspend(self) -> Steps[NoReturn]:
        """Waits for the other steps first, because a task group would cancel them."""
        while True:
            yield None
            with self._lock:
                if not (idle := self._idle):
                    self._is_suspended |= not self._is_over
                    self._is_over = True
                    raise _TurnOver
            yield idle

    def _abandon(self, verdict: Exception | None) -> None:
        self._verdict, self._is_over = self._verdict or verdict, True

    def _commit(self, last: Json | None = None) -> Steps[None]:
        """Returns when all values and then `last` are stored, or when the turn is abandoned."""
        while self._may_commit:
            with self._lock:
                if not (flight := self._flight):
                    if not (self._values or last or self._progress != self._sent_progress):
                        return
                    values = take(self._values, _size, _PART_ENTRIES_MAX, _PART_BYTES_MAX)
                    extra, last = ({}, last) if self._values else (last or {}, None)
                    flight = self._send(values, extra)
            yield flight

    def _send(self, values: list[Json], extra: Json) -> Future[None]:
        commit = extra | {
            "receipt": self._job._fields["receipt"],
            "id": self.id,
            "revision": self._revision,
            "inputs": self._run["inputs"],
            "version": self.version,
            "values": values,
        }
        if (progress := self._progress) != self._sent_progress:
            commit["progress"] = self._sent_progress = progress
        # The server may settle the job, and refuse its renewal, before the response is here.
        self._job._is_settled = "suspend" in extra or "end" in extra
        flight = _pending()
        self._committer.send(commit, self._job, partial(self._note, flight, values, bool(extra)))
        self._flight = flight
        return flight

    def _note(
        self, flight: Future[None], values: list[Json], has_extra: bool, result: Json | Exception
    ) -> None:
        with self._lock:
            self._flight, self._job._is_settled = None, False
            if isinstance(result, Exception):
                self._may_commit = False
                self._abandon(result)
            elif result["result"] == "invalid":
                # Sending the outcomes alone keeps their steps from running again after `retry`.
                self._may_commit = has_extra
                self._values.extendleft(reversed(values))
                self._abandon(FinalError(result["detail"]))
            elif result["result"] == "done" and not result.get("turn_ended"):
                self._revision = result["revision"]
                self._is_cancelled = result.get("cancelled", False)
            else:
                self._may_commit, self._job._is_settled = False, result.get("turn_ended", False)
                self._abandon(None if self._job._is_settled else Defer("0s"))
                if result["result"] == "full":
                    log.warning("%s", result["detail"])
        flight.set_result(None)


def checked_name(what: str, name: object) -> str:
    text = require_text(f"the name of {what}", name)
    if not 0 < len(text.encode()) <= _NAME_BYTES_MAX:
        raise InvalidError(f"the name of {what} is {text!r:.40}; give 1 to {_NAME_BYTES_MAX} bytes")
    return text


def run_failure(state: str, data: object) -> RunFailed:
    error = data.get("error") if isinstance(data, dict) else data
    return RunFailed(state, str(error or ""))


def _pending() -> Future[None]:
    future: Future[None] = Future()
    future.set_running_or_notify_cancel()  # No waiter can cancel it.
    return future


def _size(value: object) -> int:
    return len(encode(value))


def _fit(what: str, value: object, limit: int = _VALUE_BYTES_MAX) -> Any:
    """Returns the value as a replay would get it."""
    return decode(limited(what, value_text(what, value), limit))


def limited(what: str, text: str, limit: int = _VALUE_BYTES_MAX) -> bytes:
    if len(raw := text.encode()) > limit:
        advice = "store it elsewhere, and pass its name"
        raise InvalidError(f"{what} has {len(raw)} bytes, and the limit is {limit}; {advice}")
    return raw


def _position_of(values: list[Json]) -> tuple[str, str] | None:
    """Returns the call that a cancelled run had reached. Only a deploy puts a new one before it."""
    last = position = None
    for value in values:
        if value["kind"] == "cancellation":
            position = last
        elif value["kind"] == "outcome" and value["data"] == _CANCELLED:
            return value["call"], value["name"]
        elif value.get("call"):
            last = value["call"], value["name"]
    return position


def _uncompensated(position: tuple[str, str], raised_at: tuple[str, str]) -> FinalError:
    return FinalError(
        f"the run was cancelled at {position[0]} {position[1]!r}, but the code now raises that at "
        f"{raised_at[0]} {raised_at[1]!r}, where nothing compensates; guard the change with "
        "run.version and retry the run, or terminate it"
    )


def _unmarked(call: str, name: str) -> FinalError:
    cause = f"{call} {name!r} follows the cancellation in a thread or task of its own"
    advice = "give it compensates=True if it must run, or False if it must not"
    if call != "step":
        advice = "move it to the workflow's own function"
    return FinalError(f"{cause}; {advice}, and retry the run")


def _unfinished(call: str, name: str) -> FinalError:
    return FinalError(
        f"{call} {name!r} compensates, but its task was cancelled; join such branches with gather "
        "instead of a TaskGroup, keep timeouts inside steps, and retry the run"
    )


def _text_of(error: BaseException) -> str:
    return shorten(f"{type(error).__name__}: {error}".removesuffix(": "))


def _rules_of(options: StepOptions) -> Json:
    check_names(options, StepOptions, InvalidError)
    rules: Json = {}
    for name, value in options.items():
        least = 0 if name == "backoff_jitter" else 1
        if value is None:
            continue
        if name == "compensates":
            if not isinstance(value, bool):
                raise InvalidError(f"compensates is {value!r}; give True or False")
        elif name in ("backoff", "backoff_max"):
            rules[f"{name}_ms"] = milliseconds_of(name, value)
        elif isinstance(value, int | float) and least <= value < math.inf:
            rules[name] = value
        else:
            raise InvalidError(f"{name} is {value!r}; give a number from {least}")
    return rules


def _backoff_ms(rules: Json, failures: int) -> int:
    first = rules["backoff_ms"]
    ms = max(rules["backoff_max_ms"], first)
    if (failures - 1) * math.log(rules["backoff_factor"]) < math.log(1 + ms):  # or it may overflow
        ms = min(ms, first * rules["backoff_factor"] ** (failures - 1))
    jitter: float = rules["backoff_jitter"] * random.random()
    return math.ceil(float(ms) * (1 + jitter)) if first else 0


def _judge(error: Exception, rules: Json, attempt: int) -> tuple[Json, int | None]:
    try:
        asked = milliseconds_of("wait", error.delay) if isinstance(error, Defer | RetryError) else 0
    except InvalidError as refusal:  # Without its delay, the step would run again too early.
        return {"error": _text_of(refusal)}, None
    if isinstance(error, Defer):
        return {"deferred": True}, asked
    if isinstance(error, FinalError) or attempt >= rules["attempts"]:
        return {"error": _text_of(error)}, None
    return {"error": _text_of(error)}, max(asked, _backoff_ms(rules, attempt))


def _end_of(result: object, error: BaseException | None) -> Json | None:
    """Returns nothing for an exception that fails only the job's attempt."""
    if error is None:
        return {"end": {"state": "completed", "data": _fit("the workflow's result", result)}}
    errors = _leaves(error)
    if not all(isinstance(e, RunCancelled | StepError | ChildError | FinalError) for e in errors):
        return None
    if any(isinstance(one, RunCancelled) for one in errors):
        return _CANCELLED_END
    return {"end": {"state": "failed", "data": {"error": _text_of(errors[0])}}}


def _leaves(error: BaseException) -> list[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        return [leaf for one in error.exceptions for leaf in _leaves(one)]
    return [error]
