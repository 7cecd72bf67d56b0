import asyncio
import contextvars
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any

import pytest
from support import WAIT, Forward, Proxy, Response, drained, failed, status, until

from chronosdb import (
    AsyncClient,
    Client,
    Defer,
    FinalError,
    InvalidError,
    Job,
    NewJob,
    Queue,
    RetryError,
)
from chronosdb.testing import Server


class Blocker:
    """A handler that returns normally as soon as its job must stop, or the test releases it."""

    def __init__(self) -> None:
        self.jobs: list[Job] = []
        self.is_released = False

    def __call__(self, job: Job) -> None:
        self.jobs.append(job)
        until(lambda: job.stop_reason or self.is_released)

    def first(self) -> Job:
        until(lambda: self.jobs)
        return self.jobs[0]


def raising(error: BaseException) -> Callable[[Job], None]:
    def send_mail(_: Job) -> None:
        raise error

    return send_mail


@pytest.mark.parametrize(
    ("error", "state", "failure"),
    [
        (ValueError("full"), "retrying", ["ValueError: full\nTraceback", "in send_mail"]),
        (ValueError("a" + "é" * 5000 + "\ud800z"), "retrying", ["ValueError: aé", "\\ud800z"]),
        (FinalError("no such user"), "dead", ["no such user"]),
        (RetryError("busy", "2h"), "retrying", ["busy"]),
        (Defer("1h"), "retrying", []),
        (Defer("3651d"), "dead", ["the limit is"]),
        (RetryError("busy", "soon"), "dead", ["soon", "busy"]),
    ],
)
def test_an_exception_decides(
    queue: Queue, error: Exception, state: str, failure: list[str]
) -> None:
    queue.add(1, id="a")
    if isinstance(error, ValueError):
        assert failed(queue, raising(error)) is error
    else:
        assert queue.drain(raising(error)) == 1
    until(lambda: status(queue, "a").state == state)
    reason = status(queue, "a").failure
    assert all(part in reason for part in failure) if reason else not failure


def test_delays_and_attempts(chronos: Server) -> None:
    queue = chronos.client.queue("mails")
    queue.declare(attempts=2)
    queue.add(1)
    for error in Defer("90d"), RetryError("busy", timedelta(days=90)):
        assert queue.drain(raising(error)) == 1
        chronos.advance("89d23h59m")
        assert drained(queue) == []
        chronos.advance("2m")
    assert len(drained(queue)) == 1


def test_a_delay_in_the_past_brings_the_retry_at_once(queue: Queue) -> None:
    def decline_once(job: Job) -> None:
        if job.attempt == 1:
            raise RetryError("busy", timedelta(seconds=-1))

    queue.add(1, id="a")
    assert queue.drain(decline_once) == 2


def test_a_delay_without_a_unit_brings_no_early_retry(queue: Queue) -> None:
    def decline(_: Job) -> None:
        raise RetryError("declined", "3")

    queue.add(1, id="a")
    assert isinstance(failed(queue, decline), InvalidError)
    until(lambda: status(queue, "a").state == "dead")


def test_a_value_that_is_not_json_fails_only_its_job(queue: Queue) -> None:
    queue.add_many([NewJob(b"\xff{", id="bad"), NewJob(b"1e999", id="big"), NewJob(1, id="good")])
    assert queue.drain(lambda job: job.data) == 3
    until(
        lambda: (
            [status(queue, id).state for id in ("bad", "big", "good")]
            == ["dead", "dead", "completed"]
        )
    )


def test_drain_uses_the_callers_thread(queue: Queue) -> None:
    queue.declare(ordered=True)
    queue.add_many(NewJob(n, key="k") for n in range(3))
    threads: list[int] = []
    queue.drain(lambda _: threads.append(threading.get_ident()))
    assert threads == [threading.get_ident()] * 3
    queue.add(1)
    with pytest.raises(KeyboardInterrupt):
        queue.drain(raising(KeyboardInterrupt()))


def test_a_poll_asks_for_free_slots_and_carries_completions(queue: Queue, proxy: Proxy) -> None:
    queue.add_many(map(NewJob, range(12)))
    seen: list[int] = []

    async def handle(job: Job) -> None:
        seen.append(job.data)

    with Client(proxy.url).queue(queue.name).start(handle, concurrency=4):
        until(lambda: len(proxy.requests) >= 4)
    polls = [(route, body["max"], len(body.get("complete", ()))) for route, body in proxy.requests]
    assert polls[:4] == [("receive", 4, 0), *[("receive", 4, 4)] * 3]
    assert sorted(seen) == list(range(12))


def test_a_completion_does_not_wait_for_an_idle_poll(queue: Queue) -> None:
    queue.add(1, id="a")
    handler = Blocker()
    with queue.start(handler, concurrency=2):
        handler.first()
        handler.is_released = True
        began = time.monotonic()
        until(lambda: status(queue, "a").state == "completed")
        assert time.monotonic() - began < 10


@pytest.mark.usefixtures("frequent_renewals")
def test_locks_are_renewed_until_a_cancellation(queue: Queue, proxy: Proxy) -> None:
    queue.declare(lock="8s")
    queue.add(1, id="a")
    handler = Blocker()
    with Client(proxy.url).queue(queue.name).start(handler):
        handler.first()
        first_end = time.monotonic() + 8
        until(lambda: len(proxy.bodies("extend")) > 3 and time.monotonic() > first_end)
        assert handler.first().stop_reason is None
        queue.cancel("a")
        until(lambda: handler.first().stop_reason == "cancelled")
    until(lambda: status(queue, "a").state in ("cancelled", "dropped"))
    assert drained(queue) == []


def test_a_cancellation_does_not_wait_for_a_long_lock(queue: Queue) -> None:
    queue.declare(lock="5m")
    queue.add(1, id="a")
    handler = Blocker()
    with queue.start(handler):
        handler.first()
        queue.cancel("a")
        until(lambda: handler.first().stop_reason == "cancelled")


@pytest.mark.parametrize(
    "response", [None, (200, b'{"results":[{"result":"lost"}]}')], ids=["broken", "refused"]
)
def test_a_lost_lock_stops_the_job(queue: Queue, proxy: Proxy, response: Response | None) -> None:
    def refuse_renewals(route: str, forward: Forward) -> Response | None:
        if not handler.jobs:  # A slow poll needs a renewal, or another attempt.
            return forward()
        return response if route == "extend" else None

    queue.declare(lock="2s", backoff="0", attempts=20)
    queue.add(1)
    proxy.intercept = refuse_renewals
    handler = Blocker()
    with Client(proxy.url).queue(queue.name).start(handler):
        until(lambda: handler.first().stop_reason == "lost")
    assert not any("complete" in (route, *body) for route, body in proxy.requests)


def test_a_late_response_starts_no_job_that_was_lost(queue: Queue, proxy: Proxy) -> None:
    def delay_first_poll(_: str, forward: Forward) -> Response | None:
        if len(proxy.bodies("receive")) > 1:
            return None
        response = forward()
        queue.declare(lock="1m")
        until(lambda: len(proxy.requests) > 1 or drained(queue))  # Another worker finishes the job.
        return response

    queue.declare(lock="1s", backoff="0")
    queue.add(1)
    proxy.intercept = delay_first_poll
    jobs: list[Job] = []
    with Client(proxy.url).queue(queue.name).start(jobs.append):
        until(lambda: len(proxy.bodies("receive")) > 1)
    assert jobs == []


def test_an_outage_costs_no_job(
    queue: Queue, proxy: Proxy, caplog: pytest.LogCaptureFixture
) -> None:
    queue.add_many([NewJob(1, id="a"), NewJob(2, id="b")])
    handler = Blocker()
    with Client(proxy.url, timeout=0.01).queue(queue.name).start(handler) as worker:
        handler.first()
        proxy.intercept = lambda *_: None if len(proxy.requests) % 2 else (404, b"no backend")
        handler.is_released = True
        until(lambda: len(proxy.bodies("complete")) > 3)
        proxy.intercept = lambda _, forward: forward()
        until(lambda: [status(queue, id).state for id in "ab"] == ["completed"] * 2)
        proxy.intercept = lambda *_: None
        worker.stop()
    assert [job.attempt for job in handler.jobs] == [1, 1]
    assert len(caplog.messages) == 1


@pytest.mark.usefixtures("frequent_renewals")
def test_a_stop_finishes_some_jobs_and_returns_the_others(
    queue: Queue, proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    def handle(job: Job) -> None:
        started.append(job)
        if job.data == "short":
            stopping.wait(WAIT)
        elif job.data == "polite":
            job.sleep(WAIT)
        else:
            ended.wait(WAIT)

    monkeypatch.setattr("chronosdb._worker._UNWIND", 3)
    queue.declare(attempts=1)
    queue.add_many(map(NewJob, ["short", "polite", "deaf"]))
    started: list[Job] = []
    stopping, ended = threading.Event(), threading.Event()
    with Client(proxy.url).queue(queue.name).start(handle, concurrency=3, grace=3) as worker:
        until(lambda: len(started) == 3)
        worker.stop()
        stopping.set()
    assert [job.data for job in drained(queue)] == ["polite"]
    renewals = len(proxy.bodies("extend"))
    until(lambda: len(proxy.bodies("extend")) > renewals)
    assert drained(queue) == [], "a handler that still runs keeps its job"
    ended.set()
    until(lambda: [job.data for job in drained(queue)] == ["deaf"])


def test_a_job_that_ends_with_its_process_loses_no_attempt(queue: Queue, server: Server) -> None:
    program = f"""
import os, signal, threading, chronosdb
def handle(job):
    os.kill(os.getpid(), signal.SIGTERM)
    threading.Event().wait()
chronosdb._group._AT_EXIT = {WAIT}
chronosdb.Client({server.url!r}).queue({queue.name!r}).work(handle, grace=0)
"""
    queue.declare(attempts=1)
    queue.add(1)
    subprocess.run([sys.executable, "-c", program], check=True, timeout=WAIT)
    assert drained(queue) == []
    server.advance("1m")
    assert [job.attempt for job in drained(queue)] == [1]


def test_a_worker_starts_no_job_beside_its_lost_attempt(queue: Queue, proxy: Proxy) -> None:
    def handle(job: Job) -> None:
        started.append(job)
        ended.wait(WAIT)

    queue.declare(lock="2s", backoff="0", attempts=20)
    queue.add(1)
    started: list[Job] = []
    ended = threading.Event()
    proxy.intercept = lambda route, forward: None if route == "extend" and started else forward()
    with Client(proxy.url).queue(queue.name).start(handle, concurrency=2):
        until(lambda: proxy.bodies("defer"))
        ended.set()
    assert [job.stop_reason for job in started] == ["lost"]


def test_a_worker_ends_with_its_event_loop(queue: Queue, server: Server) -> None:
    async def handle(job: Job) -> None:
        began.set()
        await asyncio.Event().wait()

    async def forget_to_close() -> None:
        AsyncClient(server.url).queue(queue.name).start(handle, concurrency=2)
        await began.wait()

    queue.declare(attempts=1)
    queue.add(1)
    began = asyncio.Event()
    asyncio.run(forget_to_close())
    until(lambda: drained(queue))


@pytest.mark.usefixtures("patient_shutdown")
def test_a_stop_returns_the_jobs_of_a_response_under_way(queue: Queue, proxy: Proxy) -> None:
    def stop_before_response(route: str, forward: Forward) -> Response:
        response = forward()
        if route == "receive":
            worker.stop()
            until(lambda: worker._supervisor.shift.is_stopping)
        return response

    queue.declare(attempts=1)
    proxy.intercept = stop_before_response
    jobs: list[Job] = []
    worker = Client(proxy.url).queue(queue.name).start(jobs.append)
    queue.add(1)
    worker.wait()
    assert (jobs, len(drained(queue))) == ([], 1)


@pytest.mark.parametrize("call", ["{}Client{}", "asyncio.run({}AsyncClient{})"])
def test_a_signal_that_another_thread_gets_stops_the_worker(
    queue: Queue, server: Server, call: str
) -> None:
    work = call.format("chronosdb.", f"({server.url!r}).queue({queue.name!r}).work(handle)")
    program = f"""
import asyncio, signal, chronosdb
def handle(job):
    signal.raise_signal(signal.SIGTERM)
{work}
"""
    queue.add(1)
    subprocess.run([sys.executable, "-c", program], check=True, timeout=WAIT)


@pytest.mark.usefixtures("patient_shutdown")
def test_signals_stop_every_async_worker(queue: Queue, server: Server) -> None:
    async def handle(job: Job) -> None:
        started.append(job)
        if len(started) == 2:
            os.kill(os.getpid(), signal.SIGTERM)
            signal.raise_signal(signal.SIGINT)  # The second one ends the grace period.
        await asyncio.Event().wait()

    async def work() -> None:
        shared = AsyncClient(server.url).queue(queue.name)
        async with asyncio.timeout(WAIT):
            await asyncio.gather(*(shared.work(handle, grace=2 * WAIT) for _ in range(2)))

    started: list[Job] = []
    queue.add_many([NewJob(1), NewJob(2)])
    asyncio.run(work())
    assert [job.stop_reason for job in started] == ["shutdown"] * 2
    assert len(drained(queue)) == 2
    assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL


def test_a_handler_may_fork(queue: Queue, server: Server) -> None:
    program = f"""
import multiprocessing, os, signal, chronosdb
def handle(job):
    context = multiprocessing.get_context("fork")
    ready = context.Event()
    child = context.Process(target=lambda: (queue.add("child", delay="1h"), ready.set(), signal.pause()))
    child.start()
    ready.wait()
    child.terminate()
    child.join()
    print(child.exitcode)
    os.kill(os.getpid(), signal.SIGTERM)
queue = chronosdb.Client({server.url!r}).queue({queue.name!r})
queue.work(handle)
"""  # noqa: E501
    queue.add(1, id="a")
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=WAIT)
    assert (ended.returncode, ended.stdout) == (0, b"-15\n")
    assert status(queue, "a").state == "completed"


@pytest.mark.usefixtures("frequent_renewals")
def test_renewals_need_no_event_loop_executor_or_name_server(
    queue: Queue, proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    def look_up(host: str, *args: Any, **options: Any) -> Any:
        if host == "localhost" and started:
            ended.wait(WAIT)
        return real("127.0.0.1", *args, **options)

    async def block_all(job: Job) -> None:
        started.append(job)
        asyncio.get_running_loop().run_in_executor(None, ended.wait, WAIT)
        until(lambda: len(proxy.bodies("extend")) > 2)
        ended.set()

    async def work() -> int:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        url = proxy.url.replace("127.0.0.1", "localhost")
        return await AsyncClient(url, token=lambda: "a").queue(queue.name).drain(block_all)

    started: list[Job] = []
    ended, real = threading.Event(), socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    queue.add(1, id="a")
    assert asyncio.run(work()) == 1
    assert (started[0].stop_reason, status(queue, "a").state) == (None, "completed")


def test_a_job_is_completed_only_if_its_handler_has_run(queue: Queue) -> None:
    def generator(_: Job) -> Iterator[None]:
        yield

    async def send(_: Job) -> None:
        raise ValueError("it has run")

    async def forgets_await(job: Job) -> object:
        return send(job)

    async def returns_generator(job: Job) -> object:
        return generator(job)

    with pytest.raises(InvalidError, match="has a yield"):
        queue.start(generator)
    for handler, part in [
        (forgets_await, "it has run"),
        (lambda job: forgets_await(job), "it has run"),
        (returns_generator, "remove the yield"),
        (lambda job: generator(job), "remove the yield"),
    ]:
        queue.add(1, id="a")
        assert part in str(failed(queue, handler))
        assert status(queue, "a").state == "retrying"


@pytest.mark.parametrize("is_async", [False, True])
def test_no_job_sees_the_context_of_another(queue: Queue, is_async: bool) -> None:
    def handle(job: Job) -> None:
        seen.append(customer.get())
        customer.set(job.data)

    async def handle_async(job: Job) -> None:
        handle(job)

    seen: list[str] = []
    customer = contextvars.ContextVar("customer", default="nobody")
    queue.add_many(map(NewJob, "ab"))
    with queue.start(handle_async if is_async else handle):
        until(lambda: len(seen) == 2)
    queue.add_many(map(NewJob, "ab"))
    customer.set("the test")
    queue.drain(handle_async if is_async else handle)
    assert [*seen, customer.get()] == ["nobody"] * 2 + ["the test"] * 3


def test_a_lambda_may_return_a_coroutine(queue: Queue) -> None:
    async def send(to: str) -> None:
        raise FinalError(to)

    queue.add("ann", id="a")
    queue.drain(lambda job: send(job.data))
    until(lambda: status(queue, "a").state == "dead")
