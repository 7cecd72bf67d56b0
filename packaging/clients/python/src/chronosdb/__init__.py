"""Add, schedule and run the jobs and workflows of ChronosDB's queues."""

from ._async import AsyncClient, AsyncQueue, AsyncWorker, AsyncWorkflows
from ._attempts import StepOptions
from ._calls import Signal
from ._errors import (
    AuthError,
    ChildError,
    ChronosError,
    ConfigError,
    InvalidError,
    NotFoundError,
    RunFailed,
    StepError,
    StuckError,
    UnavailableError,
)
from ._handlers import Handle
from ._job import Defer, FinalError, Job, JobStopped, RetryError
from ._records import Added, BatchError, Duration, JobOptions, JobStatus, NewJob, QueueSettings
from ._runs import (
    AddedRun,
    RunOutcome,
    RunStatus,
    WorkerOptions,
    WorkflowSettings,
)
from ._settings import ClientOptions
from ._sync import Client, Queue, Worker, Workflows
from ._workflow import AsyncRun, Restart, Run, Workflow, workflow

__all__ = [
    "Added",
    "AddedRun",
    "AsyncClient",
    "AsyncQueue",
    "AsyncRun",
    "AsyncWorker",
    "AsyncWorkflows",
    "AuthError",
    "BatchError",
    "ChildError",
    "ChronosError",
    "Client",
    "ClientOptions",
    "ConfigError",
    "Defer",
    "Duration",
    "FinalError",
    "Handle",
    "InvalidError",
    "Job",
    "JobOptions",
    "JobStatus",
    "JobStopped",
    "NewJob",
    "NotFoundError",
    "Queue",
    "QueueSettings",
    "Restart",
    "RetryError",
    "Run",
    "RunFailed",
    "RunOutcome",
    "RunStatus",
    "Signal",
    "StepError",
    "StepOptions",
    "StuckError",
    "UnavailableError",
    "Worker",
    "WorkerOptions",
    "Workflow",
    "WorkflowSettings",
    "Workflows",
    "workflow",
]
