"""Commits two transactions, and rolls one back."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any
from urllib.parse import urlsplit

import django
import psycopg
import sqlalchemy
from chronosdb import Client, NewJob
from django import db
from django.conf import settings
from sqlalchemy.orm import Session

driver, url, server, name = sys.argv[1:]
address = urlsplit(url)
database = {"NAME": "shop", "USER": "shop", "HOST": address.hostname, "PORT": address.port}
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}})
django.setup()


@contextmanager
def transaction() -> Iterator[Any]:
    if driver == "psycopg":
        with psycopg.connect(url) as connection:
            yield connection
    elif driver == "django":
        with db.transaction.atomic():
            yield db.connection
    else:
        engine = sqlalchemy.create_engine(url.replace("postgres:", "postgresql+psycopg:"))
        with Session(engine) as session, session.begin():
            yield session


queue = Client(server).queue(name)
with transaction() as tx:
    queue.add("100% é\0'", tx=tx)
    queue.add_many([NewJob(n, id=f"invoice-{n}", delay="14d") for n in (7, 8)], tx=tx)
with suppress(LookupError), transaction() as tx:
    queue.add("rolled back", tx=tx)
    queue.cancel("invoice-8", tx=tx)
    raise LookupError
with transaction() as tx:
    queue.cancel("invoice-7", tx=tx)
