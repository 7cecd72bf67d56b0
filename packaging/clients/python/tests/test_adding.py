import asyncio
import contextvars
import itertools
import json
import logging
import pickle
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, timedelta
from typing import Any

import pytest
from support import WAIT, Forward, Proxy, Response, drained, failed, reserved_port, status, until

from chronosdb import (
    Added,
    AsyncClient,
    BatchError,
    Client,
    Defer,
    FinalError,
    InvalidError,
    Job,
    NewJob,
    Queue,
    RetryError,
    UnavailableError,
)
from chronosdb._sender import RECORDS
from chronosdb.testing import Server


def test_a_reminder_is_postponed_and_cancelled(chronos: Server) -> None:
    mails = chronos.client.queue("mails")
    mails.declare()
    for name in "ann", "bob", "eve":
        mails.add(name, id=name, delay=timedelta(days=14))
    later = chronos.now() + timedelta(days=15)
    assert mails.add("bob", id="bob", at=later).due == later
    mails.cancel("eve")
    assert (status(mails, "bob").state, status(mails, "bob").due) == ("scheduled", later)
    assert status(mails, "eve").state == "cancelled"
    assert mails.get("nobody") is None
    mails.cancel("nobody")
    assert mails.get("nobody") is None
    for days, due in (13, []), (1, ["ann"]), (1, ["bob"]), (30, []):
        chronos.advance(timedelta(days=days))
        assert [job.data for job in drained(mails)] == due


def test_a_cron_is_declared_at_each_start(chronos: Server) -> None:
    mails = chronos.client.queue("mails")
    mails.declare()
    mails.add("digest", id="digest", cron="0 9 * * *", tz="UTC")
    chronos.advance("2d")
    mails.add("digest", id="digest", cron="0 9 * * *", tz="UTC")
    chronos.advance("1d")
    assert len(drained(mails)) == 3


def test_declare_applies_what_has_changed(queue: Queue) -> None:
    queue.declare(attempts=2, backoff="0")
    queue.declare(attempts=3)
    queue.add(1)
    for _ in range(3):
        assert isinstance(failed(queue, lambda job: 1 / 0), ZeroDivisionError)
    assert drained(queue) == []


def test_instances_that_start_together_may_all_add_partitions(chronos: Server) -> None:
    mails = chronos.client.queue("mails")
    mails.declare(partitions=1)
    with ThreadPoolExecutor(8) as instances:
        for started in [instances.submit(mails.declare, partitions=4) for _ in range(8)]:
            started.result()


def test_a_second_queue_cannot_overwrite_its_groups_settings(queue: Queue, server: Server) -> None:
    with pytest.raises(InvalidError, match="queue config"):
        server.client.queue(f"{queue.name}-other", group=queue.group).declare(backoff="1s")


@pytest.mark.parametrize("is_async", [False, True])
def test_a_cancellation_reaches_the_successor(queue: Queue, server: Server, is_async: bool) -> None:
    def step(job: Job) -> None:
        if job.data == "paid":  # elsewhere, while this step runs
            contextvars.Context().run(queue.cancel, "a")
        elif job.data == "restarts":
            queue.cancel("a")
        jobs = NewJob("next", id="a", delay="1h"), NewJob("other", id="b", delay="1h")
        dropped.append([added.cancelled for added in queue.add_many(jobs)])

    async def step_async(job: Job) -> None:
        step(job)

    dropped: list[list[bool]] = []
    for data, successors in ("paid", []), ("goes on", ["next"]), ("restarts", ["next"]):
        queue.add(data, id="a")
        assert queue.drain(step_async if is_async else step) == 1
        server.advance("1h")
        assert [job.data for job in drained(queue)] == [*successors, "other"]
    assert dropped == [[True, False], [False, False], [False, False]]


def test_priorities(server: Server) -> None:
    urgent, bulk = (server.client.queue(name, group="sender") for name in ("urgent", "bulk"))
    urgent.declare(partitions=1)
    bulk.declare(partitions=1, priorities=["urgent", "bulk"])
    bulk.add(1)
    urgent.add(2)
    assert [job.topic for job in drained(bulk)] == ["urgent", "bulk"]


@pytest.mark.parametrize("data", [{"to": ["é"]}, "text", "7", 7, None, False])
def test_data_arrives_as_it_was_given(queue: Queue, data: object) -> None:
    queue.add(data)
    assert [job.data for job in drained(queue)] == [data]


def test_bytes_keys_headers_and_deadlines(queue: Queue, server: Server) -> None:
    deadline = server.now() + timedelta(hours=1)
    queue.add(b"\xff", id="a", key="ann", headers={"t": "x", "b": b"\xfe"}, deadline=deadline)
    queue.add(1, deadline=deadline)
    job, other = drained(queue)
    assert other.deadline == deadline
    assert (job.raw, job.id, job.key, job.deadline) == (b"\xff", "a", "ann", deadline)
    assert (job.headers["t"], job.headers["b"], job.attempt) == ("x", b"\xfe", 1)


class Form(dict[str, list[str]]):
    def items(self) -> Any:
        return [(name, self[name][-1]) for name in self]


CYCLE: list[object] = []
CYCLE.append(CYCLE)


@pytest.mark.parametrize(
    ("data", "options", "advice"),
    [
        (1, {"at": datetime(2040, 1, 1)}, "no time zone, and tz= does not apply to at"),  # noqa: DTZ001
        (1, {"delay": 5}, "give a timedelta"),
        (1, {"delay": "5"}, "give a timedelta"),
        (1, {"dealy": "5s"}, "unknown option dealy"),
        (1, {"id": 7}, "give a string"),
        (1, {"id": ""}, "^id is empty"),
        (1, {"idempotency_key": 7}, "^idempotency_key has the type int"),
        (1, {"headers": [("a", "b")]}, "give a dict"),
        (1, {"at": date(2040, 1, 1)}, "^at is .*with a time zone"),
        (1, {"id": "a", "cron": "61 * * * *"}, "^schedule.cron"),
        (1, {"cron": "0 9 * * *"}, "needs the option id; .*each start"),
        (1, {"every": "1h"}, "needs the option id"),
        (1, {"delay": datetime.now(UTC)}, "the option at$"),
        (float("nan"), {}, "not JSON"),
        (datetime.now(UTC), {}, "not JSON"),
        ({"prices": [0, {7: "a"}]}, {}, r"^data\['prices'\]\[1\] is not JSON: its key 7 would"),
        ({"form": Form(to=["ann", "bob"])}, {}, "a Form hides some of its values"),
        (CYCLE, {}, "contains itself"),
        (bytes(2 << 20), {}, "max.message.bytes"),
        (bytes(24 << 20), {}, "bytes|MiB"),
    ],
    ids=itertools.count(),
)
def test_bad_input_is_refused(queue: Queue, data: object, options: Any, advice: str) -> None:
    with pytest.raises(InvalidError, match=advice):
        queue.add(data, **options)
    assert drained(queue) == []


@pytest.mark.parametrize("name", ["atempts", "name", "update", "dry_run", "replace_jobs"])
def test_declare_lists_its_own_options(queue: Queue, name: str) -> None:
    options: Any = {name: True}
    with pytest.raises(InvalidError, match=f"^unknown option {name}; the options are attempts,"):
        queue.declare(**options)


@pytest.mark.parametrize("is_spared", [False, True])
def test_a_failure_belongs_to_the_job_that_the_state_describes(
    queue: Queue, server: Server, is_spared: bool
) -> None:
    def fail(_: object) -> None:
        if is_spared:
            queue.add(2, id="a", delay="1m")
        raise ValueError("old")

    queue.add(1, id="a")
    failed(queue, fail)
    if not is_spared:
        queue.add(2, id="a", delay="1m")
    assert (status(queue, "a").failure is not None) == is_spared
    server.advance("1m")
    assert [job.data for job in drained(queue)] == [2]
    assert status(queue, "a").state == ("retrying" if is_spared else "completed")
    assert (status(queue, "a").failure is not None) == is_spared


def test_errors_survive_pickling(queue: Queue) -> None:
    with pytest.raises(BatchError) as raised:
        queue.add_many([NewJob(1), NewJob(2, delay="soon")])
    refusal = raised.value.results[1]
    for error in raised.value, refusal, RetryError("busy", "5s"), Defer("5s"), FinalError("no"):
        copy = pickle.loads(pickle.dumps(error))
        assert (repr(copy), repr(vars(copy))) == (repr(error), repr(vars(error)))


def test_the_first_failure_of_a_call_is_logged(
    queue: Queue, proxy: Proxy, caplog: pytest.LogCaptureFixture
) -> None:
    proxy.intercept = lambda _, forward: forward() if len(proxy.requests) % 3 == 0 else (503, b"")
    flaky = Client(proxy.url).queue(queue.name)
    flaky.add(1)
    flaky.declare()
    assert caplog.messages == [f"{proxy.url} is unavailable: status 503; trying again"] * 2


def test_a_warning_reaches_the_log(queue: Queue, caplog: pytest.LogCaptureFixture) -> None:
    for _ in range(2):
        queue.add(1, delay="1h", idempotency_key="once")
    assert "dropped as a duplicate" in caplog.text


def test_concurrent_calls_share_a_request_and_fail_alone(queue: Queue, proxy: Proxy) -> None:
    async def add(invalid: set[int]) -> list[Added | BaseException]:
        async with AsyncClient(proxy.url) as client:
            shared = client.queue(queue.name)
            calls = (shared.add(n, delay="soon" if n in invalid else None) for n in range(64))
            return await asyncio.gather(*calls, return_exceptions=True)

    asyncio.run(add(set()))
    assert len(proxy.requests) == 1
    results = asyncio.run(add({5, 40}))
    assert {n for n, result in enumerate(results) if not isinstance(result, Added)} == {5, 40}
    assert [job.data for job in drained(queue)] == [*range(64), *sorted({*range(64)} - {5, 40})]


def test_calls_with_one_id_or_key_keep_their_order(queue: Queue, proxy: Proxy) -> None:
    proxy.intercept = lambda _, forward: forward() if len(proxy.requests) % 2 == 0 else (503, b"")

    async def send() -> None:
        async with AsyncClient(proxy.url) as client:
            shared = client.queue(queue.name)
            await asyncio.gather(
                shared.add("cancelled", id="a", delay="1h"),
                shared.cancel("a"),
                shared.add("first", id="a", key="k"),
                shared.add("second", key="k"),
            )

    asyncio.run(send())
    assert [job.data for job in drained(queue)] == ["first", "second"]
    assert status(queue, "a").due is None


def test_a_retry_takes_effect_once(queue: Queue, proxy: Proxy) -> None:
    def lose_first_response(_: str, forward: Forward) -> Response | None:
        response = forward()
        if len(proxy.requests) == 2:
            queue.add("after the cancellation", id="a", delay="1h")
        return response if len(proxy.requests) % 2 else None

    flaky = Client(proxy.url).queue(queue.name)
    proxy.requests.append(("", None))
    proxy.intercept = lose_first_response
    flaky.cancel("a")
    assert not flaky.add("once").duplicate
    assert len(proxy.bodies("records")) == 4
    assert [job.data for job in drained(queue)] == ["once"]
    assert status(queue, "a").state == "scheduled"


def test_a_refused_retry_leaves_the_outcome_unknown(queue: Queue, proxy: Proxy) -> None:
    def store_and_refuse(_: str, forward: Forward) -> Response:
        if len(proxy.requests) > 1:
            return 400, b'{"type": "urn:chronosdb:problem:invalid", "detail": "too late"}'
        forward()
        return 502, b""

    proxy.intercept = store_and_refuse
    with pytest.raises(UnavailableError, match=r"may have taken effect.*too late"):
        Client(proxy.url).queue(queue.name).add(1)
    assert len(drained(queue)) == 1
    with reserved_port() as down, pytest.raises(InvalidError):  # Nothing has reached the first URL.
        Client([f"http://127.0.0.1:{down.getsockname()[1]}", proxy.url]).queue(queue.name).add(1)


def test_a_cancellation_waits_for_a_long_batch(queue: Queue, server: Server) -> None:
    async def send() -> None:
        async with AsyncClient(server.url) as client:
            shared = client.queue(queue.name)
            jobs = [NewJob(n, id=str(n), delay="1h") for n in range(1002)]
            await asyncio.gather(shared.add_many(jobs), shared.cancel("1001"))

    asyncio.run(send())
    assert status(queue, "1001").state == "cancelled"


def test_a_call_during_a_close_keeps_its_order(queue: Queue, proxy: Proxy) -> None:
    responses: list[Response] = [(429, b"")]
    proxy.intercept = lambda _, forward: responses.pop() if responses else forward()

    async def send() -> None:
        async def cancel() -> None:
            await asyncio.to_thread(until, lambda: not responses)
            await shared.cancel("a")

        async with AsyncClient(proxy.url) as client:
            shared = client.queue(queue.name)
            await asyncio.gather(shared.add(1, id="a", delay="1h"), client.close(), cancel())

    asyncio.run(send())
    assert status(queue, "a").state == "cancelled"


def test_a_call_that_has_given_up_delays_no_other(queue: Queue, proxy: Proxy) -> None:
    proxy.retry_after = round(2 * WAIT)
    responses: list[Response] = [(429, b"")]
    proxy.intercept = lambda _, forward: responses.pop() if responses else forward()
    throttled = Client(proxy.url).queue(queue.name)
    began = time.monotonic()
    with pytest.raises(UnavailableError):
        throttled.add(1)
    throttled.add(2)
    assert time.monotonic() - began < WAIT


def test_only_the_failed_part_of_a_request_is_retried(queue: Queue, proxy: Proxy) -> None:
    receipts = [{"duplicate": False}, {"duplicate": False, "error": "no leader"}]
    problem = {"type": "urn:chronosdb:problem:unavailable", "detail": "", "receipts": receipts}
    responses = [(503, json.dumps(problem).encode())]
    proxy.intercept = lambda _, forward: responses.pop() if responses else forward()
    Client(proxy.url).queue(queue.name).add_many([NewJob(0), NewJob(1)])
    assert [job.data for job in drained(queue)] == [1]


def test_a_retry_waits_as_asked_and_tries_the_next_url(queue: Queue, proxy: Proxy) -> None:
    proxy.intercept = lambda *_: (429, b"")
    with reserved_port() as down:
        urls = [f"http://127.0.0.1:{down.getsockname()[1]}", proxy.url, proxy.target]
        began = time.monotonic()
        Client(urls).queue(queue.name).add(1)
    assert time.monotonic() - began >= 1
    assert len(proxy.requests) == len(drained(queue)) == 1


def test_an_outage_of_one_url_does_not_delay_the_next(queue: Queue, proxy: Proxy) -> None:
    proxy.intercept, proxy.is_away, proxy.retry_after = lambda *_: (503, b""), True, 120
    first, second, third = (Client([proxy.url, proxy.target]).queue(queue.name) for _ in range(3))
    first.add(1)
    second.declare()
    assert len(drained(third)) == 1
    assert [route for route, _ in proxy.requests] == ["records", "queues", "receive"]
    with pytest.raises(UnavailableError):  # Its only URL has asked for more than the timeout.
        Client(proxy.url).queue(queue.name).add(1)
    assert len(proxy.requests) == 4


def test_a_repeated_cancellation_spares_the_new_job(queue: Queue) -> None:
    queue.add("monthly", id="a", delay="1h")
    for _ in range(2):
        queue.cancel("a", idempotency_key="event-1-cancel")
        queue.add("yearly", id="a", idempotency_key="event-1-add")
    assert [job.data for job in drained(queue)] == ["yearly"]


def test_a_new_job_keeps_its_values(queue: Queue) -> None:
    def mails() -> Iterator[NewJob]:
        mail: dict[str, str] = {}
        for mail["to"] in "ann", "bob":
            yield NewJob(mail, headers=mail)

    queue.add_many(mails())
    queue.add_many(list(mails()) * 2)
    got = [(job.data["to"], job.headers["to"]) for job in drained(queue)]
    assert got == [("ann", "ann"), ("bob", "bob")] * 3
    assert queue.add_many([]) == []


def test_threads_share_requests(queue: Queue, proxy: Proxy) -> None:
    def hold_first(_: str, forward: Forward) -> Response:
        until(lambda: len(proxy.requests) > 1 or len(sender._entries) == 8)
        return forward()

    proxy.intercept = hold_first
    client = Client(proxy.url)
    sender = client._state().sender(queue.name, RECORDS)
    with ThreadPoolExecutor(8) as callers:
        list(callers.map(client.queue(queue.name).add, range(8)))
    assert len(proxy.requests) <= 2
    assert sorted(job.data for job in drained(queue)) == list(range(8))


def test_an_interrupted_caller_leaves_its_request_to_another(queue: Queue, proxy: Proxy) -> None:
    def interrupt_first(_: str, forward: Forward) -> Response | None:
        if len(proxy.requests) > 1:
            return forward()
        other.start()
        until(lambda: len(client._state().sender(queue.name, RECORDS)._entries) == 2)
        signal.pthread_kill(main, signal.SIGINT)
        other.join(WAIT)
        return None

    proxy.intercept, client, main = interrupt_first, Client(proxy.url), threading.get_ident()
    other = threading.Thread(target=client.queue(queue.name).add, args=["other"])
    # A process that a shell has started in the background ignores SIGINT.
    inherited = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            client.queue(queue.name).add("interrupted")
    finally:
        signal.signal(signal.SIGINT, inherited)
    other.join(WAIT)
    assert [job.data for job in drained(queue)] == ["other"]


def test_a_log_handler_may_add_a_job(queue: Queue, proxy: Proxy) -> None:
    def alert(_: logging.LogRecord) -> bool:
        return bool(flaky.add("alert"))

    responses: list[Response] = [(503, b"")]
    proxy.intercept = lambda _, forward: responses.pop() if responses else forward()
    flaky, log = Client(proxy.url).queue(queue.name), logging.getLogger("chronosdb")
    log.addFilter(alert)
    try:
        flaky.add("mail")
    finally:
        log.removeFilter(alert)
    assert [job.data for job in drained(queue)] == ["alert", "mail"]


def test_a_batch_says_which_jobs_are_stored(queue: Queue) -> None:
    with pytest.raises(BatchError, match=r"1 of 1200 jobs .* index 1100") as raised:
        queue.add_many(NewJob(n, delay="soon" if n == 1100 else "1h") for n in range(1200))
    stored = [isinstance(result, Added) for result in raised.value.results]
    assert stored == [n != 1100 for n in range(1200)]


def test_a_job_that_is_not_json_fails_alone_in_a_batch(queue: Queue) -> None:
    with pytest.raises(BatchError, match=r"1 of 3 jobs .* index 1: .*not JSON"):
        queue.add_many(map(NewJob, [0, {1}, 2]))
    assert [job.data for job in drained(queue)] == [0, 2]


def test_a_batch_gives_up_as_a_whole(proxy: Proxy) -> None:
    proxy.intercept, proxy.retry_after = lambda *_: (429, b""), round(WAIT)
    with pytest.raises(BatchError) as raised:
        Client(proxy.url, timeout=WAIT).queue("q").add_many(map(NewJob, range(2500)))
    assert [type(result) for result in raised.value.results] == [UnavailableError] * 2500
    assert len(proxy.requests) == 1


def test_a_client_survives_a_fork_and_needs_no_close(queue: Queue, server: Server) -> None:
    program = f"""
import ctypes, os, sys, threading, chronosdb
queue = chronosdb.Client({server.url!r}).queue({queue.name!r})
queue.add("before")
assert threading.active_count() == 1
if ctypes.PyDLL(None).fork() == 0:  # without Python's hooks
    queue.add("child")
    sys.exit()
os.wait()
queue.add("after")
"""
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", program]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=WAIT)
    assert (ended.returncode, ended.stderr) == (0, "")
    assert [job.data for job in drained(queue)] == ["before", "child", "after"]
