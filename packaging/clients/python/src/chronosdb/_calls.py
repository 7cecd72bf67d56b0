"""What each kind of call does."""

import asyncio
import math
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from ._attempts import StepOptions
from ._driving import Steps
from ._errors import ChildError, InvalidError, RunFailed, StepError
from ._history import Call, title_of
from ._journal import take_part
from ._records import Duration, Json, is_duration, milliseconds_of
from ._round import Round
from ._undos import check_undo
from ._values import checked_name, fit
from ._verdict import FinalMisuse, Stall

type UndoOf = Callable[[Any], object] | None


@dataclass(frozen=True, slots=True)
class Signal:
    """A signal that `wait` has consumed."""

    name: str
    data: Any


def run_failure(state: str, data: object) -> RunFailed:
    error = data.get("error") if isinstance(data, dict) else data
    return RunFailed(state, str(error or ""))


def _check_step_name(kind: str, name: str) -> None:
    if name.startswith("~"):
        raise FinalMisuse(f"the name of {title_of(kind, name)} begins with ~; choose another one")


def step(
    round: Round, function: Callable[[], object], undo: UndoOf, options: StepOptions, call: Call
) -> Steps[Any]:
    _check_step_name("step", call.name)
    rules, name = round.attempts.rules_of(options), f"undo {call.name}"
    if not callable(function):
        raise InvalidError(f"{call} needs a function, as in lambda: send(mail)")
    declare = None
    if undo is not None:
        check_undo(call, name, undo, gets_result=True)
        declare = partial(
            round.declare, name, lambda: undo((call.outcome or {}).get("value")), rules
        )
        if call.has_begun or not round.history.call("step", name).is_new:  # It may have begun.
            declare()
            declare = None
    if call.outcome is None and call.held is None:
        try:
            yield from _attempt(round, call, function, rules, declare)
        except asyncio.CancelledError:
            round.interrupt(call)
            raise
    outcome = yield from round.resume(call)
    if "interrupted" in outcome:
        yield from round.stop_if_due()
        round.journal.decide(call, stalls=True)
        cause = f"the workflow has cancelled {call}, as by a timeout, but a replay does not"
        round.journal.abandon(Stall(f"{cause}; use the step's option timeout, and retry the run"))
        yield from round.suspend()
    if "error" in outcome:
        raise StepError(call.name, outcome["error"])
    return outcome.get("value")


def _attempt(
    round: Round,
    call: Call,
    function: Callable[[], object],
    rules: Json,
    declare: Callable[[Call], None] | None,
) -> Steps[None]:
    """Returns only if the step has ended for good."""
    yield from round.stop_if_due()
    yield from round.admit(call)
    if round.attempts.is_due(call, rules):
        round.running.add(1)
        try:
            if declare:
                declare(call)
            if (yield from round.journal.may_begin()) and not (round.is_over or round.is_stopping):
                yield from round.attempts.run(call, function, rules)
        finally:
            round.running.add(-1)
    if round.journal.is_abandoned or (call.outcome is None and call.held is None):
        yield from round.stop_if_due()
        yield from round.suspend()


def undo(round: Round, name: str, function: Callable[[], object], options: StepOptions) -> None:
    round.note_handler("undo", name)
    with round.checking("undo", name, is_alone=True):
        _check_step_name("undo", checked_name("an undo", name))
        check_undo(title_of("step", name), name, function, gets_result=False)
        rules = round.attempts.rules_of(options)
        if round.history.call("step", name).is_new:
            round.release()
        round.declare(name, function, rules)


def sleep(round: Round, duration: Duration, call: Call) -> Steps[None]:
    ms = milliseconds_of(f"the duration of sleep {call.name!r}", duration)
    if call.outcome is None:
        yield from round.stop_if_due()
        yield from round.admit(call)
        if not round.journal.has_passed(call, 0, ms):
            yield from round.suspend()
        round.journal.store(call, {})
    yield from round.resume(call)


def wait(
    round: Round, signals: str | Sequence[str], timeout: Duration | None, call: Call
) -> Steps[Signal | None]:
    ms = None if timeout is None else milliseconds_of("timeout", timeout)
    given = signals if isinstance(signals, Iterable) and not isinstance(signals, str) else None
    names = [checked_name("a signal", one) for one in ([signals] if given is None else given)]
    if not names:
        raise InvalidError(f"{call} names no signal; give at least one")
    if ms is None and is_duration(signals):
        right = f"wait({call.name!r}, {call.name!r}, timeout={signals!r})"
        raise InvalidError(f"{call} has {signals!r} as its signal's name; write {right}")
    if call.outcome is None:
        round.journal.store(call, (yield from _consume(round, call, names, ms)))
    if "signal" not in (outcome := (yield from round.resume(call))):
        return None
    signal = round.history.consumed[outcome["signal"]]
    return Signal(signal["name"], signal["data"])


def _consume(round: Round, call: Call, names: list[str], ms: int | None) -> Steps[Json]:
    history, journal = round.history, round.journal
    signal = None if history.end else history.oldest_signal(names)
    if round.is_stopping and (signal is None or signal["sequence"] > history.cancelled_at):
        if history.cancelled_at == math.inf and not history.end:
            yield from round.suspend()  # The next turn has all signals before the cancellation.
        yield from round.stop_if_due()
    yield from round.admit(call)
    if signal:
        history.consume(signal)
        return {"signal": signal["sequence"]}
    if call.is_new and (former := history.former_wait(names)):
        cause = f"{call} is new, and {former[0]} has consumed the {title_of('signal', former[1])}"
        journal.abandon(Stall(f"{cause}; keep the old name with run.version, and retry the run"))
    elif ms is not None and journal.has_passed(call, 0, ms):
        return {}
    elif ms is None and not call.is_waiting:
        # Without a deadline, nothing else would tell that the run has reached this call.
        journal.add(call, "waiting", None)
    return (yield from round.suspend())


def join(
    round: Round, workflow: str, items: Iterable[object], undo: UndoOf, call: Call
) -> Steps[list[Any]]:
    """Is `map`."""
    checked_name("a workflow", workflow)
    if isinstance(items, str | bytes | set | frozenset) or not isinstance(items, Iterable):
        raise InvalidError(f"{call} has got a {type(items).__name__}; give a list")
    if undo is not None:
        check_undo(call, f"undo {call.name} 99999", undo, gets_result=True)
    if call.outcome is None:
        yield from _await_children(round, call, workflow, items)
    results = [
        one["data"] if one["state"] == "completed" else run_failure(one["state"], one["data"])
        for _, one in sorted(call.children.items())
    ]
    for index, result in enumerate(results):
        if undo is not None and not isinstance(result, RunFailed):
            rules = round.attempts.rules_of({})
            round.declare(f"undo {call.name} {index}", partial(undo, result), rules)
    if call.outcome is None:
        yield from round.stop_if_due()
        round.journal.store(call, {})
    yield from round.resume(call)
    if any(isinstance(result, RunFailed) for result in results):
        raise ChildError(call.name, results)
    return results


def _await_children(
    round: Round, call: Call, workflow: str, items: Iterable[object]
) -> Steps[None]:
    if not round.is_stopping:
        yield from round.admit(call)
        what = f"an item of {call}"
        rest = deque(fit(what, one) for one in list(items)[call.started :])
        while rest and not round.is_stopping:
            data = take_part(rest)
            group = {"name": call.name, "index": call.started, "workflow": workflow, "data": data}
            call.started += len(data)
            yield from round.journal.commit({"children": [group]})
            round.check_turn()
    if len(call.children) < call.started:
        round.cancels_children = round.is_stopping
        yield from round.suspend()
