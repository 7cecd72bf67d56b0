"""Add, schedule and run the jobs of ChronosDB's queues."""

from ._async import AsyncClient, AsyncQueue, AsyncWorker
from ._errors import (
    AuthError,
    ChronosError,
    ConfigError,
    InvalidError,
    NotFoundError,
    StuckError,
    UnavailableError,
)
from ._handlers import Handle
from ._job import Defer, FinalError, Job, JobStopped, RetryError
from ._records import Added, BatchError, Duration, JobOptions, JobStatus, NewJob, QueueSettings
from ._settings import ClientOptions
from ._sync import Client, Queue, Worker

__all__ = [
    "Added",
    "AsyncClient",
    "AsyncQueue",
    "AsyncWorker",
    "AuthError",
    "BatchError",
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
    "RetryError",
    "StuckError",
    "UnavailableError",
    "Worker",
]
