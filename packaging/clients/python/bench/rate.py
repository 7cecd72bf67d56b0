"""Compares one worker with Celery's, on a backlog of empty jobs. Both servers sync every write.

    pip install . 'celery[redis]==5.7.0'
    python bench/rate.py

It needs Linux, and chronos and redis-server on the PATH. A rate omits the first tenth of the jobs.
"""

import contextlib
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from celery import Celery

from chronosdb import Client, Job, NewJob

JOBS, CELERY_JOBS, CONCURRENCY, IDLE_SECONDS = 200_000, 5_000, 50, 10
VALUE = "x" * 100

celery = Celery("rate")
celery.conf.update(task_acks_late=True, task_ignore_result=True)


def count(_: object) -> None:
    os.write(1, b"\0")


async def count_async(job: Job) -> None:
    count(job)


task = celery.task(name="count")(count)


@contextlib.contextmanager
def running(*command: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.terminate()


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def usage(pid: int) -> tuple[float, float]:
    """Returns the CPU seconds and the resident megabytes of a process."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    seconds = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    return seconds, int(fields[21]) * os.sysconf("SC_PAGE_SIZE") / 1e6


def measure(name: str, jobs: int, *arguments: str, idle: bool = False) -> None:
    with running(sys.executable, __file__, *arguments) as worker:
        done, marks = 0, []
        for goal in jobs // 10, jobs:
            while done < goal:
                assert worker.stdout
                output = os.read(worker.stdout.fileno(), 1 << 16)
                assert output, "the worker has ended"
                done += output.count(0)
                time.sleep(0.005)  # Waking up for each job would take the worker's CPU.
            marks.append((done, time.monotonic(), *usage(worker.pid)))
        (first, began, _, early), (last, ended, cpu, late) = marks
        rate = (last - first) / (ended - began)
        print(f"{name}: {rate:.0f} jobs/s, {early:.1f} MB and then {late:.1f} MB", flush=True)
        if idle:
            time.sleep(IDLE_SECONDS)
            print(f"  idle: {(usage(worker.pid)[0] - cpu) / IDLE_SECONDS:.1%} of a core")


def compare(directory: str) -> None:
    address, port = f"127.0.0.1:{free_port()}", str(free_port())
    flags = ["--kafka-addr", "127.0.0.1:0", "--http-addr", address, "--data-dir", f"{directory}/c"]
    syncing = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
    with (
        running("chronos", "serve", *flags),
        running(
            "redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", directory, *syncing
        ),
    ):
        for kind in "threads", "async":
            queue = Client(f"http://{address}").queue(kind)
            queue.declare()
            queue.add_many(NewJob(VALUE) for _ in range(JOBS))
            measure(f"ChronosDB, {kind}", JOBS, kind, f"http://{address}", idle=kind == "threads")
        celery.conf.broker_url = broker = f"redis://127.0.0.1:{port}"
        for pool in "prefork", "solo":  # The default, and the one without any concurrency.
            for _ in range(CELERY_JOBS):
                task.delay(VALUE)
            measure(f"Celery, {pool}", CELERY_JOBS, pool, broker)


if len(sys.argv) == 1:
    with tempfile.TemporaryDirectory() as temporary:
        compare(temporary)
elif sys.argv[2].startswith("redis:"):
    celery.conf.broker_url = sys.argv[2]
    celery.worker_main(["worker", f"--pool={sys.argv[1]}", f"--concurrency={CONCURRENCY}"])
else:
    handler = count if sys.argv[1] == "threads" else count_async
    Client(sys.argv[2]).queue(sys.argv[1]).work(handler, concurrency=CONCURRENCY)
