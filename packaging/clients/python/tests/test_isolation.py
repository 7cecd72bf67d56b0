"""A job that hangs, or that may crash its process, harms no other."""

import asyncio
import json
import threading

import pytest
from support import WAIT, Forward, Proxy, Response, drained, failed, status, until

from chronosdb import Client, Job, NewJob, Queue, StuckError, _group


def polite(job: Job) -> None:
    job.sleep(WAIT)


async def waiting(_: Job) -> None:
    await asyncio.Event().wait()


def returns_at_the_signal(job: Job) -> None:
    until(lambda: job.stop_reason == "timeout")


def test_an_attempt_fails_at_the_time_limit(queue: Queue) -> None:
    handlers = {"polite": polite, "waiting": waiting, "": returns_at_the_signal}
    queue.declare(timeout="1s")
    queue.add_many(NewJob(name, id=f"job-{name}") for name in handlers)
    with queue.start(lambda job: handlers[job.data](job), concurrency=3):
        for name in handlers:
            until(lambda: status(queue, f"job-{name}").state == "retrying")  # noqa: B023
            failure = str(status(queue, f"job-{name}").failure)
            assert failure.startswith("time limit")
            assert name in failure


def test_drain_raises_at_the_time_limit(queue: Queue) -> None:
    queue.declare(timeout="1s")
    queue.add(1)
    assert isinstance(failed(queue, waiting), TimeoutError)
    queue.declare(timeout="forever")


@pytest.mark.parametrize("is_async", [False, True])
def test_a_stuck_handler_ends_its_worker(
    queue: Queue, monkeypatch: pytest.MonkeyPatch, is_async: bool
) -> None:
    def deaf(_: Job) -> None:
        ended.wait(WAIT)

    async def deaf_async(_: Job) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.to_thread(ended.wait, WAIT)

    monkeypatch.setattr(_group, "_STUCK_AFTER", 2)
    ended = threading.Event()
    queue.declare(timeout="1s")
    queue.add(1, id="a")
    with pytest.raises(StuckError, match=r"job a of .* time limit of 1 s"):
        queue.start(deaf_async if is_async else deaf).wait()
    job = status(queue, "a")
    ended.set()
    assert job.state == "retrying"
    assert str(job.failure).startswith("time limit")
    assert "ended.wait" in str(job.failure)


def test_a_process_runs_one_suspect_at_a_time(queue: Queue, proxy: Proxy) -> None:
    def mark(route: str, forward: Forward) -> Response:
        code, text = forward()
        fields = json.loads(text)
        for job in fields["jobs"] if route == "receive" else ():
            job["suspect"] = job["value"] == '"suspect"'
        return code, json.dumps(fields).encode()

    def handle(job: Job) -> None:
        started.append(job.data)
        ended.wait(WAIT)

    started: list[str] = []
    ended, proxy.intercept = threading.Event(), mark
    queue.add_many(map(NewJob, ["suspect", "plain", "suspect", "suspect"]))
    first, second = (Client(proxy.url).queue(queue.name) for _ in range(2))
    with first.start(handle, concurrency=2) as one, second.start(handle, concurrency=2) as other:
        until(lambda: len(proxy.bodies("defer")) == 2 and len(started) == 2)
        one.stop()
        other.stop()
        ended.set()
    assert sorted(started) == ["plain", "suspect"]
    assert [body["in"] for body in proxy.bodies("defer")] == ["5s"] * 2
    later = Client(proxy.url).queue(f"{queue.name}-later")  # The proxy still has the others' polls.
    later.declare(partitions=1)
    later.add_many(map(NewJob, ["suspect"] * 2))
    assert len(drained(later)) == 2
