"""Converts between an application's values and the JSON of the HTTP API. Nothing here does I/O."""

import base64
import math
import re
import secrets
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from types import MappingProxyType
from typing import Any, Literal, Self, TypedDict, Unpack

from ._errors import ChronosError, InvalidError
from ._values import check_value, encode, value_text

type Json = dict[str, Any]
type Duration = timedelta | str
"""A `timedelta`, or text with a unit, such as "90s" or "14d"."""

_EPOCH = datetime.fromtimestamp(0, UTC)
_MILLISECOND = timedelta(milliseconds=1)
_UNIT_MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000}
_AMOUNT = re.compile(r"([0-9]+(?:\.[0-9]+)?)(ms|[smhdw])")
_DURATION_MS_MAX = 10**12  # about 31 years; more is a Unix time by mistake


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
    """The wait before the first retry. A handler sets another wait with `RetryError`."""
    backoff_factor: float
    """Multiplies the wait for each further retry. The default is 3."""
    backoff_max: Duration
    """The longest wait. The default is an hour, or 10 times `backoff` if that is longer."""
    backoff_jitter: float
    """Lengthens a retry's wait at random by up to this share. The default is 0.2; tests want 0."""
    lock: Duration
    timeout: Duration
    """Limits an attempt, in real time. The default is 12 hours, and "forever" means no limit."""
    dead_letter_retention: Duration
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
    *("backoff", "backoff_max", "lock", "timeout", "dead_letter_retention", "retention"),
}


class NewJob:
    """One job of `add_many`, with the arguments of `add`. It keeps their present values."""

    def __init__(self, data: object, **options: Unpack[JobOptions]) -> None:
        self._data, self._options = data, options
        self._fields: Json | InvalidError
        try:
            self._fields = _job_fields(data, options)
        except InvalidError as error:  # It becomes this job's result.
            self._fields = error

    @property
    def data(self) -> object:
        return self._data

    @property
    def options(self) -> Mapping[str, object]:
        return MappingProxyType(self._options)


@dataclass(frozen=True, slots=True)
class Added:
    """A job that the server has stored."""

    due: datetime | None
    """The first due time of a scheduled job. It is `None` with `tx`, or after a lost response."""
    duplicate: bool
    """The queue already had the given `idempotency_key`, from an earlier call or a retry."""
    cancelled: bool = False
    """A handler has added the job under its own ID, and it is dropped because that is cancelled."""

    @classmethod
    def _of(cls, receipt: Json, record: Record) -> Self:
        # A duplicate of a random key means that an earlier attempt of this call has succeeded.
        is_duplicate = receipt["duplicate"] and record.has_own_key
        return cls(time_of(receipt.get("due_ms")), is_duplicate, receipt.get("cancelled", False))


class BatchError(ChronosError):
    """Some jobs of `add_many` have failed. `results` has the outcome of each job, in order."""

    results: Sequence[Added | ChronosError] = ()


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
    """The next due time of a scheduled job, or the time of a retrying job's next attempt."""
    failure: str | None
    """Why the latest failed attempt of this job, or of its latest run, has failed. For an
    exception, the first line has its type and message, and the traceback follows."""
    attempts: int = 0
    """The attempts of this job, or of its latest run, including a running one."""


@dataclass(slots=True)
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


def job_record(
    job: NewJob, parent_of: Callable[[str], str | None], *, is_for_outbox: bool
) -> Record | InvalidError:
    if not isinstance(job, NewJob):
        return InvalidError(f"add_many has got a {type(job).__name__}; give NewJob(data, ...)")
    if isinstance(job._fields, InvalidError):
        return job._fields
    if is_for_outbox:
        try:
            _check_unattended(job.options)
        except InvalidError as error:
            return error
    fields, id = job._fields, job._options.get("id")
    if id is not None and (parent := parent_of(id)):
        fields = fields | {"schedule": fields["schedule"] | {"parent": parent}}
    return _record(fields, id)


def cancel_record(id: str, idempotency_key: str | None) -> Record:
    fields: Json = {"schedule": {"cancel": require_name("id", id)}}
    if idempotency_key is not None:
        fields["idempotency_key"] = require_name("idempotency_key", idempotency_key)
    return _record(fields, id)


def _record(fields: Json, id: str | None) -> Record:
    """Each call gets a key of its own, even for the same `NewJob`."""
    if "idempotency_key" in fields:
        return Record(encode(fields), id, True)
    return Record(encode({"idempotency_key": secrets.token_urlsafe(16), **fields}), id, False)


def _job_fields(data: object, options: JobOptions) -> Json:
    check_names(options, JobOptions, InvalidError)
    given: Json = {name: value for name, value in options.items() if value is not None}
    if isinstance(given.get("delay"), datetime):
        raise InvalidError("delay is a datetime; give a due time as the option at")
    if given.keys() & {"cron", "every"} and not given.get("id"):
        why = "without one, each start adds it again, and cancel() cannot name it"
        raise InvalidError(f"a recurring job needs the option id; {why}")
    if isinstance(data, bytes | bytearray | memoryview):
        fields = _field("value", bytes(data))
    else:  # The server would store a string without its quotes, so it gets the JSON as text.
        fields = {"value": value_text("data", data)}
    if "idempotency_key" in given:
        fields["idempotency_key"] = require_name("idempotency_key", given.pop("idempotency_key"))
    if "key" in given:
        fields |= _field("key", given.pop("key"))
    if "headers" in given:
        fields["headers"] = _header_list(given.pop("headers"))
    if "id" in given:
        require_name("id", given["id"])
    if given:
        fields["schedule"] = {_SCHEDULE_FIELDS[n]: convert(n, v) for n, v in given.items()}
    return fields


def _header_list(headers: object) -> list[Json]:
    if not isinstance(headers, Mapping):
        raise InvalidError(f"headers has the type {type(headers).__name__}; give a dict")
    return [
        {"name": require_text("a header's name", name), **_field("value", v, f"the header {name}")}
        for name, v in headers.items()
    ]


def _check_unattended(options: Mapping[str, object]) -> None:
    """A row of the outbox may have only the plainest forms, which `_rows` can then judge."""
    given = {name: value for name, value in options.items() if value is not None}
    for name, value in given.items():
        if name in _DURATIONS:
            check_plain_duration(name, value)
        elif name in ("at", "deadline", "start", "until") and not isinstance(value, datetime):
            raise InvalidError(f"{name} is {value!r}; give a datetime with a time zone")
        elif name == "count" and not (type(value) is int and 0 < value < 2**31):
            raise InvalidError(f"count is {value!r}; give a whole number from 1, below 2**31")
        elif name == "overlap" and value not in ("allow", "wait", "skip"):
            raise InvalidError(f"overlap is {value!r}; give allow, wait or skip")


def queue_fields(settings: Mapping[str, object], shape: type = QueueSettings) -> Json:
    check_names(settings, shape, InvalidError)
    if isinstance(settings.get("backoff"), list | tuple):
        raise InvalidError(
            "backoff is a list; give the first wait, which backoff_factor multiplies for each "
            "further retry; for other waits, let the handler raise RetryError"
        )
    return {n: convert(n, v) for n, v in settings.items() if n != "priorities" and v is not None}


def priority_list(priorities: Sequence[str] | Mapping[str, int]) -> list[Json]:
    if isinstance(priorities, str):
        raise InvalidError('priorities must be a list of queues, such as ["urgent", "bulk"]')
    check_value(
        "priorities", dict(priorities) if isinstance(priorities, Mapping) else [*priorities]
    )
    if isinstance(priorities, Mapping):
        return [{"topic": name, "weight": weight} for name, weight in priorities.items()]
    return [{"topic": name} for name in priorities]


def status_of(history: Json) -> JobStatus | None:
    for topic in history["topics"]:
        if topic.get("known", True):
            due, failure = time_of(topic.get("next_due_ms")), topic.get("last_failure")
            attempts = topic.get("attempts", 0)
            return JobStatus(topic["fate"], topic["summary"], due, failure, attempts)
    return JobStatus("unknown", history["summary"], None, None) if history["incomplete"] else None


def decode_field(fields: Json, name: str) -> str | bytes | None:
    """Returns a field of a response, which is bytes only if it is not UTF-8."""
    encoded = fields.get(name + "_base64")
    return fields.get(name) if encoded is None else base64.b64decode(encoded)


def duration_text(name: str, value: object) -> str:
    if isinstance(value, timedelta):
        return f"{-(value // -_MILLISECOND)}ms"  # Rounded up, so that no job is early.
    # A number could be seconds or milliseconds.
    if isinstance(value, str) and (value == "0" or not value.replace(".", "").isdigit()):
        return require_text(name, value)
    raise InvalidError(f'{name} is {value!r}; give a timedelta, or text with a unit, such as "90s"')


def check_plain_duration(name: str, value: object) -> None:
    """For a duration that no server checks in time. It allows only the commonest spellings."""
    text = duration_text(name, value)
    amounts = text.removeprefix("-") if name == "delay" else text  # That job is due at once.
    if text != "0" and (not amounts or _AMOUNT.sub("", amounts)):
        advice = 'give a timedelta from 0, or numbers with w, d, h, m, s or ms, such as "1h30m"'
        raise InvalidError(f"{name} is {value!r}; {advice}")
    if sum(float(n) * _UNIT_MS[unit] for n, unit in _AMOUNT.findall(amounts)) >= _DURATION_MS_MAX:
        raise InvalidError(f"{name} is {value!r}, which is over 30 years; give a shorter one")


def is_duration(value: object) -> bool:
    return isinstance(value, str) and value != "" and not _AMOUNT.sub("", value)


def milliseconds_of(name: str, value: object) -> int:
    check_plain_duration(name, value)
    amounts = _AMOUNT.findall(duration_text(name, value))
    return math.ceil(sum(float(n) * _UNIT_MS[unit] for n, unit in amounts))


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


def convert(name: str, value: object) -> object:
    if name in _DURATIONS:
        return duration_text(name, value)
    if not isinstance(value, datetime):
        if isinstance(value, date | time):
            raise InvalidError(f"{name} is {value!r}; give a datetime with a time zone")
        check_value(name, value)
        return value
    if value.utcoffset() is None:
        advice = "give it one, as in datetime.now(UTC)"
        raise InvalidError(f"{name} has no time zone, and tz= does not apply to {name}; {advice}")
    try:
        return value.astimezone(UTC).isoformat()
    except OverflowError:
        raise InvalidError(f"{name} is {value}, which is outside the calendar in UTC") from None


def _field(name: str, value: object, label: str | None = None) -> Json:
    if isinstance(value, bytes):
        return {name + "_base64": base64.b64encode(value).decode()}
    return {name: require_text(label or name, value)}


def require_text(name: str, value: object) -> str:
    if isinstance(value, str):
        check_value(name, value)
        return value
    raise InvalidError(f"{name} has the type {type(value).__name__}; give a string")


def require_name(name: str, value: object) -> str:
    if text := require_text(name, value):
        return text
    raise InvalidError(f"{name} is empty; give at least one character")
