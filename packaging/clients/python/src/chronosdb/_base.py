"""What the blocking client and the one for asyncio share. They differ only in how they wait."""

import asyncio
import contextvars
from collections.abc import Iterable, Sequence
from datetime import timedelta
from functools import partial
from typing import Any, Unpack
from urllib.parse import urlencode

from . import _chain, _records
from ._commits import Committer
from ._errors import ChronosError, InvalidError
from ._handlers import Around, Caller, Handle, Handler
from ._http import Http, queue_path
from ._records import Added, BatchError, JobStatus, NewJob, QueueSettings, Record
from ._sender import Result, Route, Sender
from ._settings import DEFAULT_URL, ClientOptions, Settings
from ._shift import Shift
from ._threads import PerProcess, Threads
from ._worker import Supervisor

_ASYNC_CALLS_MAX = 64  # of `declare` and `get` at once
_LINGER = 10.0  # seconds


class State:
    """What a client has in one process."""

    def __init__(self, settings: Settings) -> None:
        self.http = Http(settings)
        self.async_calls = Threads("call", limit=_ASYNC_CALLS_MAX, linger=_LINGER)
        self._senders: dict[tuple[str, str], Sender[Any]] = {}  # by queue and route
        self._committers: dict[str, Committer] = {}

    def committer(self, queue: str) -> Committer:
        known = self._committers.get(queue)
        return known or self._committers.setdefault(queue, Committer(self.http, queue))

    def sender[T](self, queue: str, route: Route[T]) -> Sender[T]:
        known = self._senders.get(key := (queue, route.name))
        return known or self._senders.setdefault(key, Sender(self.http, queue, route))

    def close(self) -> None:
        # The senders stay, so that a call that comes meanwhile overtakes none of theirs.
        for sender in list(self._senders.values()):
            sender.flush()
        self.http.close()


class BaseClient:
    def __init__(
        self, url: str | Sequence[str] = DEFAULT_URL, **options: Unpack[ClientOptions]
    ) -> None:
        self._settings = Settings(url, options)
        self._states = PerProcess(partial(State, self._settings))

    def _state(self) -> State:
        return self._states.get()

    def _supervisor(
        self,
        handles: Sequence[Handle],
        around: Around | None,
        grace: float | timedelta,
        loop: asyncio.AbstractEventLoop | None,
        *,
        drains: bool = False,
    ) -> Supervisor:
        self._check(handles)
        seconds = _records.seconds_of("grace", grace)
        # Each job gets a copy. As with threads, those of a blocking worker inherit nothing.
        context = contextvars.copy_context() if loop or drains else contextvars.Context()
        shift = Shift(self._state().http, Caller(around, loop, context), drains=drains)
        return Supervisor(shift, handles, 0 if drains else seconds)

    def _check(self, handles: Sequence[Handle]) -> None:
        if not handles or not all(isinstance(handle, Handle) for handle in handles):
            raise InvalidError("give one argument for each queue, as in work(mails.handle(send))")
        names = [(handle.group, handle.topic) for handle in handles]
        for handle in handles:
            if handle.client is not self:
                raise InvalidError(f"the queue {handle.topic} is another client's; use that one")
            if names.count((handle.group, handle.topic)) > 1:
                raise InvalidError(f"the queue {handle.topic} has two handlers; give it one")


class Batch:
    """The jobs of one `add_many`. `records` has the valid ones."""

    def __init__(self, queue: str, jobs: Iterable[NewJob], *, is_for_outbox: bool) -> None:
        parent_of = partial(_chain.parent_of, queue)
        self._all = [
            _records.job_record(job, parent_of, is_for_outbox=is_for_outbox) for job in jobs
        ]
        self.records = [one for one in self._all if isinstance(one, Record)]
        for index, one in enumerate(self._all if is_for_outbox else ()):
            if isinstance(one, InvalidError):
                raise InvalidError(f"no job is added, because of the one at index {index}: {one}")

    def outcome(self, sent: Sequence[Result]) -> list[Added]:
        rest = iter(sent)
        results = [next(rest) if isinstance(one, Record) else one for one in self._all]
        added = [result for result in results if isinstance(result, Added)]
        for index, result in enumerate(results):
            if isinstance(result, ChronosError):
                count = f"{len(results) - len(added)} of {len(results)} jobs have failed"
                error = BatchError(f"{count}, first the one at index {index}: {result}")
                error.results = results
                raise error from result
        return added


def only(result: Result) -> Added:
    if isinstance(result, ChronosError):
        raise result
    return result


def record_of(queue: str, job: NewJob, *, is_for_outbox: bool) -> Record:
    record = _records.job_record(job, partial(_chain.parent_of, queue), is_for_outbox=is_for_outbox)
    if isinstance(record, InvalidError):
        raise record
    return record


def check_queue_name(name: str) -> str:
    if not isinstance(name, str) or name in ("", ".", "..") or not name.isprintable():
        raise InvalidError(f"{name!r} cannot be the name of a queue or of a group")
    return name


class BaseQueue:
    def __init__(self, client: BaseClient, name: str, group: str | None) -> None:
        self._client, self.name = client, check_queue_name(name)
        self.group = name if group is None else check_queue_name(group)

    def handle(self, handler: Handler, *, concurrency: int = 1) -> Handle:
        """Gives the queue a handler, for the client's `work`, `start` or `drain`.

        The queues of one group share a poll, and the sum of their slots.
        """
        return Handle(self._client, self.group, self.name, handler, concurrency)

    def _handle_group(self, handler: Handler, concurrency: int) -> Handle:
        return Handle(self._client, self.group, None, handler, concurrency)

    def _cancellation(self, id: str, idempotency_key: str | None) -> Record:
        record = _records.cancel_record(id, idempotency_key)
        _chain.note_cancellation(self.name, id)
        return record

    def _declare(self, settings: QueueSettings, began: float | None = None) -> None:
        http, priorities = self._client._states.get().http, settings.get("priorities")
        limits = None if priorities is None else {"priorities": _records.priority_list(priorities)}
        names = {"name": self.name, "group": self.group, "update": True}
        http.call("queues", _records.queue_fields(settings) | names, began=began)
        if limits:
            http.call(queue_path(self.group, "limits"), limits)

    def _get(self, id: str, began: float | None = None) -> JobStatus | None:
        query = {"topic": self.name, "id": _records.require_text("id", id)}
        path = "schedules/history?" + urlencode(query)
        return _records.status_of(self._client._states.get().http.call(path, began=began))
