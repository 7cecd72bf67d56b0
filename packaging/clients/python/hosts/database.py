"""Debian's PostgreSQL, with the outbox's table and a user `shop` that may only insert into it.

PYTEST_DONT_REWRITE, because the tests import this plugin before they name it.
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import django
import psycopg
import pytest
from django.conf import settings

from chronosdb import Job
from chronosdb.testing import Server

VALUES = ["100%s :a $1 'é' \"\\ \0\n", {"n": 2**70}, b"\xff"]


def url_of(directory: str, database: str = "postgres", user: str = "postgres") -> str:
    return f"postgresql://{user}@/{database}?host={directory}&port=5432"


def forwarded(chronos: Server, directory: str) -> list[object]:
    chronos.forward_outbox(url_of(directory))
    jobs: list[Job] = []
    chronos.client.queue("mails").drain(jobs.append)
    return [job.raw if job.raw == b"\xff" else job.data for job in jobs]


@pytest.fixture(scope="session")
def directory() -> Iterator[str]:
    """Has the only socket of the server, to which Django connects as well."""
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
    user = "postgres" if os.getuid() == 0 else None  # It refuses to run as root.
    with tempfile.TemporaryDirectory() as place:

        def run(line: str, *more: str) -> None:
            program, *arguments = line.split()
            subprocess.run(
                [programs / program, *arguments, *more], cwd=place, user=user, check=True
            )

        if user:
            shutil.chown(place, user)
        run("initdb -D data -U postgres -A trust -E UTF8 --no-sync")
        run("pg_ctl -D data -l log start -o", f"-c listen_addresses= -k {place} -p 5432 -F")
        try:
            with psycopg.connect(url_of(place)) as admin:
                admin.execute(subprocess.check_output(["chronos", "outbox", "--schema"]))
                admin.execute("CREATE USER shop; GRANT INSERT ON chronos_outbox TO shop")
                admin.execute("GRANT CREATE ON SCHEMA public TO shop")
            database = {"NAME": "postgres", "USER": "shop", "HOST": place, "PORT": 5432}
            default = {"ENGINE": "django.db.backends.postgresql", **database}
            other = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
            settings.configure(DATABASES={"default": default, "other": other})
            django.setup()
            yield place
        finally:
            run("pg_ctl -D data stop -m immediate")
