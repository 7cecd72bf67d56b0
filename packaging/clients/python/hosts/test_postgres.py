"""The outbox's table, the types of `tx` and the manual's application, with PostgreSQL."""

import contextlib
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import psycopg
import pytest
import sqlalchemy
from database import url_of
from django.db import connection, models
from reminders_in_django import issue, work

from chronosdb import ChronosError, InvalidError, Job
from chronosdb.testing import Server

pytest_plugins = ["database"]


def test_the_types_of_tx() -> None:
    """The other checks of types lack the drivers."""
    command = [sys.executable, "-m", "mypy", "--cache-dir", f"{sys.prefix}/mypy-cache"]
    options = ["--config-file=", "--strict", "--follow-imports=silent", "typed_transactions.py"]
    subprocess.run([*command, *options], cwd=Path(__file__).parent, check=True)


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
    engine = sqlalchemy.create_engine(url_of(directory, "template1"), poolclass=sqlalchemy.NullPool)
    with (
        engine.connect() as tx,
        pytest.raises(sqlalchemy.exc.ProgrammingError, match="chronos outbox --schema"),
    ):
        chronos.client.queue("mails").add(1, tx=tx)


def test_the_manuals_django_application(chronos: Server, directory: str) -> None:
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
