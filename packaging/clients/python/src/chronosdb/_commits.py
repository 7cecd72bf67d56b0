"""Sends the commits of a workflow queue's runs."""

import threading
from collections import deque
from collections.abc import Callable
from typing import NamedTuple
from urllib.parse import quote

from ._errors import InvalidError
from ._http import Http
from ._job import Job
from ._records import Json
from ._values import encode

_COMMITS_MAX = 1000
_BYTES_MAX = (4 << 20) - 4096  # The rest is for the list around the commits.


class _Entry(NamedTuple):
    commit: bytes
    job: Job
    done: Callable[[Json | Exception], None]


def take[T](entries: deque[T], size: Callable[[T], int], count: int, room: int) -> list[T]:
    """Removes the oldest entry, and as many further ones as the limits allow."""
    if len(entries) == 1:  # Measuring may be expensive.
        return [entries.popleft()]
    taken: list[T] = []
    while entries and len(taken) < count:
        if (room := room - size(entries[0])) < 0 and taken:
            break
        taken.append(entries.popleft())
    return taken


class Committer:
    """Has one request under way. The commits that arrive meanwhile form the next one."""

    def __init__(self, http: Http, queue: str) -> None:
        self._http, self._path = http, f"shares/{quote(queue, safe='')}/commit"
        self._lock = threading.Lock()
        self._entries: deque[_Entry] = deque()
        self._is_sending = False

    def send(self, commit: Json, job: Job, done: Callable[[Json | Exception], None]) -> None:
        """Another thread calls `done` with the result."""
        entry = _Entry(encode(commit), job, done)
        with self._lock:
            if not self._is_sending:
                self._http.threads.run(self._send_all)
                self._is_sending = True
            self._entries.append(entry)

    def _send_all(self) -> None:
        while True:
            with self._lock:
                batch = take(self._entries, lambda e: len(e.commit), _COMMITS_MAX, _BYTES_MAX)
                if not batch:
                    self._is_sending = False
                    return
            for entry, result in self._request(batch):
                entry.done(result)

    def _request(self, batch: list[_Entry]) -> list[tuple[_Entry, Json | Exception]]:
        body = b'{"commits":[%s]}' % b",".join([entry.commit for entry in batch])
        try:
            sent = self._http.insist(
                self._path, body, lambda: all(entry.job.stop_reason for entry in batch)
            )
            return list(zip(batch, sent["results"], strict=True))
        except Exception as error:
            if isinstance(error, InvalidError) and (half := len(batch) // 2):
                # One commit that the server cannot read fails its whole request. Halving finds it.
                return self._request(batch[:half]) + self._request(batch[half:])
            return [(entry, error) for entry in batch]
