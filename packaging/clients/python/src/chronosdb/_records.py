"""Converts between an application's values and the JSON of the HTTP API. Nothing here does I/O."""

import base64
import json
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Literal, Self, TypeAlias, TypedDict, Unpack

from ._errors import ChronosError, InvalidError

Json: TypeAlias = dict[str, Any]
Duration: TypeAlias = timedelta | str
"""A `timedelta`, or text with a unit, such as "90s" or "14d"."""

_EPOCH = datetime.fromtimestamp(0, UTC)
_MILLISECOND = timedelta(milliseconds=1)


class JobOptions(TypedDict, total=False):
    """The options of `add`. `None` means the same as leaving an option out."""

    id: str | None
    """Names the job for `cancel` and `get`. A recurring job needs it. A single job replaces the
    earlier ones with this ID, unless they are running."""
    key: str | bytes | None
    """The unit of a queue's order, fairness and limits for keys."""
    headers: Mapping[str, str | bytes] | None
    delay: Duration | None
    at: datetime | None
    jitter: Duration | None
    deadline: datetime | None
    """No attempt starts after this time."""
    cron: str | None
    every: Duration | None
    tz: str | None
    count: int | None
    start: datetime | None
    until: datetime | None
    overlap: Literal["allow", "wait", "skip"] | None
    max_lateness: Duration | None
    idempotency_key: str | None
    """Drops a later job with the same key. By default, each call gets a random one."""


class QueueSettings(TypedDict, total=False):
    """The settings of `declare`. All but `priorities` are flags of `chronos queue create`."""

    attempts: int
    backoff: Duration
    backoff_factor: float
    backoff_max: Duration
    backoff_jitter: float
    """Lengthens a retry's wait at random by up to this share. The default is 0.2; tests want 0."""
    lock: Duration
    dead_letter_retention: Duration
    replace_jobs: bool
    """Deprecated: a job always replaces the earlier ones with its ID, and False is refused."""
    unique: bool
    ordered: bool
    fair: bool
    rate: str
    no_burst: bool
    no_worker_warning: bool
    concurrency: int
    key_rate: str
    key_concurrency: int
    partitions: int
    replicas: int
    priorities: Sequence[str] | Mapping[str, int]
    """The queues of this queue's group, the most urgent first, or a weight for each."""


# Each option that goes into a record's "schedule", with its field there.
_SCHEDULE_FIELDS = {
    name: {"delay": "in", "at": "due", "deadline": "expire"}.get(name, name)
    for name in JobOptions.__annotations__
    if name not in ("key", "headers", "idempotency_key")
}
_DURATIONS = {
    *("delay", "jitter", "every", "max_lateness"),
    *("backoff", "backoff_max", "lock", "dead_letter_retention"),
}


class NewJob:
    """One job of `add_many`, with the arguments of `add`."""

    def __init__(self, data: object, **options: Unpack[JobOptions]) -> None:
        self.data, self.options = data, options


@dataclass(frozen=True, slots=True)
class Added:
    """A job that the server has stored."""

    due: datetime | None
    """The first due time of a scheduled job. It is `None` if a response was lost."""
    duplicate: bool
    """The queue already had the given `idempotency_key`, from an earlier call or a retry."""

    @classmethod
    def _of(cls, receipt: Json, record: "Record") -> Self:
        # A duplicate of a random key means that an earlier attempt of this call has succeeded.
        return cls(time_of(receipt.get("due_ms")), receipt["duplicate"] and record.has_own_key)


@dataclass(frozen=True, slots=True)
class JobStatus:
    """What has become of the job with an ID."""

    state: str
    """Before delivery "scheduled", "recurring" or "paused"; then "ready", "blocked", "running" or
    "retrying"; at the end "completed", "dead", "cancelled", "expired", "dropped" or "ended".
    It is "delivered" or "unknown" if the history says no more. Later servers may add states."""
    summary: str
    """A sentence for people."""
    due: datetime | None
    """The next due time, while the job is scheduled."""
    failure: str | None
    """Why the latest failed attempt of this job, or of its latest run, has failed."""


@dataclass(frozen=True, slots=True)
class Record:
    """A job or a cancellation that is ready to be sent."""

    body: bytes
    id: str | None
    has_own_key: bool  # The application has chosen the idempotency key.


def check_names(options: Mapping[str, object], shape: type, kind: type[ChronosError]) -> None:
    """Refuses an option that the TypedDict `shape` lacks."""
    if unknown := options.keys() - shape.__annotations__.keys():
        known = ", ".join(shape.__annotations__)
        raise kind(f"unknown option {min(unknown)}; the options are {known}")


def job_record(job: NewJob) -> Record:
    if not isinstance(job, NewJob):
        raise InvalidError(f"add_many has got a {type(job).__name__}; give NewJob(data, ...)")
    check_names(job.options, JobOptions, InvalidError)
    given: Json = {name: value for name, value in job.options.items() if value is not None}
    if isinstance(given.get("delay"), datetime):
        raise InvalidError("delay is a datetime; give a due time as the option at")
    if given.keys() & {"cron", "every"} and not given.get("id"):
        why = "without one, each start adds it again, and cancel() cannot name it"
        raise InvalidError(f"a recurring job needs the option id; {why}")
    key = given.pop("key", None)
    record: Json = {"idempotency_key": given.pop("idempotency_key", secrets.token_urlsafe(16))}
    if isinstance(job.data, bytes | bytearray | memoryview):
        record |= _field("value", bytes(job.data))
    else:  # The server would store a string without its quotes, so it gets the JSON as text.
        record["value"] = encode(job.data).decode()
    if key is not None:
        record |= _field("key", key)
    if headers := given.pop("headers", None):
        record["headers"] = [
            {"name": name, **_field("value", value, f"the header {name}")}
            for name, value in headers.items()
        ]
    if given:
        record["schedule"] = {_SCHEDULE_FIELDS[n]: _convert(n, v) for n, v in given.items()}
    id = require_text("id", given["id"]) if "id" in given else None
    return Record(encode(record), id, job.options.get("idempotency_key") is not None)


def cancel_record(id: str) -> Record:
    record = {"idempotency_key": secrets.token_urlsafe(16), "schedule": {"cancel": id}}
    return Record(encode(record), require_text("id", id), False)


def queue_fields(settings: QueueSettings) -> Json:
    check_names(settings, QueueSettings, InvalidError)
    return {n: _convert(n, v) for n, v in settings.items() if n != "priorities" and v is not None}


def priority_list(priorities: Sequence[str] | Mapping[str, int]) -> list[Json]:
    if isinstance(priorities, str):
        raise InvalidError('priorities must be a list of queues, such as ["urgent", "bulk"]')
    if isinstance(priorities, Mapping):
        return [{"topic": name, "weight": weight} for name, weight in priorities.items()]
    return [{"topic": name} for name in priorities]


def status_of(history: Json) -> JobStatus | None:
    if not history["topics"] or _has_only_misses(history["topics"][0]):
        return (
            JobStatus("unknown", history["summary"], None, None) if history["incomplete"] else None
        )
    topic = history["topics"][0]
    failures = _current_job(topic).get("failures")
    last: Json = failures[-1] if failures else {}
    due = min((record["due_ms"] for record in topic["pending"]), default=None)
    reason = last.get("reason", last.get("description"))
    return JobStatus(topic["fate"], topic["summary"], time_of(due), reason)


def _has_only_misses(topic: Json) -> bool:
    """A cancellation leaves an event even if no job has ever had its ID."""
    are_misses = all(event["type"] == "cancel_missed" for event in topic["events"])
    return are_misses and topic["fate"] == "unknown" and not topic.get("truncated")


def _current_job(topic: Json) -> Json:
    """Returns the job that the state describes. The history also has earlier jobs with the ID."""
    jobs: list[Json] = [job for queue in topic["queues"] for job in queue["jobs"]]
    if in_state := [job for job in jobs if job["state"] == topic["fate"]]:
        return in_state[-1]
    steps = [event for event in topic["events"] if event["type"] in ("accepted", "delivered")]
    is_undelivered = steps and steps[-1]["type"] == "accepted" and not steps[-1].get("recurring")
    return jobs[-1] if jobs and not is_undelivered else {}


def encode(value: object) -> bytes:
    try:
        text = json.dumps(value, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
        return text.encode()
    except (TypeError, ValueError) as error:
        raise InvalidError(f"a value is not JSON: {error}; convert it, or pass bytes") from None


def decode_field(fields: Json, name: str) -> str | bytes | None:
    """Returns a field of a response, which is bytes only if it is not UTF-8."""
    encoded = fields.get(name + "_base64")
    return fields.get(name) if encoded is None else base64.b64decode(encoded)


def duration_text(name: str, value: object) -> str:
    if isinstance(value, timedelta):
        return f"{-(-value // _MILLISECOND)}ms"  # Rounded up, so that no job is early.
    # A number could be seconds or milliseconds.
    if isinstance(value, str) and (value == "0" or not value.replace(".", "").isdigit()):
        return value
    raise InvalidError(f'{name} is {value!r}; give a timedelta, or text with a unit, such as "90s"')


def seconds_of(name: str, value: float | timedelta) -> float:
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if not isinstance(seconds, int | float) or not seconds >= 0:
        raise InvalidError(f"{name} is {value!r}; give a timedelta or seconds, from 0")
    return seconds


def time_of(unix_ms: int | None) -> datetime | None:
    if unix_ms is None:
        return None
    try:
        return _EPOCH + unix_ms * _MILLISECOND
    except OverflowError:  # Another producer may have set a time beyond the year 9999.
        return datetime.max.replace(tzinfo=UTC)


def _convert(name: str, value: object) -> object:
    if name in _DURATIONS:
        return duration_text(name, value)
    if not isinstance(value, datetime):
        return value
    if value.utcoffset() is None:
        advice = "give it one, as in datetime.now(UTC)"
        raise InvalidError(f"{name} has no time zone, and tz= does not apply to {name}; {advice}")
    return value.astimezone(UTC).isoformat()


def _field(name: str, value: object, label: str | None = None) -> Json:
    if isinstance(value, bytes):
        return {name + "_base64": base64.b64encode(value).decode()}
    return {name: require_text(label or name, value)}


def require_text(name: str, value: object) -> str:
    if isinstance(value, str):
        return value
    raise InvalidError(f"{name} has the type {type(value).__name__}; give a string")
