"""A workflow queue, for the blocking client and for asyncio."""

import asyncio
import hashlib
import math
import secrets
import time
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, TypedDict, Unpack
from urllib.parse import urlencode

from . import _outbox, _records
from ._base import BaseClient, check_queue_name, record_of
from ._errors import ChronosError, InvalidError, NotFoundError
from ._handlers import Around, Handle
from ._http import ATTEMPT_TIMEOUT, UNKNOWN_RUN, queue_path
from ._job import Job
from ._outbox import AsyncTransaction, Transaction
from ._records import Duration, Json, NewJob, Record, require_name, require_text
from ._sender import Route
from ._turn import StepOptions, Turn, checked_name, limited, run_failure
from ._values import encode, value_text
from ._worker import GRACE
from ._workflow import Workflow, name_of, play, play_async, workflow_for

if TYPE_CHECKING:
    from ._async import AsyncClient, AsyncWorker
    from ._sync import Client, Worker

type RunOutcome = Literal["done", "duplicate", "ended"]
"""What a request has done. Only "done" has changed the run."""

_ENDS = ("completed", "failed", "cancelled", "terminated")


class WorkflowSettings(StepOptions, total=False):
    """The settings of `declare`. The retries apply to a turn, and are the defaults of steps."""

    retention: Duration
    """How long an ended run keeps its result and its ID. The default is 7 days."""
    lock: Duration
    timeout: Duration
    """Limits a turn, with all its steps."""
    rate: str
    no_burst: bool
    no_worker_warning: bool
    concurrency: int
    partitions: int
    replicas: int


class WorkerOptions(TypedDict, total=False):
    """They mean the same as for a queue."""

    concurrency: int
    around: Around | None
    grace: float | timedelta


@dataclass(frozen=True, slots=True)
class AddedRun:
    """A run that the server has stored."""

    id: str
    duplicate: bool
    """The queue already had the given ID, from an earlier call or a retry."""


@dataclass(frozen=True, slots=True)
class RunStatus:
    """What has become of a run."""

    id: str
    workflow: str | None
    state: str
    """It is "unstarted" with only signals; then "waiting", "active" or "stalled"; and at the end
    "completed", "failed", "cancelled" or "terminated"."""
    due: datetime | None
    progress: Any
    result: Any
    """The return value of a completed run."""
    failure: str | None
    """Why the run has stalled, has failed or was terminated, or why a step is being retried."""
    cancellation: str | None
    """The reason given to `cancel`, which may be empty."""


@dataclass(slots=True)
class _Request:
    """A change of one run."""

    op: str
    id: str
    name: str  # of the workflow or the signal, or else the reason
    data: object = None
    key: str | None = None  # The application has chosen it to drop a repeated start or signal.
    delay: Duration | None = None
    at: datetime | None = None

    def record(self) -> Record:
        fields: Json = {"op": self.op, "id": require_name("id", self.id)}
        fields[{"start": "workflow", "signal": "name"}.get(self.op, "reason")] = self.name
        if self.op not in ("start", "signal"):
            require_text("reason", self.name)
            return Record(encode(fields), None, True)
        if self.op == "signal":
            fields["idempotency_key"] = self.key or secrets.token_hex(16)
        for name, when in ("delay", self.delay), ("at", self.at):
            if when is not None:
                fields[name] = _records.convert(name, when)
        data = limited("data", value_text("data", self.data))
        return Record(b'%s,"data":%s}' % (encode(fields)[:-1], data), None, self.key is not None)

    def row(self, queue: str) -> Record:
        """Checks the request, because the server sees a row only after the commit."""
        self.record()
        checked_name("a run", self.id)
        if self.op == "start" and self.id.startswith("~"):
            raise InvalidError(f"id is {self.id!r}; only the ID of a child begins with ~")
        key = None
        if self.op == "signal" and self.key:  # A record's key counts for the whole queue.
            key = hashlib.sha256(encode([self.id, self.name, self.key])).hexdigest()
        job = NewJob(
            self.data,
            key=self.id,
            headers={f"chronos-run-{self.op}": self.name},
            delay=self.delay,
            at=self.at,
            idempotency_key=key,
        )
        return record_of(queue, job, is_for_outbox=True)


def _outcome_of(result: Json, record: Record) -> RunOutcome | ChronosError:
    if result["result"] == "unknown":
        return NotFoundError(result["detail"])
    if result["result"] in ("invalid", "full", "refused"):
        return InvalidError(result["detail"])
    outcome: RunOutcome = result["result"]
    # A duplicate of a random key means that an earlier attempt of this call has succeeded.
    return "done" if outcome == "duplicate" and not record.has_own_key else outcome


_RUNS = Route("runs", lambda some: b'{"requests":[%s]}' % b",".join(some), "results", _outcome_of)


class BaseWorkflows:
    def __init__(self, client: BaseClient, name: str, workflows: Iterable[Workflow]) -> None:
        self._client, self.name = client, check_queue_name(name)
        self._workflows: dict[str, Workflow] = {}
        for one in workflows if isinstance(workflows, Iterable) else [None]:
            if not isinstance(one, Workflow):
                raise InvalidError('give a list of functions that have @workflow("name")')
            if self._workflows.setdefault(one.name, one) != one:
                raise InvalidError(f"two workflows have the name {one.name}; rename one")

    def handle(self, *, concurrency: int = 1) -> Handle:
        """Is for the client's `work`, `start` or `drain`, beside the handles of other queues."""
        if not self._workflows:
            raise InvalidError(f"a worker of {self.name} needs workflows; pass them to workflows()")
        is_async = all(one.is_async for one in self._workflows.values())
        handler = self._play_async if is_async else self._play
        return Handle(self._client, self.name, self.name, handler, concurrency, has_runs=True)

    def _play(self, job: Job, *, is_async: bool = False) -> Any:
        found = workflow_for(job, self._workflows, is_async)
        turn = Turn(job, found.version, self._client._states.get().committer(self.name))
        return play_async(found, turn) if found.is_async else play(found, turn)

    async def _play_async(self, job: Job) -> None:
        await self._play(job, is_async=True)

    def _worker(self, options: WorkerOptions) -> tuple[Handle, Json]:
        _records.check_names(options, WorkerOptions, InvalidError)
        rest = {"around": options.get("around"), "grace": options.get("grace", GRACE)}
        return self.handle(concurrency=options.get("concurrency", 1)), rest

    def _declare(self, settings: WorkflowSettings, began: float | None = None) -> None:
        fields = _records.queue_fields(settings, WorkflowSettings)
        fields |= {"name": self.name, "workflows": True, "update": True}
        self._client._states.get().http.call("queues", fields, began=began)

    def _read(self, id: str, began: float | None = None, wait: float = 0) -> Json:
        query = {"id": require_name("id", id)}
        if wait:
            query["wait"] = f"{math.ceil(wait * 1000)}ms"
        path = f"{queue_path(self.name, 'run')}?{urlencode(query)}"
        return self._client._states.get().http.call(path, began=began, wait=wait)

    def _get(self, id: str, began: float | None = None) -> RunStatus | None:
        try:
            run = self._read(id, began)
        except NotFoundError as error:
            if error.type == UNKNOWN_RUN:
                return None
            raise
        state, failure = run["state"], run.get("reason")
        if state in _ENDS:
            failure = None if state == "completed" else run_failure(state, run.get("result")).error
        return RunStatus(
            id,
            run.get("workflow"),
            state,
            due=_records.time_of(run.get("due_ms")),
            progress=run.get("progress"),
            result=run.get("result") if state == "completed" else None,
            failure=failure or None,
            cancellation=run.get("cancellation"),
        )

    def _poll_result(self, id: str, deadline: float) -> list[Any]:
        """Makes one request. The list has the result, or is empty if there is time for another."""
        longest = min(ATTEMPT_TIMEOUT, self._client._settings.timeout) / 2
        wait = max(0, min(deadline - time.monotonic(), longest))
        try:
            run = self._read(id, wait=wait)
        except NotFoundError as error:
            if error.type == UNKNOWN_RUN and time.monotonic() < deadline < math.inf:
                return []  # Its start may be on its way from an outbox or a producer.
            raise
        if run["state"] == "completed":
            return [run.get("result")]
        if run["state"] in _ENDS:
            raise run_failure(run["state"], run.get("result"))
        if time.monotonic() >= deadline:
            why = f": {run['reason']}" if "reason" in run else ""
            raise TimeoutError(f"the run {id} is still {run['state']}{why}")
        return []


class Workflows(BaseWorkflows):
    """A workflow queue. Only a worker needs the functions of its workflows.

    With `tx`, a call only inserts into the outbox, and takes effect if the caller commits.
    """

    _client: Client

    def declare(self, **settings: Unpack[WorkflowSettings]) -> None:
        """Creates the queue, or changes the given settings. A setting that is left out stays."""
        self._declare(settings)

    def add(
        self,
        workflow: Workflow | str,
        data: object = None,
        *,
        id: str | None = None,
        delay: Duration | None = None,
        at: datetime | None = None,
        tx: Transaction | None = None,
    ) -> AddedRun:
        """Starts a run, unless the queue knows its ID. By default, it gets a random one."""
        request = _start(workflow, data, id, delay, at)
        return AddedRun(request.id, self._send(request, tx) == "duplicate")

    def signal(
        self,
        id: str,
        name: str,
        data: object = None,
        *,
        idempotency_key: str | None = None,
        tx: Transaction | None = None,
    ) -> RunOutcome:
        """Stores a signal for the run's `wait`, even before the run has started.

        It returns "ended" if the run has ended, and so does not get the signal.
        """
        return self._send(_signal(id, name, data, idempotency_key), tx)

    def cancel(self, id: str, reason: str = "", *, tx: Transaction | None = None) -> RunOutcome:
        """Raises `RunCancelled` in the run, which may then compensate with further steps."""
        return self._send(_Request("cancel", id, reason), tx)

    def retry(self, id: str) -> RunOutcome:
        """Resumes a stalled run."""
        return self._send(_Request("retry", id, ""))

    def terminate(self, id: str, reason: str = "") -> RunOutcome:
        """Ends a run without a worker, and so without compensation."""
        return self._send(_Request("terminate", id, reason))

    def _send(self, request: _Request, tx: Transaction | None = None) -> RunOutcome:
        if tx is not None:
            _outbox.insert(tx, self.name, [request.row(self.name)])
            return "done"
        [result] = self._client._state().sender(self.name, _RUNS).send([request.record()])
        if isinstance(result, ChronosError):
            raise result
        return result

    def get(self, id: str) -> RunStatus | None:
        """Returns `None` for a run that was never added, or whose retention is over."""
        return self._get(id)

    def result(self, id: str, *, timeout: Duration | None = None) -> Any:
        """Waits for the run's end. It may raise `RunFailed`, `TimeoutError` or `NotFoundError`."""
        deadline = _deadline(timeout)
        while not (found := self._poll_result(id, deadline)):
            pass
        return found[0]

    def start(self, **options: Unpack[WorkerOptions]) -> Worker:
        """Is `Client.start` for this queue."""
        handle, rest = self._worker(options)
        return self._client.start(handle, **rest)

    def work(self, **options: Unpack[WorkerOptions]) -> None:
        """Is `Client.work` for this queue."""
        handle, rest = self._worker(options)
        self._client.work(handle, **rest)

    def drain(self, **options: Unpack[WorkerOptions]) -> int:
        """Is `Client.drain` for this queue, and counts the turns."""
        handle, rest = self._worker(options)
        return self._client.drain(handle, **rest)


class AsyncWorkflows(BaseWorkflows):
    """The methods are those of `Workflows`."""

    _client: AsyncClient

    async def declare(self, **settings: Unpack[WorkflowSettings]) -> None:
        await self._client._call(partial(self._declare, settings))

    async def add(
        self,
        workflow: Workflow | str,
        data: object = None,
        *,
        id: str | None = None,
        delay: Duration | None = None,
        at: datetime | None = None,
        tx: AsyncTransaction | None = None,
    ) -> AddedRun:
        request = _start(workflow, data, id, delay, at)
        return AddedRun(request.id, await self._send(request, tx) == "duplicate")

    async def signal(
        self,
        id: str,
        name: str,
        data: object = None,
        *,
        idempotency_key: str | None = None,
        tx: AsyncTransaction | None = None,
    ) -> RunOutcome:
        return await self._send(_signal(id, name, data, idempotency_key), tx)

    async def cancel(
        self, id: str, reason: str = "", *, tx: AsyncTransaction | None = None
    ) -> RunOutcome:
        return await self._send(_Request("cancel", id, reason), tx)

    async def retry(self, id: str) -> RunOutcome:
        return await self._send(_Request("retry", id, ""))

    async def terminate(self, id: str, reason: str = "") -> RunOutcome:
        return await self._send(_Request("terminate", id, reason))

    async def _send(self, request: _Request, tx: AsyncTransaction | None = None) -> RunOutcome:
        if tx is not None:
            await _outbox.insert_async(tx, self.name, [request.row(self.name)])
            return "done"
        [result] = (
            await self._client._state().sender(self.name, _RUNS).send_async([request.record()])
        )
        if isinstance(result, ChronosError):
            raise result
        return result

    async def get(self, id: str) -> RunStatus | None:
        return await self._client._call(partial(self._get, id))

    async def result(self, id: str, *, timeout: Duration | None = None) -> Any:  # noqa: ASYNC109
        poll = partial(self._poll_result, id, _deadline(timeout))
        threads = self._client._state().http.threads  # Waiters must not hold up the other calls.
        while not (found := await asyncio.wrap_future(threads.submit(poll))):
            pass
        return found[0]

    def start(self, **options: Unpack[WorkerOptions]) -> AsyncWorker:
        handle, rest = self._worker(options)
        return self._client.start(handle, **rest)

    async def work(self, **options: Unpack[WorkerOptions]) -> None:
        handle, rest = self._worker(options)
        await self._client.work(handle, **rest)

    async def drain(self, **options: Unpack[WorkerOptions]) -> int:
        handle, rest = self._worker(options)
        return await self._client.drain(handle, **rest)


def _start(
    workflow: Workflow | str,
    data: object,
    id: str | None,
    delay: Duration | None,
    at: datetime | None,
) -> _Request:
    chosen = secrets.token_hex(16) if id is None else id
    return _Request("start", chosen, name_of(workflow), data, id, delay, at)


def _signal(id: str, name: str, data: object, key: str | None) -> _Request:
    if key is not None:
        require_name("idempotency_key", key)
    return _Request("signal", id, checked_name("a signal", name), data, key)


def _deadline(timeout: Duration | None) -> float:
    if timeout is None:
        return math.inf
    return time.monotonic() + _records.milliseconds_of("timeout", timeout) / 1000
