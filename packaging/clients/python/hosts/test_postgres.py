"""Adds jobs in the transactions of each driver, and forwards them with `chronos outbox`."""

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import asyncpg
import django
import psycopg
import psycopg2
import pytest
import sqlalchemy.orm
from django.conf import settings
from django.db import connection, models
from reminders_in_django import issue, work

from chronosdb import AsyncClient, ChronosError, InvalidError, Job, NewJob
from chronosdb.testing import Server

VALUES = ["100%s 'é' \"\\ \0", {"n": 2**70}, b"\xff"]


@pytest.fixture(scope="module")
def directory() -> Iterator[str]:
    """Runs Debian's PostgreSQL, which listens only on a socket in the directory."""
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
        run("pg_ctl -D data -l log start -o", f"-c listen_addresses= -k {place} -p 5432")
        try:
            with psycopg.connect(url_of(place)) as admin:
                admin.execute(subprocess.check_output(["chronos", "outbox", "--schema"]))
            yield place
        finally:
            run("pg_ctl -D data stop -m immediate")


def url_of(directory: str, database: str = "postgres") -> str:
    return f"postgresql://postgres@/{database}?host={directory}&port=5432"


def forwarded(chronos: Server, directory: str) -> list[object]:
    chronos.forward_outbox(url_of(directory))
    jobs: list[Job] = []
    chronos.client.queue("mails").drain(jobs.append)
    return [job.raw if job.raw == b"\xff" else job.data for job in jobs]


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2", "sqlalchemy"])
def test_only_a_commit_takes_effect(chronos: Server, directory: str, driver: str) -> None:
    mails, url = chronos.client.queue("mails"), url_of(directory)
    mails.declare(partitions=1)
    session: Any
    if driver == "sqlalchemy":
        engine = sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool)
        session = sqlalchemy.orm.Session(engine)
        with pytest.raises(InvalidError, match=r"session.connection\(\).connection"):
            mails.add(1, tx=session)
    else:
        session = psycopg.connect(url) if driver == "psycopg" else psycopg2.connect(url)
    with contextlib.closing(session):
        for end in session.rollback, session.commit:
            tx = session.connection().connection if driver == "sqlalchemy" else session
            mails.add("paid", id="a", tx=tx)
            mails.add_many(map(NewJob, VALUES), tx=tx)
            mails.cancel("a", tx=tx)
            assert forwarded(chronos, directory) == []
            end()
    assert forwarded(chronos, directory) == VALUES


def test_an_async_connection(chronos: Server, directory: str) -> None:
    async def add() -> None:
        async with await psycopg.AsyncConnection.connect(url_of(directory)) as tx:
            await AsyncClient(chronos.url).queue("mails").add(1, tx=tx)
            with pytest.raises(InvalidError, match="with AsyncClient"):
                chronos.client.queue("mails").add(2, tx=tx)

    chronos.client.queue("mails").declare()
    asyncio.run(add())
    assert forwarded(chronos, directory) == [1]


def test_asyncpg(chronos: Server, directory: str) -> None:
    async def add() -> None:
        mails = AsyncClient(chronos.url).queue("mails")
        async with asyncpg.create_pool(url_of(directory), min_size=1) as pool, pool.acquire() as tx:
            for wrong, advice in (pool, "type Pool"), (tx, "outside a transaction"):
                with pytest.raises(InvalidError, match=advice):
                    await mails.add(0, tx=wrong)
            with pytest.raises(InvalidError, match="with AsyncClient"):
                chronos.client.queue("mails").add(0, tx=tx)
            with contextlib.suppress(LookupError):
                async with tx.transaction():
                    await mails.add("rolled back", tx=tx)
                    raise LookupError
            async with tx.transaction():
                await mails.add(1, tx=tx)
                await mails.add_many(map(NewJob, VALUES), tx=tx)

    chronos.client.queue("mails").declare(partitions=1)
    asyncio.run(add())
    assert forwarded(chronos, directory) == [1, *VALUES]


def test_autocommit_needs_a_transaction(chronos: Server, directory: str) -> None:
    mails = chronos.client.queue("mails")
    mails.declare(partitions=1)
    with psycopg.connect(url_of(directory), autocommit=True) as tx:
        with pytest.raises(InvalidError, match="outside a transaction"):
            mails.add(0, tx=tx)
        with tx.transaction():
            mails.add(1, tx=tx)
    with contextlib.closing(psycopg2.connect(url_of(directory))) as older:
        older.autocommit = True
        with older:
            mails.add(2, tx=older)
    assert forwarded(chronos, directory) == [1, 2]


def test_the_test_server_creates_the_table(chronos: Server, directory: str) -> None:
    mails, url = chronos.client.queue("mails"), url_of(directory, "shop")
    mails.declare()
    with pytest.raises(ChronosError, match="does not exist") as refusal:
        chronos.forward_outbox(url + "&password=secret")
    assert "secret" not in str(refusal.value)
    with psycopg.connect(url_of(directory), autocommit=True) as admin:
        admin.execute("CREATE DATABASE shop")
    chronos.forward_outbox(url)
    with psycopg.connect(url) as tx:
        mails.add(1, tx=tx)
    chronos.forward_outbox(url)
    assert mails.drain(lambda _: None) == 1


def test_a_missing_table_is_explained(chronos: Server, directory: str) -> None:
    with (
        psycopg.connect(url_of(directory, "template1")) as tx,
        pytest.raises(psycopg.errors.UndefinedTable, match="chronos outbox --schema"),
    ):
        chronos.client.queue("mails").add(1, tx=tx)


def test_the_manuals_django_application(chronos: Server, directory: str) -> None:
    database = {"NAME": "postgres", "USER": "postgres", "HOST": directory, "PORT": 5432}
    settings.configure(
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}}
    )
    django.setup()

    class Invoice(models.Model):  # type: ignore[misc]
        class Meta:
            app_label = "billing"

    def handle(job: Job) -> None:
        with contextlib.closing(connection), counting:
            seen.append((job.topic, Invoice.objects.filter(id=job.data["invoice"]).count()))
            if len(seen) == 2:
                os.kill(os.getpid(), signal.SIGTERM)

    seen: list[tuple[str, int]] = []
    counting = threading.Lock()
    charges, mails = chronos.client.queue("charges"), chronos.client.queue("mails")
    charges.declare()
    mails.declare()
    with contextlib.closing(connection):
        with connection.schema_editor() as editor:
            editor.create_model(Invoice)
        with pytest.raises(InvalidError, match="outside a transaction"):
            mails.add(1, tx=connection)
        issue(Invoice(id=7), mails)
    chronos.forward_outbox(url_of(directory))
    assert mails.drain(handle) == 0
    chronos.advance("14d")
    charges.add({"invoice": 7})
    work(chronos.client, handle, handle)
    assert sorted(seen) == [("charges", 1), ("mails", 1)]
