"""Add, schedule and run the jobs of ChronosDB's queues."""

from ._async import AsyncClient, AsyncQueue
from ._errors import (
    AuthError,
    BatchError,
    ChronosError,
    ConfigError,
    InvalidError,
    NotFoundError,
    UnavailableError,
)
from ._job import Defer, FinalError, Job, JobStopped, RetryError
from ._records import Added, Duration, JobOptions, JobStatus, NewJob, QueueSettings
from ._settings import ClientOptions
from ._sync import Client, Queue, Worker
from ._worker import AsyncWorker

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
    "UnavailableError",
    "Worker",
]
