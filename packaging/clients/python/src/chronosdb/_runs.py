"""What the workflow queues of the blocking client and of the one for asyncio share."""

import hashlib
import math
import secrets
import time
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Literal, TypedDict
from urllib.parse import urlencode

from . import _records
from ._attempts import StepOptions
from ._base import BaseClient, check_queue_name, record_of
from ._calls import run_failure
from ._errors import ChronosError, InvalidError, NotFoundError
from ._handlers import Around, Handle
from ._http import ATTEMPT_TIMEOUT, UNKNOWN_RUN, queue_path
from ._job import Job
from ._records import Duration, Json, NewJob, Record, require_name, require_text
from ._sender import Route
from ._turn import play
from ._values import checked_name, encode, limited, value_text
from ._worker import GRACE
from ._workflow import Workflow, name_of

type RunOutcome = Literal["done", "duplicate", "ended"]
"""What a request has done. Only "done" has changed the run."""

_ENDS = ("completed", "failed", "cancelled", "terminated")


class WorkflowSettings(StepOptions, total=False):
    """The settings of `declare`. Those of steps also apply to the code between them."""

    retention: Duration
    """How long an ended run keeps its result and its ID. The default is 7 days."""
    lock: Duration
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
    round: int = 0
    """The number of restarts so far."""
    stalled_children: int = 0


@dataclass(slots=True)
class Request:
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


RUNS = Route("runs", lambda some: b'{"requests":[%s]}' % b",".join(some), "results", _outcome_of)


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
        committer = self._client._states.get().committer(self.name)
        return play(job, self._workflows, committer, is_async=is_async)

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
            round=run.get("round", 0),
            stalled_children=run.get("stalled_children", 0),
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


def start_request(
    workflow: Workflow | str,
    data: object,
    id: str | None,
    delay: Duration | None,
    at: datetime | None,
) -> Request:
    chosen = secrets.token_hex(16) if id is None else id
    return Request("start", chosen, name_of(workflow), data, id, delay, at)


def signal_request(id: str, name: str, data: object, key: str | None) -> Request:
    if key is not None:
        require_name("idempotency_key", key)
    return Request("signal", id, checked_name("a signal", name), data, key)


def deadline_of(timeout: Duration | None) -> float:
    if timeout is None:
        return math.inf
    return time.monotonic() + _records.milliseconds_of("timeout", timeout) / 1000
