"""Runs one call of the Python client. ../driver_test.go describes the commands."""

import asyncio
import select
import socket
import sys
from datetime import timedelta
from os import environ
from typing import Any

from chronosdb import (
    AsyncClient,
    AsyncQueue,
    ChronosError,
    Client,
    ClientOptions,
    Defer,
    FinalError,
    Job,
    JobStatus,
    Queue,
)


def introduce(job: Job) -> socket.socket:
    line = f"{job.data['to']} {job.attempt}\n"
    host, _, port = environ["DRIVER_HANDLER"].rpartition(":")
    connection = socket.create_connection((host, int(port)))
    connection.sendall(line.encode())
    return connection


def obey(verdict: bytes) -> None:
    if verdict == b"fail\n":
        raise RuntimeError("the mailbox is full")
    if verdict == b"final\n":
        raise FinalError("the mailbox is full")
    if verdict == b"defer\n":
        raise Defer("100ms")


def handle(job: Job) -> None:
    with introduce(job) as connection:
        while not job.stop_reason:
            if select.select([connection], [], [], 0.02)[0]:
                return obey(connection.recv(100))


async def handle_async(job: Job) -> None:
    with introduce(job) as connection:
        connection.setblocking(False)
        try:
            obey(await asyncio.get_running_loop().sock_recv(connection, 100))
        except asyncio.CancelledError:
            return


def call(queue: Queue | AsyncQueue, words: list[str]) -> Any:
    match words:
        case ["declare", attempts]:
            return queue.declare(attempts=int(attempts))
        case ["add", key]:
            return queue.add({"to": key}, key=key)
        case ["add", key, id, delay]:
            return queue.add({"to": key}, key=key, id=id, delay=timedelta(seconds=float(delay)))
        case ["cron", id, cron]:
            return queue.add({"to": id}, id=id, cron=cron, tz="Europe/Berlin")
        case ["cancel", id]:
            return queue.cancel(id)
        case ["get", id]:
            return queue.get(id)
        case ["drain"]:
            return queue.drain(lambda job: job.data)
        case ["work", concurrency, grace]:
            handler = handle if isinstance(queue, Queue) else handle_async
            return queue.work(handler, concurrency=int(concurrency), grace=float(grace))
    raise ValueError(f"unknown command {words}")


def run(words: list[str]) -> object:
    urls, name = environ["DRIVER_URLS"], environ["DRIVER_QUEUE"]
    options = ClientOptions(
        user=environ.get("DRIVER_USER") or None,
        password=environ.get("DRIVER_PASSWORD") or None,
        ca=environ.get("DRIVER_CA") or None,
        timeout=float(environ["DRIVER_TIMEOUT"]),
    )

    async def run_async() -> object:
        async with AsyncClient(urls, **options) as client:
            return await call(client.queue(name), words)

    if environ.get("DRIVER_ASYNC"):
        return asyncio.run(run_async())
    return call(Client(urls, **options).queue(name), words)


try:
    result = run(sys.argv[1:])
except ChronosError as error:
    sys.exit(f"{type(error).__name__}: {error}")
if sys.argv[1] == "get":
    print(result.state if isinstance(result, JobStatus) else "none")
elif sys.argv[1] == "drain":
    print(result)
