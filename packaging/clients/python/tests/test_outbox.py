"""What a call with `tx` inserts. The tests in ../hosts use PostgreSQL and its drivers."""

import json
import re
import sqlite3
import zoneinfo
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from typing import Any, Self

import pytest

from chronosdb import Added, BatchError, Client, InvalidError, NewJob, Queue
from chronosdb.testing import Server

ROWS = json.loads((Path(__file__).parents[2] / "testdata/rows.json").read_text())
KNOWN = "connection of Django, psycopg or asyncpg, or a Session or a Connection of SQLAlchemy"

mails = Client("http://127.0.0.1:1").queue("mails")  # It gets no request.


class Connection:
    def __init__(self) -> None:
        self.parameters: list[Any] = []

    def cursor(self) -> Self:
        return self

    def execute(self, _: str, parameters: object) -> None:
        self.parameters.append(parameters)

    def fetchall(self) -> list[tuple[int]]:
        return [(1,)]

    def close(self) -> None:
        pass


def test_a_row_has_the_record_of_the_request() -> None:
    tx = Connection()
    assert mails.add({"n": 7}, id="a", delay="1h30m", tx=tx) == Added(None, False)
    mails.cancel("a", idempotency_key="paid", tx=tx)
    assert len(mails.add_many([NewJob(1, delay=timedelta(days=-1)), NewJob(2)], tx=tx)) == 2
    assert mails.add_many([], tx=tx) == []
    queues, (added, cancelled, many), _ = zip(*tx.parameters, strict=True)
    record = json.loads(added)
    assert record.pop("idempotency_key")
    assert record == {"value": '{"n":7}', "schedule": {"id": "a", "in": "1h30m"}}
    assert json.loads(cancelled) == {"idempotency_key": "paid", "schedule": {"cancel": "a"}}
    assert ([json.loads(one)["value"] for one in many.split("\n")], set(queues)) == (
        ["1", "2"],
        {"mails"},
    )


@pytest.mark.parametrize(
    ("options", "advice"),
    [
        ({"dealy": "1h"}, "unknown option dealy"),
        ({"delay": "soon"}, "delay is 'soon'; give a timedelta"),
        ({"delay": ""}, "delay is ''"),
        ({"delay": timedelta.max}, "over 30 years"),
        ({"jitter": timedelta(seconds=-1)}, "from 0"),
        ({"delay": "1h", "at": datetime.now(UTC)}, "both delay and at"),
        ({"id": "a", "cron": "0 9 * * *", "every": "1h"}, "both cron and every"),
        ({"id": "a", "every": "1h", "count": 0}, "from 1"),
        ({"id": "a", "every": "1h", "overlap": "x"}, "allow, wait or skip"),
        ({"at": "tomorrow"}, "give a datetime"),
        ({"at": date(2030, 1, 1)}, "give a datetime with a time zone"),
    ],
)
def test_bad_input_inserts_nothing(options: Any, advice: str) -> None:
    tx = Connection()
    with pytest.raises(InvalidError, match=advice):
        mails.add(1, tx=tx, **options)
    with pytest.raises(InvalidError, match=f"index 1: .*{advice}"):
        mails.add_many([NewJob(0), NewJob(1, **options)], tx=tx)
    assert tx.parameters == []


def test_a_connection_that_would_insert_nothing_is_refused() -> None:
    class AsyncConnection(Connection):
        async def execute(self, *_: object) -> None:  # type: ignore[override]
            pass

    cases: list[tuple[Any, str]] = [(AsyncConnection(), "with AsyncClient"), (False, KNOWN)]
    cases += [(database := sqlite3.connect(":memory:"), KNOWN), (database.cursor(), KNOWN)]
    for tx, advice in cases:
        with pytest.raises(InvalidError, match=advice):
            mails.add(1, tx=tx)
    database.close()


def job_of(case: dict[str, Any], now: datetime) -> NewJob:
    options: Any = {}
    for name, value in case.items():
        if name in ("at", "deadline", "start", "until"):
            options[name] = now + timedelta(days=value)
        elif name == "header_count":
            options["headers"] = {str(number): "" for number in range(value)}
        elif repeated := re.fullmatch(r"(\w)\*(\d+)", str(value)):
            options[name] = repeated[1] * int(repeated[2])
        else:
            options[name] = value
    return NewJob(options.pop("data", 1), **options)


def test_a_row_that_the_server_takes_is_inserted(queue: Queue, server: Server) -> None:
    for case in ROWS["accepted"]:
        job = job_of(case, server.now())
        queue.add_many([job])
        queue.add_many([job], tx=Connection())
        queue.cancel("a")


def test_a_row_that_the_server_refuses_is_not_inserted(queue: Queue, server: Server) -> None:
    tx = Connection()
    for case, refusal in ROWS["refused"]:
        job = job_of(case, server.now())
        with pytest.raises(BatchError) as raised:
            queue.add_many([job])
        assert isinstance(raised.value.results[0], InvalidError)
        with pytest.raises(InvalidError, match=f"index 1: .*{refusal}"):
            queue.add_many([NewJob(0), job], tx=tx)
    with pytest.raises(InvalidError, match=r"^id has 256 bytes"):
        queue.cancel("x" * 256, tx=tx)
    with pytest.raises(InvalidError, match="cannot be the name of a queue"):
        Client("http://127.0.0.1:1").queue("my mails").add(1, tx=tx)
    assert tx.parameters == []


def test_a_machine_without_the_old_names_of_zones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(zoneinfo, "ZoneInfo", {"Asia/Kolkata": UTC}.__getitem__)
    mails.add(1, id="a", cron="@daily", tz="Asia/Calcutta", tx=Connection())
    with pytest.raises(InvalidError, match="IANA time zone"):
        mails.add(1, id="a", cron="@daily", tz="+02:00", tx=Connection())


def test_the_largest_rows_of_a_run_arrive(server: Server) -> None:
    flows, tx = server.client.workflows("largest"), Connection()
    flows.declare()
    name, data, reason = "n" * 255, "x" * ((1 << 20) - 1024 - len('""')), "r" * 4096
    with pytest.raises(InvalidError, match=r"^with tx, data has 1047553 bytes"):
        flows.add(name, data + "x", tx=tx)
    with pytest.raises(InvalidError, match=r"^the reason has 4097 bytes"):
        flows.cancel(name, reason + "r", tx=tx)
    flows.add(name, data, id=name, delay="1h", tx=tx)
    flows.signal(name, name, data, idempotency_key="k", tx=tx)
    flows.cancel(name, reason, tx=tx)
    assert len(tx.parameters) == 3
    for _, row, _ in tx.parameters:
        server.client._state().http.call("queues/largest/records", json.loads(row))
