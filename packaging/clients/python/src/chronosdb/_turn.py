"""Plays one job of a run: calls its function for each round, and suspends, undoes or ends it."""

import asyncio
from collections.abc import Awaitable, Mapping
from functools import partial
from typing import Any

from ._attempts import Attempts, failure_of, stall_of
from ._commits import Committer
from ._driving import Steps, Work, drive, drive_async
from ._errors import ChildError, StepError
from ._history import END, Call, History, title_of
from ._job import Job, JobStopped
from ._journal import Journal
from ._records import Json
from ._round import Round
from ._settings import log
from ._undos import Undo
from ._values import fit
from ._verdict import FinalMisuse, Lacking, judge, leaves
from ._workflow import AsyncRun, Run, Workflow

_PATIENCE_SECONDS = 10  # for a function that waits outside calls, once its turn is over
_CANCELLED = {"state": "cancelled"}


def play(
    job: Job, workflows: Mapping[str, Workflow], committer: Committer, *, is_async: bool
) -> Awaitable[None] | None:
    """Returns a coroutine for an `async def`. With `is_async`, all workflows are such."""
    run = job._fields["run"]
    name, version = run["workflow"], run.get("version", 0)
    if (found := workflows.get(name)) and found.version >= version:
        steps = _Turn(Journal(job, found.version, committer), found).play()
        return drive_async(steps) if found.is_async else drive(steps)
    text = f"this worker lacks the workflow {name}; pass it to workflows()"
    if found:
        has = f"this worker has version {found.version}"
        text = f"the run needs version {version} of {name}, and {has}; deploy that"
    steps = _decline(Journal(job, 0, committer), text)
    return drive_async(steps) if is_async else drive(steps)


def _decline(journal: Journal, text: str) -> Steps[None]:
    if not journal.run.get("reason", "").endswith(text):
        log.warning("run %s is left to another worker: %s", journal.run["id"], text)
        yield from journal.commit({"failure": f"the run is left to another worker: {text}"})
    raise Lacking(text)


class _Turn:
    def __init__(self, journal: Journal, workflow: Workflow) -> None:
        self._journal, self._workflow, self._is_async = journal, workflow, workflow.is_async
        self._history = History(journal.run, workflow.version)
        self._attempts = journal.job._steps = Attempts(journal, self._is_async)

    def play(self) -> Steps[None]:
        journal, last = self._journal, None
        try:
            while not (last or journal.is_abandoned or journal.job.stop_reason):
                last = yield from self._play_round()
        except BaseException as error:
            journal.abandon(error)
        try:
            yield from journal.close(last)
        finally:
            journal.job._steps = None  # The cycle would keep the run's values in memory.

    def _play_round(self) -> Steps[Json | None]:
        """Returns the fields of the turn's last commit, or nothing after a restart."""
        history, journal = self._history, self._journal
        round = Round(history, journal, self._attempts, self._is_async)
        result, error, function = None, None, self._workflow.function
        try:
            if self._is_async:
                result = yield Work(partial(_call_async, function, round))
            else:
                result = yield Work(partial(function, Run(round)))
        except BaseException as raised:
            error = raised
        yield from round.close()
        if journal.is_cancelled:
            round.undos.waive()
        if journal.is_cancelled and journal.is_abandoned:
            journal.take_timers()  # Only its failure tells a corrected function that a step began.
        if journal.is_abandoned:
            return None
        if journal.job.stop_reason:
            raise error or JobStopped(journal.job.stop_reason)
        errors = leaves(error) if error else []
        exhausted = [call for one in errors if (call := round.holds(one))]
        if exhausted and len(exhausted) == len(errors) and not history.end:
            return (yield from self._stall(exhausted[0]))
        if round.is_unwound and round.is_suspended:
            return round.suspension()
        if history.end or round.is_unwound:
            return (yield from self._undo_and_end(round, history.end or _CANCELLED))
        if error and not all(map(_fails_the_run, errors)):
            raise error
        if error:
            return (yield from self._undo_and_end(round, self._failed_end(errors[0])))
        if round.restart:
            return (yield from self._restart(round))
        end = {"state": "completed", "data": fit("the workflow's result", result)}
        self._decide_all(stalls=False)
        journal.take_timers()
        return {"end": end}

    def _decide_all(self, *, stalls: bool) -> None:
        for call in list(self._history.calls.values()):
            if call.held and not call.is_undo:
                self._journal.decide(call, stalls=stalls)

    def _stall(self, step: Call) -> Steps[Json | None]:
        stall = stall_of(step, step.held or {})
        self._journal.take_timers()  # The other steps' failures are attempts too.
        self._decide_all(stalls=True)
        yield from self._journal.commit()
        if self._journal.is_cancelled and not self._journal.is_abandoned:
            return self._journal.suspension(is_brief=True)  # The next turn stops at this step.
        raise stall

    def _failed_end(self, error: BaseException) -> Json:
        data = failure_of(error)
        if isinstance(error, StepError) and (step := self._history.calls.get(("step", error.name))):
            data["traceback"] = (step.held or step.outcome or {}).get(
                "traceback", data["traceback"]
            )
        return {"state": "failed", "data": data}

    def _restart(self, round: Round) -> Steps[Json | None]:
        history, journal = self._history, self._journal
        if call := history.open_map():
            what = (
                f"{title_of('run', journal.run['id'])}: restart came while {call} has open children"
            )
            raise FinalMisuse(f"{what}; join them first")
        if journal.is_cancelled and all(one.outcome is None for one in history.calls.values()):
            # Rounds without a call would otherwise never meet the cancellation.
            return (yield from self._undo_and_end(round, _CANCELLED))
        consumed = [{"name": one["name"], "key": one["key"]} for one in history.consumed.values()]
        yield from journal.restart({"data": round.restart[0], "consumed": consumed})
        history.restart(round.restart[0], self._workflow.version)
        yield from journal.may_begin()
        return None

    def _undo_and_end(self, round: Round, end: Json) -> Steps[Json | None]:
        journal, due = self._journal, round.undos.due()
        self._decide_all(stalls=False)
        journal.take_timers()
        if due and not self._history.end:
            journal.add(Call("step", END), "waiting", end)
            round.undos.waive()
        for undo in due:
            is_done = yield from self._undo(undo)
            if journal.is_abandoned:
                return None
            if not is_done:
                return journal.suspension()
        return {"end": end}

    def _undo(self, undo: Undo) -> Steps[bool]:
        """Makes one attempt if that is due, and tells whether the undo is done."""
        journal, call = self._journal, undo.call
        if stuck := call.held:  # Its last attempt has ended a worker.
            journal.decide(call, stalls=True)
            raise stall_of(call, stuck)
        call.outcome = None
        if self._attempts.is_due(call, undo.rules) and (yield from journal.may_begin()):
            yield from self._attempts.run(call, undo.function, undo.rules)
        return call.outcome is not None


def _fails_the_run(error: BaseException) -> bool:
    return isinstance(error, StepError | ChildError) or judge(error).kind == "final"


async def _call_async(function: Any, round: Round) -> object:
    """Cancels a function that outlasts its turn, as at the `join` of a queue without its task."""
    task, loop, cancels = asyncio.current_task(), asyncio.get_running_loop(), 0
    assert task
    timer: asyncio.TimerHandle

    def check(was_spent: bool) -> None:
        nonlocal timer, cancels
        if was_spent:
            text = "cancelling the function of run %s, which outlasts its turn"
            log.warning(text, round.journal.run["id"])
            cancels += task.cancel()
        is_spent = bool(round.is_over or round.journal.job.stop_reason) and not round.running.value
        timer = loop.call_later(_PATIENCE_SECONDS, check, is_spent)

    check(False)
    try:
        return await function(AsyncRun(round))
    finally:
        timer.cancel()
        for _ in range(cancels):
            task.uncancel()
