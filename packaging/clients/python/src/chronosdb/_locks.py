"""Renews the locks of one group's jobs, and stops the jobs that lose theirs."""

import math
import time
from collections.abc import Iterable
from functools import partial

from ._errors import ChronosError
from ._handlers import Attempt
from ._http import ATTEMPT_TIMEOUT, queue_path
from ._records import Json
from ._settings import log
from ._shift import Shift
from ._values import encode

JOBS_MAX = 1000  # the server's limit for the jobs or receipts of a request
_RENEWAL_MAX = 5.0  # A renewal also reports cancellations, so it comes at least this often.
_RENEWERS_MAX = 32  # threads


class Locks:
    """Each partition has its own renewal, so a leader that is away costs no other job its lock."""

    def __init__(self, shift: Shift, group: str) -> None:
        self._shift, self._path = shift, queue_path(group, "extend")
        self.duration = 0.0  # of a lock, as the server has last stated it
        self._renewing: set[tuple[str, int]] = set()
        self._trouble = ""  # why the latest renewal has failed

    def hold(self, attempts: Iterable[Attempt], since: float) -> None:
        renew_at = since + min(self.duration / 3, _RENEWAL_MAX)
        for attempt in attempts:
            attempt.expiry, attempt.renew_at = since + self.duration, renew_at
        self._shift.wake_by(renew_at)

    def tend(self, attempts: Iterable[Attempt], now: float) -> float:
        """Starts the renewals that are due, and returns when it must be called again."""
        alarm = math.inf
        by_partition: dict[tuple[str, int], list[Attempt]] = {}
        for attempt in attempts:
            self.check(attempt, now)
            if attempt.is_locked:
                by_partition.setdefault(attempt.position[:2], []).append(attempt)
                alarm = min(alarm, attempt.expiry)
        for partition, held in by_partition.items():
            held.sort(key=lambda attempt: attempt.renew_at)
            if partition in self._renewing or len(self._renewing) == _RENEWERS_MAX:
                continue  # The end of a renewal wakes the supervisor.
            if held[0].renew_at > now:
                alarm = min(alarm, held[0].renew_at)
            else:
                self._shift.http.threads.run(partial(self._renew_partition, held[:JOBS_MAX]))
                self._renewing.add(partition)
        return alarm

    def check(self, attempt: Attempt, now: float) -> None:
        if now >= attempt.expiry:
            with self._shift.lock:
                _lose(attempt, "it was not renewed in time" + self._trouble)

    def renew(self, attempts: list[Attempt]) -> None:
        """Tries until the server has responded, or no lock is left. The caller must not lock."""
        http, backoff = self._shift.http, self._shift.http.backoff()
        while True:
            sent = time.monotonic()
            for attempt in attempts:
                self.check(attempt, sent)
            if not (held := [attempt for attempt in attempts if attempt.is_locked]):
                return
            body = encode({"receipts": [attempt.receipt for attempt in held]})
            seconds = min(ATTEMPT_TIMEOUT, self.duration / 3)
            try:
                response = http.attempt(self._path, body, seconds, backoff)
            except ChronosError as error:
                self._trouble = f": {error}"
                time.sleep(min(backoff.pause(), self.duration / 6))
                continue
            with self._shift.lock:
                self._note(held, response, sent)
            return

    def _renew_partition(self, held: list[Attempt]) -> None:
        try:
            self.renew(held)
        except Exception as error:
            self._shift.stop(error)
        with self._shift.lock:
            self._renewing.remove(held[0].position[:2])
            self._shift.changed.notify()

    def _note(self, held: list[Attempt], response: Json, sent: float) -> None:
        self.duration = response.get("lock_ms", 0) / 1000 or self.duration
        self._trouble = ""
        for attempt, settled in zip(held, response["results"], strict=True):
            if settled["result"] == "not_renewable":  # The lock holds until its end.
                self._trouble = ": the group's config share.renew.acknowledge.enable is off"
                attempt.renew_at = math.inf
            elif settled["result"] != "done":
                _lose(attempt, "the server has refused its renewal")
            else:
                self.hold([attempt], sent)
                if settled.get("cancelled") and attempt.is_locked:
                    attempt.stop("cancelled")


def _lose(attempt: Attempt, cause: str) -> None:
    if attempt.is_locked:
        attempt.is_locked = False
        attempt.stop("lost")
        if not attempt.job._is_settled:
            log.warning("%r has lost its lock, and must stop: %s", attempt.job, cause)
