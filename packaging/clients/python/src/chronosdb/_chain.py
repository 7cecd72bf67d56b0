"""Ties a job to the successor that its handler adds, so that one cancellation ends both."""

from contextvars import ContextVar

from ._job import Job

running: ContextVar[Job | None] = ContextVar("chronosdb_job", default=None)


def parent_of(topic: str, id: str | None) -> str | None:
    """Returns the server's name for the caller's own job, if that has this topic and ID."""
    job = running.get()
    return job._parent if job and (job.topic, job.id) == (topic, id) else None


def note_cancellation(topic: str, id: str) -> None:
    """A handler that cancels its own ID and then adds it means a new chain."""
    if (job := running.get()) and parent_of(topic, id):
        job._parent = None
