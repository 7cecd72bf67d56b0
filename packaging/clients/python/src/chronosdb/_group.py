"""One group of a worker: its poll, its slots, and the results that the server lacks."""

import asyncio
import math
import threading
import time
import traceback
from collections.abc import Callable, Sequence
from functools import partial

from ._connection import Line
from ._errors import (
    AuthError,
    ChronosError,
    InvalidError,
    NotFoundError,
    StuckError,
    UnavailableError,
)
from ._handlers import Attempt, Handle, settlement_of
from ._http import Backoff, queue_path
from ._job import Terms
from ._locks import JOBS_MAX, Locks
from ._records import Json
from ._settings import log
from ._shift import Shift
from ._threads import PerProcess, Threads
from ._values import encode
from ._verdict import judge, shorten

# All times are seconds.
_IDLE_WAIT = 20
_BUSY_WAIT = 1  # of a poll with completions, whose results come only when it ends
_POLL_MARGIN = 5
# Threads end one by one. A poll for the first would leave the others to a request of their own.
_GATHER = 0.0005
_AT_EXIT = 2.0  # for the last request of a process
_STUCK_AFTER = 10.0  # past the time limit
_DECLINED = {"in": "5s"}  # the deferral of a job that this worker must not start

# The job that runs as a suspect holds it. A crash ends all workers of a process, so they share it.
_suspects_turn = PerProcess(lambda: threading.Lock())


class Group:
    def __init__(self, shift: Shift, handles: Sequence[Handle]) -> None:
        self._shift, self._http, self.name = shift, shift.http, handles[0].group
        self._handles = {handle.topic: handle for handle in handles}
        self._has_runs = handles[0].has_runs
        self._size = 1 if shift.drains else sum(handle.concurrency for handle in handles)
        # The threads stay, and with them an application's connections to its database.
        self._threads = Threads("handler", limit=self._size, linger=None)
        self._locks = Locks(shift, self.name)
        self.line = Line()  # of the polls

        self._room = threading.Condition(shift.lock)  # The poller waits for it.
        self._taken = 0  # slots, by jobs that run or whose deferral or failure is being reported
        self.running: dict[tuple[str, int, int], Attempt] = {}
        self._completed: list[Attempt] = []  # waiting for a request
        self.is_polling = self._is_completing = self._has_polled = False
        self._trouble: type[ChronosError] | None = None  # what the last warning was about
        self._strangers: set[str] = set()  # the group's topics that have no handler here

        # These belong to the event loop, which refers to its tasks only weakly.
        self._tasks: dict[asyncio.Task[None], Attempt] = {}
        self._ended_tasks: list[Attempt] = []

    # The supervisor calls these with the lock.

    def tend(self, now: float) -> float:
        """Acts on the locks and the time limits, and returns when it must be called again."""
        limits = [self._enforce_limit(attempt, now) for attempt in list(self.running.values())]
        return min([self._locks.tend(self.running.values(), now), *limits])

    def _enforce_limit(self, attempt: Attempt, now: float) -> float:
        limit_at, alarm = attempt.job._limit_from + attempt.timeout, math.inf
        if steps := attempt.job._steps:
            alarm = steps.tend(now, _STUCK_AFTER, attempt.stack)
            if steps.stuck:
                self._give_up(attempt, f"in {attempt.job!r}, {steps.stuck}", "run.check()")
        if now < limit_at:
            return min(alarm, limit_at)
        attempt.stop("timeout")
        if not attempt.has_begun:
            self._finish(attempt)
        elif now < limit_at + _STUCK_AFTER:
            return limit_at + _STUCK_AFTER
        else:
            what = f"the handler of {attempt.job!r} ignores its time limit of {attempt.timeout:g} s"
            self._give_up(attempt, what, "job.check()")
        return math.inf

    def _give_up(self, attempt: Attempt, what: str, check: str) -> None:
        if not attempt.is_stuck and not self._shift.has_ended:
            attempt.is_stuck = True
            advice = f"give its calls timeouts, and call {check} between them"
            self._shift.stop(StuckError(f"{what}; {advice}"))
            log.error("%s, so the worker shuts down; it is here:\n%s", what, attempt.stack())

    def fail_stuck_jobs(self) -> None:
        """Comes last in a shutdown, so that the process can end before their retries."""
        for attempt in self.running.values():
            if attempt.is_stuck and attempt.is_locked:
                attempt.is_locked = False
                self._taken += 1  # The handler never frees its slot, but the report does.
                self._report_in_slot(partial(self._report_stuck, attempt, attempt.stack()))

    def hang_up(self, how: int) -> None:
        self.line.hang_up(how)
        self._room.notify()
        self._send_completions()

    def stop_jobs(self) -> None:
        for attempt in list(self.running.values()):
            attempt.stop("shutdown")
            if not attempt.has_begun:
                self._finish(attempt)

    def has_reported(self) -> bool:
        return self._taken == len(self.running) and not self._is_completing

    def close(self) -> None:
        self._threads.close()

    def return_at_exit(self) -> None:
        """Saves the attempts of handlers that end with the process, after their locks' time."""
        with self._shift.lock:
            held = [one for one in self.running.values() if one.is_locked][:JOBS_MAX]
            for attempt in held:
                attempt.is_locked = False
        if held:
            delay = f"{math.ceil(self._locks.duration)}s"
            body = encode({"receipts": [attempt.receipt for attempt in held], "in": delay})
            self._http.attempt(queue_path(self.name, "defer"), body, _AT_EXIT, self._http.backoff())

    # The poller calls these.

    def poll_until_stopped(self) -> None:
        backoff = self._http.backoff()
        while self._await(lambda: self._taken < self._size):
            self._await(lambda: not self._taken, _GATHER)
            try:
                self._poll(backoff)
                backoff = self._http.backoff()
            except ChronosError as error:
                if not self._shift.is_stopping:
                    self._endure(error)
                    self._await(lambda: False, backoff.pause())

    def drain(self) -> bool:
        """Runs the jobs that are ready, and reports whether there were any."""
        has_moved = False
        while self._await(lambda: not self._taken) and self._poll(self._http.backoff()):
            has_moved = True
        return has_moved

    def _await(self, condition: Callable[[], bool], seconds: float | None = None) -> bool:
        """Reports whether the worker goes on."""
        with self._room:
            self._room.wait_for(lambda: self._shift.is_stopping or condition(), seconds)
            return not self._shift.is_stopping

    def _endure(self, error: ChronosError) -> None:
        """Raises an error that only a person can cure, and warns once of any other."""
        is_missing = isinstance(error, NotFoundError) or error.status == 409  # or half created
        may_pass = self._has_polled or is_missing or isinstance(error, UnavailableError)
        if isinstance(error, AuthError) or not may_pass:
            raise error
        if self._trouble is not type(error):
            log.warning("%s: %s; the worker keeps trying", self.name, error)
        with self._shift.lock:
            self._trouble = type(error)
            self._send_completions()

    def _poll(self, backoff: Backoff) -> bool:
        """Asks for jobs and starts them. It reports whether the request has moved any."""
        with self._shift.lock:
            if self._shift.is_stopping:
                return False
            carried = self._take_completed()
            body: Json = {"max": min(self._size - self._taken, JOBS_MAX)}
            self.is_polling = True
        sent, response, batch = time.monotonic(), None, []
        try:
            response = self._receive(body, carried, backoff)
            batch = self._admit(response, sent)
        finally:
            with self._shift.lock:
                self.is_polling = False
                if response is None:
                    self._completed += carried
                if response is None or self._taken >= self._size or self._shift.is_stopping:
                    self._send_completions()  # No poll is about to carry them.
                self._note_change()
        self._start(batch)
        if self._trouble:
            log.info("%s: the worker gets jobs again", self.name)
        self._has_polled, self._trouble = True, None
        _warn_of_lost(carried, response)
        return bool(response["jobs"] or carried)

    def _receive(self, body: Json, carried: list[Attempt], backoff: Backoff) -> Json:
        path = queue_path(self.name, "receive")
        if self._has_runs:
            body["runs"] = True
        if carried:
            body["complete"] = [attempt.receipt for attempt in carried]
        if self._shift.drains:
            return self._http.call(path, body)
        wait = _BUSY_WAIT if carried else _IDLE_WAIT
        encoded = encode(body | {"wait": f"{wait}s"})
        return self._http.attempt(path, encoded, wait + _POLL_MARGIN, backoff, self.line)

    def _admit(self, response: Json, sent: float) -> list[Attempt]:
        """Gives each job of a response a slot, and returns those that may start."""
        if not response["jobs"]:
            return []
        handles, fallback = self._handles, self._handles.get(None)
        batch = [Attempt(job, handles.get(job["topic"], fallback)) for job in response["jobs"]]
        if self._has_runs:
            rules = response["retry"] | {"timeout_ms": response.get("timeout_ms", math.inf)}
            terms = Terms(rules, lambda: self._shift.is_stopping, self._wake_by)
            for attempt in batch:
                attempt.job._terms = terms
        lock = self._locks.duration = response["lock_ms"] / 1000
        arrived, timeout = time.monotonic(), response.get("timeout_ms", math.inf) / 1000
        is_late = arrived - sent > lock / 3
        with self._shift.lock:
            self._taken += len(batch)
            batch = [attempt for attempt in batch if self._accept(attempt)]
            self._locks.hold(batch, arrived if is_late else sent)
            for attempt in batch:
                attempt.timeout, attempt.job._limit_from = timeout, arrived
            self._shift.wake_by(arrived + timeout)
        if is_late:
            # The locks began at some time during the poll. If this process was frozen since,
            # another worker may have finished the jobs.
            self._locks.renew(batch)
        return batch

    def _accept(self, attempt: Attempt) -> bool:
        if self._shift.is_stopping:
            self._settle(attempt, "defer", {})
        elif attempt.handle is None:
            self._decline_stranger(attempt)
        elif not self._takes_turn(attempt):
            self._settle(attempt, "defer", _DECLINED)
        else:
            self.running[attempt.position] = attempt
            self._shift.count += 1
            return True
        return False

    def _takes_turn(self, attempt: Attempt) -> bool:
        if attempt.position in self.running:  # An attempt that has lost its lock runs on.
            return False
        return not attempt.is_suspect or _suspects_turn.get().acquire(blocking=False)

    def _decline_stranger(self, attempt: Attempt) -> None:
        topic = attempt.job.topic
        problem = f"the group {self.name} has a job of {topic}, but no handler for it is given"
        if self._shift.drains:
            self._shift.stop(InvalidError(f"{problem}; pass that queue's handle() too"))
        elif topic not in self._strangers:
            self._strangers.add(topic)
            log.warning("%s; such jobs are put off for another worker", problem)
        self._settle(attempt, "defer", {} if self._shift.drains else _DECLINED)

    def _start(self, batch: list[Attempt]) -> None:
        for_loop = [attempt for attempt in batch if attempt.handle and attempt.handle.is_async]
        if for_loop:
            self._shift.caller.loop().call_soon_threadsafe(self._start_tasks, for_loop)
        for attempt in batch:
            if attempt.handle and not attempt.handle.is_async:
                if self._shift.drains:
                    self._run(attempt)
                else:
                    self._threads.run(partial(self._run, attempt))

    # These run in a handler's thread, or on the event loop.

    def _run(self, attempt: Attempt) -> None:
        assert attempt.handle
        self._locks.check(attempt, time.monotonic())
        self._shift.caller.call(attempt, attempt.handle.handler)
        with self._shift.lock:
            self._finish(attempt)

    def _start_tasks(self, batch: list[Attempt]) -> None:
        now = time.monotonic()
        for attempt in batch:
            assert attempt.handle
            self._locks.check(attempt, now)
            task = self._shift.caller.start_task(attempt, attempt.handle.handler)
            self._tasks[task] = attempt
            task.add_done_callback(self._note_end)

    def _wake_by(self, time: float) -> None:
        with self._shift.lock:
            self._shift.wake_by(time)

    def _note_end(self, task: asyncio.Task[None]) -> None:
        """The tasks that end in one turn of the loop free their slots together, for one poll."""
        attempt = self._tasks.pop(task)
        if not attempt.has_begun:  # The application has cancelled all tasks.
            attempt.stop("shutdown")
        if not self._ended_tasks:
            task.get_loop().call_soon(self._finish_tasks)
        self._ended_tasks.append(attempt)

    def _finish_tasks(self) -> None:
        ended, self._ended_tasks = self._ended_tasks, []
        with self._shift.lock:
            for attempt in ended:
                self._finish(attempt)

    # Any thread calls these with the lock.

    def _finish(self, attempt: Attempt) -> None:
        """Reports the end of a handler."""
        if self.running.get(attempt.position) is not attempt:
            return  # It was returned before it could begin.
        del self.running[attempt.position]
        attempt.job._parent = None
        if self._shift.drains:
            self._shift.step_error = self._shift.step_error or attempt.job._unexpected
        if attempt.is_suspect:
            _suspects_turn.get().release()
        was_locked, attempt.is_locked = attempt.is_locked, False
        if not was_locked or attempt.job._is_settled:
            self._free()
        elif attempt.job.stop_reason == "timeout" and attempt.has_begun:
            self._report_in_slot(partial(self._report_timeout, attempt))
        elif attempt.job.stop_reason:  # The handler may have returned with half of its work done.
            self._settle(attempt, "defer", {})
        elif attempt.error is not None:
            self._report_in_slot(partial(self._report_error, attempt, attempt.error))
        else:
            self._completed.append(attempt)
            if self.is_polling or self._trouble or self._shift.is_stopping:
                self._send_completions()
            self._free()

    def _free(self) -> None:
        self._taken -= 1
        self._room.notify()
        self._note_change()

    def _note_change(self) -> None:
        if self._shift.is_stopping:  # Until then, the supervisor waits only for the clock.
            self._shift.changed.notify()

    def _settle(self, attempt: Attempt, route: str, fields: Json) -> None:
        self._report_in_slot(partial(self._report, [attempt], route, fields))

    def _report_in_slot(self, report: Callable[[], None]) -> None:
        def run() -> None:
            try:
                report()
            except Exception as error:
                self._shift.stop(error)
            with self._shift.lock:
                self._free()

        self._http.threads.run(run)
        self._note_change()

    def _take_completed(self) -> list[Attempt]:
        taken, self._completed = self._completed[:JOBS_MAX], self._completed[JOBS_MAX:]
        return taken

    def _send_completions(self) -> None:
        if self._completed and not self._is_completing:
            self._http.threads.run(self._report_completions)
            self._is_completing = True

    # These run in threads of their own, without the lock.

    def _report_completions(self) -> None:
        while True:
            with self._shift.lock:
                if not (taken := self._take_completed()):
                    self._is_completing = False
                    return self._note_change()
            try:
                self._report(taken, "complete", {})
            except Exception as error:
                self._shift.stop(error)

    def _report_error(self, attempt: Attempt, error: BaseException) -> None:
        route, fields = settlement_of(error)
        if route == "fail":
            log.warning("%r has failed", attempt.job, exc_info=error)
        try:
            self._report([attempt], route, fields)
        except InvalidError as refusal:  # Without its delay, the job would run again too early.
            log.warning("%r has failed for good: %s", attempt.job, refusal)
            reason = f"{refusal}\n{fields.get('reason', '')}"
            self._report([attempt], "fail", {"reason": reason, "final": True})
        if self._shift.drains and not judge(error).is_expected:
            self._shift.stop(error)

    def _report_stuck(self, attempt: Attempt, stack: str) -> None:
        if (steps := attempt.job._steps) and steps.stuck:
            steps.flush()  # The step's attempt counts, so the job's need not.
            self._report([attempt], "defer", {})
        else:
            reason = f"{_limit_reason(attempt)}, and is stuck here:\n{stack}"
            self._report([attempt], "fail", {"reason": shorten(reason)})

    def _report_timeout(self, attempt: Attempt) -> None:
        reason = _limit_reason(attempt)
        log.warning("%r has failed: %s", attempt.job, reason, exc_info=attempt.error)
        where = traceback.format_exception(attempt.error) if attempt.error else []
        self._report([attempt], "fail", {"reason": shorten(f"{reason}\n{''.join(where)}".strip())})
        if self._shift.drains:
            error = TimeoutError(f"{attempt.job!r} has reached its {reason}")
            error.__cause__ = attempt.error
            self._shift.stop(error)

    def _report(self, attempts: list[Attempt], route: str, fields: Json) -> None:
        """Sends a settlement until it has a result, or until the worker ends."""
        body = fields | {"receipts": [attempt.receipt for attempt in attempts]}
        path = queue_path(self.name, route)
        try:
            if self._shift.drains:
                response = self._http.call(path, body)
            else:
                response = self._http.insist(path, encode(body), lambda: self._shift.has_ended)
            _warn_of_lost(attempts, response)
        except ChronosError as error:
            if isinstance(error, InvalidError) and fields.keys() & {"in", "retry_in"}:
                raise
            if not self._shift.has_ended:  # The shutdown has warned of it.
                log.warning("%s: %s has failed, so its jobs run again: %s", self.name, route, error)


def _limit_reason(attempt: Attempt) -> str:
    return f"time limit: the handler has run for more than {attempt.timeout:g} s"


def _warn_of_lost(attempts: list[Attempt], response: Json) -> None:
    for attempt, settled in zip(attempts, response.get("results", ()), strict=True):
        if settled["result"] == "lost":
            log.warning("%r has ended after its lock, so it may run again", attempt.job)
