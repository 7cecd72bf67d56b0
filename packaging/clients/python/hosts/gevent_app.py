"""Queries Django's database in requests and in handlers, all of them greenlets."""

from gevent import monkey

monkey.patch_all()

import os
import signal

import gevent
from django.conf import settings
from django.db import connection

from chronosdb import Client, Job

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}})
jobs = Client(os.environ["URL"].replace("127.0.0.1", "localhost")).queue("jobs")
seen: list[int] = []


def query(number: int) -> int:
    with connection.cursor() as cursor:
        return int(cursor.execute("SELECT %s", [number]).fetchone()[0])


def view(number: int) -> None:
    jobs.add(number, id=str(number))
    query(number)


def handle(job: Job) -> None:
    seen.append(query(job.data))
    if len(seen) == 8:
        os.kill(os.getpid(), signal.SIGTERM)


jobs.declare()
gevent.joinall([gevent.spawn(view, number) for number in range(8)], raise_error=True)
jobs.work(handle, concurrency=4)
print(sorted(seen))
