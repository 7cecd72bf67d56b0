"""The blocking client. Its calls run in the caller's thread, and need no event loop."""

from collections.abc import Iterable, Sequence
from concurrent import futures
from datetime import datetime, timedelta
from typing import Any, Self, Unpack

from . import _outbox
from ._base import BaseClient, BaseQueue, Batch, only, record_of
from ._errors import ChronosError
from ._handlers import Around, Handle, Handler
from ._outbox import Transaction
from ._records import Added, Duration, JobOptions, JobStatus, NewJob, QueueSettings, Record
from ._runs import (
    RUNS,
    AddedRun,
    BaseWorkflows,
    Request,
    RunOutcome,
    RunStatus,
    WorkerOptions,
    WorkflowSettings,
    deadline_of,
    signal_request,
    start_request,
)
from ._sender import RECORDS, Result
from ._signals import SIGNAL_CHECK, require_main_thread, stopping_at_signals
from ._worker import GRACE, Supervisor
from ._workflow import Workflow


class Client(BaseClient):
    """A client of one server, or of a cluster with a URL for each broker.

    Threads can share it, it survives a fork, and closing it is optional.
    """

    def queue(self, name: str, *, group: str | None = None) -> Queue:
        """Names a queue. Queues with the same `group` share their workers and their settings."""
        return Queue(self, name, group)

    def workflows(self, name: str, workflows: Iterable[Workflow] = ()) -> Workflows:
        """Names a workflow queue, with the workflows that its workers run."""
        return Workflows(self, name, workflows)

    def start(
        self, *handles: Handle, around: Around | None = None, grace: float | timedelta = GRACE
    ) -> Worker:
        """Starts a worker in the background, which the caller must close."""
        supervisor = self._supervisor(handles, around, grace, None)
        supervisor.start()
        return Worker(supervisor)

    def work(
        self, *handles: Handle, around: Around | None = None, grace: float | timedelta = GRACE
    ) -> None:
        """Runs jobs until SIGTERM or SIGINT. A second signal ends the grace period.

        A plain handler runs in a thread, and an `async` one on an event loop. A return completes
        the job, and an exception fails the attempt. `around(job)` returns a context manager,
        inside which the handler runs. The call raises `StuckError` if a handler still runs 10 s
        after its queue's `timeout`.
        """
        require_main_thread()
        supervisor = self._supervisor(handles, around, grace, None)
        with stopping_at_signals(supervisor), Worker(supervisor) as worker:
            supervisor.start()
            worker.wait()

    def drain(
        self, *handles: Handle, around: Around | None = None, grace: float | timedelta = GRACE
    ) -> int:
        """Runs the jobs that are ready, one at a time in this thread, and counts the attempts.

        A handler's exception fails its attempt, and then ends the call, unless it is `RetryError`,
        `FinalError` or `Defer`.
        """
        supervisor = self._supervisor(handles, around, grace, None, drains=True)
        supervisor.drain()
        supervisor.ended.result()
        return supervisor.result()

    def close(self) -> None:
        """Finishes the calls of `add`, and closes the connections. A later call opens new ones."""
        self._state().close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Queue(BaseQueue):
    """With `tx`, a call only inserts into the outbox, and takes effect if the caller commits."""

    _client: Client

    def declare(self, **settings: Unpack[QueueSettings]) -> None:
        """Creates the queue, or changes the given settings. A setting that is left out stays."""
        self._declare(settings)

    def add(
        self, data: object, *, tx: Transaction | None = None, **options: Unpack[JobOptions]
    ) -> Added:
        """Adds a job, and returns once it is durable. Bytes are stored as they are, else JSON."""
        record = record_of(self.name, NewJob(data, **options), is_for_outbox=tx is not None)
        return only(*self._send([record], tx))

    def add_many(self, jobs: Iterable[NewJob], *, tx: Transaction | None = None) -> list[Added]:
        """Adds jobs in order. Without `tx`, some may fail: `BatchError` says which are stored."""
        batch = Batch(self.name, jobs, is_for_outbox=tx is not None)
        return batch.outcome(self._send(batch.records, tx) if batch.records else [])

    def cancel(
        self, id: str, *, idempotency_key: str | None = None, tx: Transaction | None = None
    ) -> None:
        """Cancels the job with an ID in any state, even a running one. `get` shows the effect.

        A later call with the same `idempotency_key` has no effect.
        """
        only(*self._send([self._cancellation(id, idempotency_key)], tx))

    def get(self, id: str) -> JobStatus | None:
        """Looks a job up by its ID. A job that waits, runs or is dead is found at any age.

        The others are found for 7 days after their end, unless the topic's config
        `chronos.schedule.history.ms` sets another period. The result is then `None`.
        """
        return self._get(id)

    def start(
        self,
        handler: Handler,
        *,
        concurrency: int = 1,
        around: Around | None = None,
        grace: float | timedelta = GRACE,
    ) -> Worker:
        """Is `Client.start` with one handler for all jobs of the queue's group."""
        handle = self._handle_group(handler, concurrency)
        return self._client.start(handle, around=around, grace=grace)

    def work(
        self,
        handler: Handler,
        *,
        concurrency: int = 1,
        around: Around | None = None,
        grace: float | timedelta = GRACE,
    ) -> None:
        """Is `Client.work` with one handler for all jobs of the queue's group."""
        self._client.work(self._handle_group(handler, concurrency), around=around, grace=grace)

    def drain(
        self,
        handler: Handler,
        *,
        concurrency: int = 1,
        around: Around | None = None,
        grace: float | timedelta = GRACE,
    ) -> int:
        """Is `Client.drain` with one handler for all jobs of the queue's group."""
        handle = self._handle_group(handler, concurrency)
        return self._client.drain(handle, around=around, grace=grace)

    def _send(self, records: Sequence[Record], tx: Transaction | None) -> Sequence[Result]:
        if tx is None:
            return self._client._state().sender(self.name, RECORDS).send(records)
        _outbox.insert(tx, self.name, records)
        return [Added(None, False)] * len(records)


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
        request = start_request(workflow, data, id, delay, at)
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
        return self._send(signal_request(id, name, data, idempotency_key), tx)

    def cancel(self, id: str, reason: str = "", *, tx: Transaction | None = None) -> RunOutcome:
        """Stops the run at its next call, and runs its undos. A running step finishes."""
        return self._send(Request("cancel", id, reason), tx)

    def retry(self, id: str) -> RunOutcome:
        """Resumes a stalled run."""
        return self._send(Request("retry", id, ""))

    def terminate(self, id: str, reason: str = "") -> RunOutcome:
        """Ends a run without a worker, and so without its undos."""
        return self._send(Request("terminate", id, reason))

    def _send(self, request: Request, tx: Transaction | None = None) -> RunOutcome:
        if tx is not None:
            _outbox.insert(tx, self.name, [request.row(self.name)])
            return "done"
        [result] = self._client._state().sender(self.name, RUNS).send([request.record()])
        if isinstance(result, ChronosError):
            raise result
        return result

    def get(self, id: str) -> RunStatus | None:
        """Returns `None` for a run that was never added, or whose retention is over."""
        return self._get(id)

    def result(self, id: str, *, timeout: Duration | None = None) -> Any:
        """Waits for the run's end. It may raise `RunFailed`, `TimeoutError` or `NotFoundError`."""
        deadline = deadline_of(timeout)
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
        """Is `Client.drain` for this queue, and counts the turns.

        It raises the first unexpected exception of a step once no turn is left.
        """
        handle, rest = self._worker(options)
        return self._client.drain(handle, **rest)

    def _drain_to_end(self) -> BaseException | None:
        """Is `drain`, but returns the exception of a step."""
        supervisor = self._client._supervisor((self.handle(),), None, GRACE, None, drains=True)
        supervisor.drain()
        supervisor.ended.result()
        if supervisor.shift.error is not supervisor.shift.step_error:
            supervisor.result()
        return supervisor.shift.step_error


class Worker:
    """Runs jobs from its creation until it is closed. It has ended for a forked child."""

    def __init__(self, supervisor: Supervisor) -> None:
        self._supervisor = supervisor

    def stop(self) -> None:
        """Begins the shutdown. It may be called from any thread, and from a handler."""
        self._supervisor.stop()

    def wait(self) -> None:
        """Waits for the worker's end, and raises the error that has ended it, if any."""
        if self._supervisor.is_here():
            self._supervisor.is_awaited = True
            while not self._supervisor.ended.done():
                futures.wait([self._supervisor.ended], SIGNAL_CHECK)
            self._supervisor.result()

    def close(self) -> None:
        """Stops polling, lets the jobs run for the grace period, and returns the rest.

        A handler that ignores its signal keeps its job's lock until it or the process ends.
        """
        self.stop()
        self.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
