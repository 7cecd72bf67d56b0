"""A worker's supervisor, which keeps its time and shuts it down. DESIGN.md has its rules."""

import atexit
import contextlib
import math
import os
import socket
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from functools import partial

from ._errors import ChronosError
from ._group import Group
from ._handlers import Attempt, Handle
from ._settings import log
from ._shift import Shift

# All times are seconds.
GRACE = 20.0  # With the next two, it fits into Kubernetes' 30 seconds.
_UNWIND = 1.0  # for a handler to notice the end of the grace period
_LAST_REPORTS = 5.0  # for the settlements after that
_HANG_UP = 2.0  # for a broker to end a poll
_SLEEP_MAX = 3600.0


class Supervisor:
    def __init__(self, shift: Shift, handles: Sequence[Handle], grace: float) -> None:
        self.shift, self._grace, self._pid = shift, grace, os.getpid()
        by_group: dict[str, list[Handle]] = {}
        for handle in handles:
            by_group.setdefault(handle.group, []).append(handle)
        self._groups = [Group(shift, some) for some in by_group.values()]
        self._name = ", ".join(by_group)
        self.is_awaited = shift.drains
        self.ended: Future[None] = Future()
        self.ended.set_running_or_notify_cancel()  # No waiter can cancel it.
        self._spawn("supervisor", self._supervise)

    def start(self) -> None:
        for group in self._groups:
            self._spawn("poller", group.poll_until_stopped)

    def drain(self) -> None:
        """Goes round the groups until none has a job, because handlers may add some."""
        try:
            while sum(group.drain() for group in self._groups) and len(self._groups) > 1:
                pass
        except BaseException as error:
            self.shift.stop(error)
        self.shift.stop(self.shift.step_error)

    def stop(self) -> None:
        if self.is_here():
            self.shift.stop()

    def abort(self) -> None:
        """Stops all jobs before it returns, so that the end of their tasks counts as no failure."""
        with self.shift.lock:
            self.shift.stop(hurries=True)
            for group in self._groups:
                group.stop_jobs()

    def interrupt(self) -> None:
        """Handles a signal. The second one ends the grace period."""
        with self.shift.lock:
            self.shift.stop(hurries=self.shift.is_stopping)

    def is_here(self) -> bool:
        """A forked child has none of the worker's threads."""
        return os.getpid() == self._pid

    def result(self) -> int:
        """Returns the number of attempts, or raises the error that has ended the worker."""
        if self.shift.error is not None:
            raise self.shift.error
        return self.shift.count

    def _spawn(self, name: str, work: Callable[[], None]) -> None:
        threading.Thread(None, self._guard, f"chronosdb-{name}", [work], daemon=True).start()

    def _guard(self, work: Callable[[], object]) -> None:
        try:
            work()
        except BaseException as error:
            self.shift.stop(error)

    def _supervise(self) -> None:
        with self.shift.lock:
            self._guard(partial(self._until, lambda: self.shift.is_stopping))
            self._guard(self._shut_down)
            self.shift.has_ended = True
            for group in self._groups:
                group.close()
            if self._running():
                atexit.register(self._return_at_exit)
        if self.shift.error is not None and not self.is_awaited:  # `close` may be days away.
            log.error("%s: the worker has ended: %s", self._name, self.shift.error)
        self.ended.set_result(None)
        with self.shift.lock:  # A handler that runs on keeps its lock, so that no other starts.
            self._until(lambda: not any(attempt.is_locked for attempt in self._running()))
        atexit.unregister(self._return_at_exit)

    def _shut_down(self) -> None:
        groups, grace_end = self._groups, time.monotonic() + self._grace
        for group in groups:
            group.hang_up(socket.SHUT_WR)
        self._until(lambda: not any(group.is_polling for group in groups), _HANG_UP)
        for group in groups:
            group.hang_up(socket.SHUT_RDWR)
        grace = grace_end - time.monotonic()
        self._until(
            lambda: self.shift.is_hurried or all(a.is_stuck for a in self._running()), grace
        )
        for group in groups:
            group.stop_jobs()
        # A poll that has been cut off still has to pass on the completions that it has carried.
        self._until(lambda: not any(g.running or g.is_polling for g in groups), _UNWIND)
        for group in groups:
            group.fail_stuck_jobs()
        for attempt in (one for one in self._running() if one.is_locked):
            advice = "the job stays locked until it ends; call job.check() there"
            log.warning("the handler of %r runs on after the shutdown, and %s", attempt.job, advice)
        if not self._until(lambda: all(group.has_reported() for group in groups), _LAST_REPORTS):
            log.warning("%s: some results are not reported, so their jobs run again", self._name)

    def _until(self, condition: Callable[[], bool], seconds: float = math.inf) -> bool:
        """Waits without the lock, and tends the jobs meanwhile."""
        end = time.monotonic() + seconds
        while True:
            now = time.monotonic()
            self.shift.alarm = min(end, *(group.tend(now) for group in self._groups))
            if condition() or now >= end:
                return condition()
            self.shift.changed.wait(min(self.shift.alarm - now, _SLEEP_MAX))

    def _running(self) -> list[Attempt]:
        return [attempt for group in self._groups for attempt in group.running.values()]

    def _return_at_exit(self) -> None:
        for group in self._groups if self.is_here() else ():
            with contextlib.suppress(ChronosError, RuntimeError):  # The locks expire instead.
                group.return_at_exit()
