"""What a call with `tx` inserts. The tests in ../hosts use PostgreSQL and its drivers."""

import json
from datetime import UTC, date, datetime, timedelta
from typing import Any, Self

import pytest

from chronosdb import Added, Client, InvalidError, NewJob

mails = Client("http://127.0.0.1:1").queue("mails")  # It gets no request.


class Connection:
    def __init__(self) -> None:
        self.parameters: list[Any] = []

    def cursor(self) -> Self:
        return self

    def execute(self, _: str, parameters: object) -> None:
        self.parameters.append(parameters)

    def close(self) -> None:
        pass


def test_a_row_has_the_record_of_the_request() -> None:
    tx = Connection()
    assert mails.add({"n": 7}, id="a", delay="1h30m", tx=tx) == Added(None, False)
    mails.cancel("a", idempotency_key="paid", tx=tx)
    assert len(mails.add_many([NewJob(1, delay=timedelta(days=-1)), NewJob(2)], tx=tx)) == 2
    assert mails.add_many([], tx=tx) == []
    queues, (added, cancelled, many) = zip(*tx.parameters, strict=True)
    record = json.loads(added)
    assert record.pop("idempotency_key")
    assert record == {"value": '{"n":7}', "schedule": {"id": "a", "in": "1h30m"}}
    assert json.loads(cancelled) == {"idempotency_key": "paid", "schedule": {"cancel": "a"}}
    assert ([json.loads(one)["value"] for one in many], set(queues)) == (["1", "2"], {"mails"})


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

    cases: list[tuple[Any, str]] = [(AsyncConnection(), "with AsyncClient"), (False, "DB-API")]
    for tx, advice in cases:
        with pytest.raises(InvalidError, match=advice):
            mails.add(1, tx=tx)
