"""An application of the Python client. ../libraries_test.go describes its arguments."""

import json
import select
import socket
import sys
import threading
from datetime import UTC, datetime, timedelta

from chronosdb import ChronosError, Client, FinalError, Job

role, urls, port, topic, group, count = sys.argv[1:]
queue = Client(urls).queue(topic, group=group)
EPOCH = datetime.fromtimestamp(0, UTC)


def call(line: bytes) -> str:
    options = json.loads(line)
    if ms := options.pop("deadline_ms", None):
        options["deadline"] = EPOCH + timedelta(milliseconds=ms)
    try:
        if "cancel" in options:
            queue.cancel(options["cancel"])
        else:
            queue.add(options.pop("value").encode(), **options)
    except ChronosError as error:
        return repr(error)
    return ""


def make_calls() -> None:
    with socket.create_connection(("127.0.0.1", int(port))) as test:
        for line in test.makefile("rb"):
            test.sendall(f"{json.dumps(call(line))}\n".encode())


def handle(job: Job) -> None:
    position = job.headers.get("chronos-position")
    start = {"value": job.raw.decode(), "position": position, "attempt": job.attempt}
    with socket.create_connection(("127.0.0.1", int(port))) as test:
        test.sendall(json.dumps(start).encode())
        while not select.select([test], [], [], 0.02)[0]:
            if job.stop_reason:
                return
        verdict = test.recv(100)
    if verdict == b"fails":
        raise RuntimeError(verdict)
    if verdict == b"is rejected":
        raise FinalError(verdict)


if role == "call":
    callers = [threading.Thread(target=make_calls) for _ in range(int(count))]
    for caller in callers:
        caller.start()
    for caller in callers:
        caller.join()
else:
    queue.work(handle, concurrency=int(count), grace=0.2)
