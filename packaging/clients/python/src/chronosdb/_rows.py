"""Refuses the rows that the outbox could never forward, whatever the configs of their queue.

The server sees a row only after its commit, when no caller can be told. `row.ts` has the same
rules, and both libraries test them against the server with ../../../testdata/rows.json.
"""

import json
import re
import zoneinfo
from collections.abc import Sequence
from datetime import datetime, timedelta

from ._errors import InvalidError
from ._records import Json, Record, milliseconds_of

_QUEUE_NAME = re.compile(r"[A-Za-z0-9._-]{1,249}")
_RECORD_BYTES_MAX = (4 << 20) - 128  # a request, less what the forwarder adds
_ID_BYTES_MAX = 255
_HEADERS_MAX = 100
_REASON_BYTES_MAX = 4 << 10
_RUN_DATA_BYTES_MAX = (1 << 20) - 1024  # A record of 1 MiB also holds the run's ID and the headers.
_OPTIONS = {"in": "delay", "due": "at", "expire": "deadline"}  # by their fields
_CONFLICTS = {"delay": ("at",), "cron": ("every", "at", "delay"), "deadline": ("cron", "every")}
_NEEDS = {
    "start": ("cron",),
    **dict.fromkeys(("tz", "count", "until", "overlap", "max_lateness"), ("cron", "every")),
}
_DURATION_MS_MIN = {"every": 100, "max_lateness": 1000}
_DAY_MS = 86_400_000
_ZONE_NAME = re.compile(r"[A-Z][A-Za-z0-9/_+-]*")
_OLD_ZONE = "Asia/Calcutta"
_CRON_NUMBER_MAX = 59, 59, 23, 31, 12, 7  # from the second to the day of the week


def check_rows(queue: str, records: Sequence[Record]) -> None:
    if not _QUEUE_NAME.fullmatch(queue):
        advice = "give up to 249 ASCII letters, digits, dots, underscores and hyphens"
        raise InvalidError(f"{queue!r:.60} cannot be the name of a queue; {advice}")
    for index, record in enumerate(records):
        try:
            _check_record(record.body)
        except InvalidError as error:
            if len(records) == 1:
                raise
            where = f"no job is added, because of the one at index {index}"
            raise InvalidError(f"{where}: {error}") from None


def _check_record(body: bytes) -> None:
    _check_size("the encoded job", body, _RECORD_BYTES_MAX, "store its data elsewhere")
    fields = json.loads(body)
    given = {_OPTIONS.get(name, name): value for name, value in fields.get("schedule", {}).items()}
    ids = {"id": given.get("id", given.get("cancel")), "idempotency_key": fields["idempotency_key"]}
    for name, text in ids.items():
        _check_size(name, (text or "").encode(), _ID_BYTES_MAX, "give a hash of it")
    _check_headers(fields)
    _check_combination(given)
    _check_times(given)
    if "cron" in given:
        _check_cron(given["cron"])
    if "tz" in given:
        _check_zone(given["tz"])


def _check_size(what: str, content: bytes, limit: int, advice: str) -> None:
    if len(content) > limit:
        raise InvalidError(f"{what} has {len(content)} bytes, and the limit is {limit}; {advice}")


def _check_headers(fields: Json) -> None:
    headers = {header["name"]: header.get("value", "") for header in fields.get("headers", ())}
    if len(headers) > _HEADERS_MAX:
        raise InvalidError(f"the job has {len(headers)} headers; give at most {_HEADERS_MAX}")
    reason = headers.get("chronos-run-cancel", "")
    _check_size("the reason", reason.encode(), _REASON_BYTES_MAX, "shorten it")
    if headers.keys() & {"chronos-run-start", "chronos-run-signal"}:
        data = fields.get("value", "").encode()
        _check_size("with tx, data", data, _RUN_DATA_BYTES_MAX, "store it elsewhere")


def _check_combination(given: Json) -> None:
    for one, others in _CONFLICTS.items():
        for other in others:
            if one in given and other in given:
                raise InvalidError(f"a job has both {one} and {other}; give one of them")
    for name, needed in _NEEDS.items():
        if name in given and given.keys().isdisjoint(needed):
            raise InvalidError(f"{name} needs {' or '.join(needed)}; add that, or leave {name} out")


def _check_times(given: Json) -> None:
    for name, least in _DURATION_MS_MIN.items():
        if name in given and milliseconds_of(name, given[name]) < least:
            raise InvalidError(f"{name} is {given[name]}; give at least {least}ms")
    if "tz" in given and "every" in given and milliseconds_of("every", given["every"]) % _DAY_MS:
        raise InvalidError("tz has no effect unless every is a number of whole days; leave it out")
    times = {
        n: datetime.fromisoformat(given[n]) for n in given.keys() & {"at", "deadline", "until"}
    }
    if {"at", "deadline"} <= times.keys() and times["deadline"] <= times["at"]:
        raise InvalidError("deadline is not after at; give a later one, or leave it out")
    if {"at", "deadline"} <= times.keys() and "jitter" in given:
        jitter = timedelta(milliseconds=milliseconds_of("jitter", given["jitter"]))
        if times["deadline"] - times["at"] < jitter:
            raise InvalidError("deadline is within the jitter; give a later one, or leave it out")
    if {"at", "until"} <= times.keys() and times["until"] < times["at"]:
        raise InvalidError("until is before at; give a later one, or leave it out")


def _check_cron(cron: object) -> None:
    """Checks the number of fields and their ranges. The server owns the rest of the grammar."""
    if not isinstance(cron, str):
        raise InvalidError(f"cron has the type {type(cron).__name__}; give a string")
    if cron.strip().lower().startswith(("@", "cron(")):
        return
    fields = cron.split()
    if not 5 <= len(fields) <= 7:
        raise InvalidError(f'cron is {cron!r:.60}; give five fields, as in "30 9 * * MON-FRI"')
    for field, most in zip(fields, _CRON_NUMBER_MAX[len(fields) == 5 :], strict=False):
        if any(int(number) > most for number in re.findall(r"(?<![/0-9])[0-9]{1,9}", field)):
            raise InvalidError(f"cron has the field {field:.60}, whose numbers end at {most}")


def _check_zone(name: object) -> None:
    # The server has its own zones. A container may have none, or lack the old names of some.
    is_name = isinstance(name, str) and _ZONE_NAME.fullmatch(name)
    if not is_name or (_is_zone(_OLD_ZONE) and not _is_zone(str(name))):
        raise InvalidError(f'tz is {name!r:.60}; give an IANA time zone, such as "Europe/Berlin"')


def _is_zone(name: str) -> bool:
    try:
        zoneinfo.ZoneInfo(name)
    except LookupError, ValueError, OSError:
        return False
    return True
