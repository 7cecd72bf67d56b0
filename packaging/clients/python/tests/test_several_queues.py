import asyncio
import contextlib
import contextvars
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

import pytest
from support import WAIT, drained, status, until

from chronosdb import AsyncClient, Client, InvalidError, Job, NewJob, Queue
from chronosdb.testing import Server


def sibling(server: Server, queue: Queue, group: str | None = None) -> Queue:
    other = server.client.queue(f"{queue.name}-other", group=group)
    other.declare(partitions=1)
    return other


@pytest.mark.usefixtures("patient_shutdown")
def test_each_group_has_its_own_slots(server: Server, queue: Queue) -> None:
    def export(job: Job) -> None:
        exports.append(job)
        job.sleep(WAIT)

    exports: list[Job] = []
    mails: list[Job] = []
    other = sibling(server, queue)
    queue.add_many(map(NewJob, range(3)))
    handles = queue.handle(export, concurrency=2), other.handle(mails.append)
    with server.client.start(*handles, grace=0):
        until(lambda: len(exports) == 2)
        other.add_many(map(NewJob, range(3)))
        until(lambda: len(mails) == 3)
    assert [job.stop_reason for job in exports] == ["shutdown"] * 2
    assert (len(drained(queue)), drained(other)) == (3, [])


def test_the_topic_selects_the_handler(
    server: Server, queue: Queue, caplog: pytest.LogCaptureFixture
) -> None:
    first: list[Job] = []
    second: list[Job] = []
    other = sibling(server, queue, queue.group)
    queue.add("charge")
    other.add("mail")
    assert server.client.drain(queue.handle(first.append), other.handle(second.append)) == 2
    other.add("stranger", id="a")
    with pytest.raises(InvalidError, match=f"has a job of {other.name}, but no handler"):
        server.client.drain(queue.handle(first.append))
    with server.client.start(queue.handle(first.append)):
        until(lambda: "put off for another worker" in caplog.text)
    server.advance("5s")
    assert [(job.data, job.attempt) for job in drained(other)] == [("stranger", 1)]
    assert [[job.data for job in jobs] for jobs in (first, second)] == [["charge"], ["mail"]]


def test_drain_runs_the_jobs_that_handlers_add(server: Server, queue: Queue) -> None:
    def passing(to: Queue) -> Callable[[Job], object]:
        return lambda job: job.data and to.add(job.data - 1)

    other = sibling(server, queue)
    other.add(4)
    assert server.client.drain(queue.handle(passing(other)), other.handle(passing(queue))) == 5


def test_wrong_arguments(server: Server, queue: Queue) -> None:
    def undecorated(_: Job) -> Iterator[None]:
        yield

    start: Any = server.client.start
    handle = queue.handle(print)
    cases: list[tuple[Callable[[], object], str]] = [
        (start, "one argument for each queue"),
        (lambda: start([handle]), "one argument for each queue"),
        (lambda: start(handle, queue.handle(repr)), "has two handlers"),
        (lambda: Client(server.url).start(handle), "another client's"),
        (lambda: start(handle, around=undecorated), "@contextmanager"),
        (lambda: queue.handle(print, concurrency=0), "concurrency is 0"),
    ]
    for call, advice in cases:
        with pytest.raises(InvalidError, match=advice):
            call()


@pytest.mark.parametrize("kind", ["def", "async def", "lambda"])
def test_the_hook_surrounds_the_handler(queue: Queue, kind: str) -> None:
    @contextlib.contextmanager
    def observe(job: Job) -> Iterator[None]:
        token = span.set((job.id, threading.get_ident()))
        try:
            yield
        except ValueError as error:
            seen.append(error)  # and swallows it
        span.reset(token)
        if job.id == "commit":
            raise OSError("the commit has failed")

    def handle(job: Job) -> None:
        id, thread = span.get()
        assert id == job.id
        assert thread == threading.get_ident() or kind == "lambda"
        if job.id == "fails":
            raise ValueError("declined")

    async def handle_async(job: Job) -> None:
        handle(job)

    seen: list[Exception] = []
    span = contextvars.ContextVar[tuple[str | None, int]]("span")
    handlers: Any = {"def": handle, "async def": handle_async, "lambda": lambda j: handle_async(j)}
    ids = ["works", "fails", "commit"]
    queue.add_many(NewJob(1, id=id) for id in ids)
    with queue.start(handlers[kind], around=observe):
        until(lambda: [status(queue, id).state for id in ids] == ["completed", *["retrying"] * 2])
    assert [str(error) for error in seen] == ["declined"]
    assert str(status(queue, "commit").failure).startswith("OSError: the commit has failed")


def test_an_async_hook(server: Server, queue: Queue) -> None:
    @contextlib.asynccontextmanager
    async def observe(_: Job) -> AsyncIterator[None]:
        steps.append(asyncio.current_task())
        yield
        steps.append(asyncio.current_task())

    async def handle(_: Job) -> None:
        steps.append(asyncio.current_task())

    steps: list[object] = []
    queue.add(1)
    client = AsyncClient(server.url)
    assert asyncio.run(client.drain(client.queue(queue.name).handle(handle), around=observe)) == 1
    assert steps == [steps[0]] * 3
