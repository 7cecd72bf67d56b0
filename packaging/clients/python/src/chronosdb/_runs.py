"""A workflow queue, for the blocking client and for asyncio."""

import asyncio
import math
import secrets
import time
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, TypedDict, Unpack
from urllib.parse import urlencode

from . import _records
from ._base import BaseClient, check_queue_name
from ._errors import InvalidError, NotFoundError
from ._handlers import Around, Handle
from ._http import ATTEMPT_TIMEOUT, UNKNOWN_RUN, queue_path
from ._job import Job
from ._records import Duration, Json, require_name, require_text
from ._turn import StepOptions, Turn, run_failure
from ._values import decode, value_text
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
    """Why the run has stalled, has failed or was terminated."""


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

    def _play(self, job: Job) -> Any:
        found = workflow_for(job, self._workflows)
        turn = Turn(job, found.version, self._client._states.get().committer(self.name))
        return play_async(found, turn) if found.is_async else play(found, turn)

    async def _play_async(self, job: Job) -> None:
        await self._play(job)

    def _worker(self, options: WorkerOptions) -> tuple[Handle, Json]:
        _records.check_names(options, WorkerOptions, InvalidError)
        rest = {"around": options.get("around"), "grace": options.get("grace", GRACE)}
        return self.handle(concurrency=options.get("concurrency", 1)), rest

    def _declare(self, settings: WorkflowSettings, began: float | None = None) -> None:
        fields = _records.queue_fields(settings, WorkflowSettings)
        fields |= {"name": self.name, "workflows": True, "update": True}
        self._client._states.get().http.call("queues", fields, began=began)

    def _request(self, op: str, id: str, fields: Json, began: float | None = None) -> RunOutcome:
        body = {"requests": [fields | {"op": op, "id": require_name("id", id)}]}
        http = self._client._states.get().http
        [result] = http.call(queue_path(self.name, "runs"), body, began=began)["results"]
        if result["result"] == "unknown":
            raise NotFoundError(result["detail"])
        if result["result"] in ("invalid", "full", "refused"):
            raise InvalidError(result["detail"])
        outcome: RunOutcome = result["result"]
        return outcome

    def _add(self, id: str | None, fields: Json, began: float | None = None) -> AddedRun:
        chosen = secrets.token_hex(16) if id is None else id
        outcome = self._request("start", chosen, fields, began)
        return AddedRun(chosen, outcome == "duplicate" and id is not None)

    def _signal(
        self, id: str, fields: Json, key: str | None, began: float | None = None
    ) -> RunOutcome:
        chosen = secrets.token_hex(16) if key is None else require_name("idempotency_key", key)
        outcome = self._request("signal", id, fields | {"idempotency_key": chosen}, began)
        # A duplicate of a random key means that an earlier attempt of this call has succeeded.
        return "done" if outcome == "duplicate" and key is None else outcome

    def _read(self, id: str, wait: float, began: float | None = None) -> Json:
        query = {"id": require_name("id", id), "wait": f"{math.ceil(wait * 1000)}ms"}
        path = f"{queue_path(self.name, 'run')}?{urlencode(query)}"
        return self._client._states.get().http.call(path, began=began)

    def _get(self, id: str, began: float | None = None) -> RunStatus | None:
        try:
            run = self._read(id, 0, began)
        except NotFoundError as error:
            if error.type == UNKNOWN_RUN:
                return None
            raise
        state, result, failure = run["state"], run.get("result"), run.get("reason")
        if state != "completed":
            result, failure = None, failure or run_failure(state, result).error or None
        due = _records.time_of(run.get("due_ms"))
        return RunStatus(id, run.get("workflow"), state, due, run.get("progress"), result, failure)

    def _poll_result(self, id: str, deadline: float) -> list[Any]:
        """Makes one request. The list has the result, or is empty if there is time for another."""
        longest = min(ATTEMPT_TIMEOUT, self._client._settings.timeout) / 2
        run = self._read(id, max(0, min(deadline - time.monotonic(), longest)))
        if run["state"] == "completed":
            return [run.get("result")]
        if run["state"] in _ENDS:
            raise run_failure(run["state"], run.get("result"))
        if time.monotonic() >= deadline:
            why = f": {run['reason']}" if "reason" in run else ""
            raise TimeoutError(f"the run {id} is still {run['state']}{why}")
        return []


class Workflows(BaseWorkflows):
    """A workflow queue. Only a worker needs the functions of its workflows."""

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
    ) -> AddedRun:
        """Starts a run, unless the queue knows its ID. By default, it gets a random one."""
        return self._add(id, _start_fields(workflow, data, delay, at))

    def signal(
        self, id: str, name: str, data: object = None, *, idempotency_key: str | None = None
    ) -> RunOutcome:
        """Stores a signal for the run's `wait`, even before the run has started."""
        return self._signal(id, _signal_fields(name, data), idempotency_key)

    def cancel(self, id: str, reason: str = "") -> RunOutcome:
        """Raises `RunCancelled` in the run, which may then compensate with further steps."""
        return self._request("cancel", id, _reason_fields(reason))

    def retry(self, id: str) -> RunOutcome:
        """Resumes a stalled run."""
        return self._request("retry", id, {})

    def terminate(self, id: str, reason: str = "") -> RunOutcome:
        """Ends a run without a worker, and so without compensation."""
        return self._request("terminate", id, _reason_fields(reason))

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
    ) -> AddedRun:
        fields = _start_fields(workflow, data, delay, at)
        return await self._client._call(partial(self._add, id, fields))

    async def signal(
        self, id: str, name: str, data: object = None, *, idempotency_key: str | None = None
    ) -> RunOutcome:
        fields = _signal_fields(name, data)
        return await self._client._call(partial(self._signal, id, fields, idempotency_key))

    async def cancel(self, id: str, reason: str = "") -> RunOutcome:
        return await self._client._call(
            partial(self._request, "cancel", id, _reason_fields(reason))
        )

    async def retry(self, id: str) -> RunOutcome:
        return await self._client._call(partial(self._request, "retry", id, {}))

    async def terminate(self, id: str, reason: str = "") -> RunOutcome:
        fields = _reason_fields(reason)
        return await self._client._call(partial(self._request, "terminate", id, fields))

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


def _start_fields(
    workflow: Workflow | str, data: object, delay: Duration | None, at: datetime | None
) -> Json:
    times = {"delay": delay, "at": at}
    given = {name: _records.convert(name, one) for name, one in times.items() if one is not None}
    return given | {"workflow": name_of(workflow), "data": _copy(data)}


def _signal_fields(name: str, data: object) -> Json:
    return {"name": require_name("the signal's name", name), "data": _copy(data)}


def _reason_fields(reason: str) -> Json:
    return {"reason": require_text("reason", reason)}


def _copy(data: object) -> Any:
    """Another task may change the value before a thread sends it."""
    return decode(value_text("data", data).encode())


def _deadline(timeout: Duration | None) -> float:
    if timeout is None:
        return math.inf
    return time.monotonic() + _records.milliseconds_of("timeout", timeout) / 1000
