"""What a turn has to store, and its one commit in flight."""

import math
import threading
import time
from collections import deque
from concurrent.futures import Future
from functools import partial

from ._commits import Committer, take
from ._driving import Steps, pending
from ._errors import InvalidError
from ._history import Call
from ._job import Defer, Job
from ._records import Json
from ._settings import log
from ._values import decode, encode
from ._verdict import Stall, judge, text_of

# A commit has one part with values, and one with children or timers.
_PART_ENTRIES_MAX = 500
_PART_BYTES_MAX = 3 << 19
_UPGRADE = "a restart needs servers of 0.8.0 or later, and chronos cluster upgrade"


def take_part[T](entries: deque[T]) -> list[T]:
    return take(entries, lambda one: len(encode(one)), _PART_ENTRIES_MAX, _PART_BYTES_MAX)


class Journal:
    """`lock` guards all of a turn's state, because steps may run in several threads."""

    def __init__(self, job: Job, version: int, committer: Committer) -> None:
        self.job, self.run, self.lock = job, job._fields["run"], threading.RLock()
        self._version, self._committer, self._revision = version, committer, self.run["revision"]
        self.is_cancelled: bool = self.run.get("cancelled", False)
        self.progress = self._sent_progress = self.run.get("progress")
        self.is_abandoned = False  # The turn cannot go on, whatever the workflow does.
        self.verdict: BaseException | None = None  # It settles the job of an abandoned turn.
        self._values: deque[Json] = deque()  # not yet sent
        self._held: dict[Call, Json] = {}
        self.timers: dict[Call, Json] = {}
        # These wait for the commit that has their timers, so that no crash shortens a backoff.
        self._failures: dict[Call, Json] = {}
        self._flight: Future[None] | None = None
        self._may_commit = True

    def add(self, call: Call, kind: str, data: object, index: int = 0) -> None:
        with self.lock:
            self._values.append(_value(call, kind, data, index))

    def store(self, call: Call, outcome: Json) -> None:
        self.add(call, "outcome", outcome, call.outcomes)
        call.outcome = decode(encode(outcome))  # The workflow may change it before the commit.

    def hold(self, call: Call, error: Json) -> None:
        """Gives a step's last failure its place in the order of ends. `decide` must follow."""
        call.held = error | {"last": True}
        call.failures.append(call.held)
        with self.lock:
            self._held[call] = _value(call, "failure", call.held, len(call.failures))
            self._values.append(self._held[call])

    def decide(self, call: Call, *, stalls: bool) -> None:
        """Makes a held failure the step's outcome, or the mark before fresh attempts."""
        with self.lock:
            if not call.held:
                return
            error = {key: text for key, text in call.held.items() if key in ("error", "traceback")}
            held = self._held.pop(call, {})
            is_unsent = held in self._values  # Then nobody needs to see it.
            if stalls:
                index = len(call.failures) + (not is_unsent)
                value = _value(call, "failure", error | {"stalled": True}, index)
            else:
                call.outcome, value = error, _value(call, "outcome", error, call.outcomes)
            call.held = None
            if is_unsent and not stalls:
                held.update(value)
                return
            if is_unsent:  # A mark must follow the failures of the other steps.
                self._values.remove(held)
            self._values.append(value)

    def has_passed(self, call: Call, index: int, ms: int) -> bool:
        """Tells whether a deadline has passed. If not, the suspension gets its timer."""
        if call.deadlines.get(index, math.inf) <= self.run["due_ms"]:
            return True
        self.timers[call] = {"call": call.kind, "name": call.name, "index": index, "after_ms": ms}
        return False

    def retry_later(self, call: Call, failure: Json, ms: int) -> None:
        index = len(call.failures) + 1
        self._failures[call] = _value(call, "failure", failure, index)
        self.has_passed(call, index, ms)

    def forget_retry(self, call: Call) -> None:
        self._failures.pop(call, None)
        self.timers.pop(call, None)

    def take_timers(self) -> list[Json]:
        """Queues the failures that belong to them. A timer that is left out comes again later."""
        with self.lock:
            self._values += self._failures.values()
            timers = sorted(self.timers.values(), key=lambda timer: timer["after_ms"])
            self._failures, self.timers = {}, {}
        return timers[:_PART_ENTRIES_MAX]

    def suspension(self, *, is_brief: bool = False) -> Json:
        # The server begins the next turn at once if the worker has not seen all inputs.
        return {"suspend": {"timers": self.take_timers()}} | ({"inputs": -1} if is_brief else {})

    def abandon(self, verdict: BaseException | None) -> None:
        self.verdict, self.is_abandoned = self.verdict or verdict, True

    def give_way(self) -> None:
        """Returns the job, which costs no attempt."""
        self.abandon(Defer("0s"))

    def may_begin(self) -> Steps[bool]:
        """Commits all that is known before a step, and tells whether the turn goes on."""
        yield from self.commit()
        self.job.check()
        if self.job._terms and self.job._terms.is_worker_stopping():
            self.give_way()
        return not self.is_abandoned

    def commit(self, last: Json | None = None) -> Steps[None]:
        """Returns when all values and then `last` are stored, or when they cannot be."""
        while self._may_commit:
            with self.lock:
                if not (flight := self._flight):
                    if not (self._values or last or self.progress != self._sent_progress):
                        return
                    values = take_part(self._values)
                    extra, last = ({}, last) if self._values else (last or {}, None)
                    flight = self._send(values, extra)
            yield flight

    def beat(self) -> None:
        """Begins a commit, even an empty one, which starts the job's time limit again."""
        with self.lock:
            if self._may_commit and not self._flight:
                self._send(take_part(self._values), {})

    def restart(self, fields: Json) -> Steps[None]:
        """Drops the round's unsent values, unless the server refuses the restart."""
        self.take_timers()
        with self.lock:
            unsent, self._values, self._held = self._values, deque(), {}
        yield from self.commit({"restart": fields})
        if self.is_abandoned:
            self._values += unsent

    def close(self, last: Json | None) -> Steps[None]:
        """Makes the turn's last commit, and raises whatever must settle the job."""
        yield from self.commit(last)
        if self.job._is_settled or not (cause := self.verdict):
            return
        is_failure = isinstance(cause, Exception) and judge(cause).kind != "defer"
        if is_failure and not self.job.stop_reason:
            # Without this, the run would look healthy until it stalls.
            text = str(cause).partition("\n")[0] if isinstance(cause, Stall) else text_of(cause)
            yield from self.commit({"failure": text})
        raise cause

    def _send(self, values: list[Json], extra: Json) -> Future[None]:
        commit = {
            "receipt": self.job._fields["receipt"],
            "id": self.run["id"],
            "revision": self._revision,
            "inputs": self.run["inputs"],
            "version": self._version,
            "values": values,
            **extra,
        }
        if (progress := self.progress) != self._sent_progress:
            commit["progress"] = self._sent_progress = progress
        # The server may settle the job, and refuse its renewal, before the response is here.
        self.job._is_settled = "suspend" in extra or "end" in extra
        flight = pending()
        self._committer.send(commit, self.job, partial(self._note, flight, values, extra))
        self._flight = flight
        return flight

    def _note(
        self, flight: Future[None], values: list[Json], extra: Json, result: Json | Exception
    ) -> None:
        if isinstance(result, InvalidError) and "restart" in extra:
            result = {"result": "invalid", "detail": f"{_UPGRADE}: {result}"}
        with self.lock:
            self._flight, self.job._is_settled = None, False
            if isinstance(result, Exception):
                self._may_commit = False
                self.abandon(result)
            elif result["result"] == "invalid":
                # Sending the outcomes alone keeps their steps from running again after `retry`.
                self._may_commit = bool(extra)
                self._values.extendleft(reversed(values))
                self.abandon(Stall(result["detail"]))
            elif result["result"] == "done" and not result.get("turn_ended"):
                self._revision = result["revision"]
                self.is_cancelled = result.get("cancelled", False)
                if self.job.stop_reason != "timeout":
                    self.job._limit_from = time.monotonic()
            else:
                self._may_commit, self.job._is_settled = False, result.get("turn_ended", False)
                self.abandon(None if self.job._is_settled else Defer("0s"))
                if result["result"] == "full":
                    log.warning("%s", result["detail"])
        flight.set_result(None)


def _value(call: Call, kind: str, data: object, index: int) -> Json:
    return {"kind": kind, "call": call.kind, "name": call.name, "index": index, "data": data}
