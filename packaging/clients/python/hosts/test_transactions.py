"""A row follows its transaction with each driver and ORM. node/test/hosts has the same scenario."""

import asyncio
import inspect
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

import asyncpg
import psycopg
import psycopg2
import pytest
import sqlalchemy
from database import VALUES, forwarded, url_of
from django import db
from sqlalchemy import orm
from sqlalchemy.ext import asyncio as sqlalchemy_async

from chronosdb import AsyncClient, InvalidError, NewJob
from chronosdb.testing import Server

pytest_plugins = ["database"]

OUTSIDE, UNKNOWN = "outside a transaction", "Django, psycopg or asyncpg, or a Session"


class Calls(ExitStack):
    """Lets a blocking test use async objects too."""

    def __init__(self) -> None:
        super().__init__()
        self._runner = self.enter_context(asyncio.Runner())

    def wait(self, result: Any) -> Any:
        return self._runner.run(result) if inspect.isawaitable(result) else result

    @contextmanager
    def inside(self, manager: Any) -> Iterator[Any]:
        if not hasattr(manager, "__aenter__"):
            with manager as value:
                yield value
            return
        value = self.wait(manager.__aenter__())
        try:
            yield value
        except BaseException as error:
            self.wait(manager.__aexit__(type(error), error, error.__traceback__))
            raise
        self.wait(manager.__aexit__(None, None, None))

    def closing(self, thing: Any, method: str = "close") -> Any:
        opened = self.wait(thing)
        self.callback(lambda: self.wait(getattr(opened, method)()))
        return opened


@dataclass
class Driver:
    tx: Any
    begin: Callable[[], Any]  # Both return a context manager, which may be async.
    savepoint: Callable[[], Any]
    refused: list[tuple[Any, str]]  # between transactions
    is_async: bool = False


def django(calls: Calls, _: str) -> Driver:
    calls.callback(db.connection.close)
    refused = [(db.connection, OUTSIDE), (db.connections["other"], "to sqlite; .*" + UNKNOWN)]
    return Driver(db.connection, db.transaction.atomic, db.transaction.atomic, refused)


def psycopg3(calls: Calls, url: str, *, is_async: bool = False) -> Driver:
    connect = psycopg.AsyncConnection.connect if is_async else psycopg.connect
    tx = calls.closing(connect(url, autocommit=True))
    return Driver(tx, tx.transaction, tx.transaction, [(tx, OUTSIDE)], is_async)


def older_psycopg(calls: Calls, url: str) -> Driver:
    @contextmanager
    def savepoint() -> Iterator[None]:
        cursor.execute("SAVEPOINT a")
        try:
            yield
        except LookupError:
            cursor.execute("ROLLBACK TO a")
            raise

    tx = calls.closing(psycopg2.connect(url))
    tx.autocommit, cursor = True, calls.closing(tx.cursor())
    return Driver(tx, lambda: tx, savepoint, [(tx, OUTSIDE), (cursor, UNKNOWN)])


def asyncpg_pool(calls: Calls, url: str) -> Driver:
    async def create() -> Any:
        return await asyncpg.create_pool(url, min_size=1)

    pool = calls.closing(create())
    tx = calls.enter_context(calls.inside(pool.acquire()))
    return Driver(tx, tx.transaction, tx.transaction, [(tx, OUTSIDE), (pool, UNKNOWN)], True)


def alchemy(kind: str, dialect: str, calls: Calls, url: str) -> Driver:
    is_async = kind.startswith("async")
    create = sqlalchemy_async.create_async_engine if is_async else sqlalchemy.create_engine
    engine = calls.closing(create(url.replace(":", f"+{dialect}:", 1)), "dispose")
    makers: dict[str, Callable[[Any], Any]] = {
        "connection": lambda bind: bind.connect(),
        "session": orm.Session,
        "scoped": lambda bind: orm.scoped_session(orm.sessionmaker(bind)),
        "async connection": lambda bind: bind.connect(),
        "async session": sqlalchemy_async.AsyncSession,
        "async scoped": lambda bind: sqlalchemy_async.async_scoped_session(
            sqlalchemy_async.async_sessionmaker(bind), int
        ),
    }
    tx = calls.closing(makers[kind](engine))
    loose = calls.closing(makers[kind](engine.execution_options(isolation_level="AUTOCOMMIT")))
    refused = [(loose, OUTSIDE), (engine, UNKNOWN)]
    if not is_async:
        refused += [(calls.closing(engine.connect()).connection, "give the Session")]
    return Driver(tx, tx.begin, tx.begin_nested, refused, is_async)


DRIVERS: dict[str, Callable[[Calls, str], Driver]] = {
    "Django": django,
    "psycopg": psycopg3,
    "async psycopg": partial(psycopg3, is_async=True),
    "psycopg2": older_psycopg,
    "asyncpg": asyncpg_pool,
    **{
        f"SQLAlchemy's {kind} on {dialect}": partial(alchemy, kind, dialect)
        for kind, dialect in [
            ("connection", "psycopg"),
            ("session", "psycopg"),
            ("scoped", "psycopg2"),
            ("async connection", "asyncpg"),
            ("async session", "asyncpg"),
            ("async session", "psycopg"),
            ("async scoped", "asyncpg"),
        ]
    },
}


@pytest.mark.parametrize("name", DRIVERS)
def test_a_row_follows_its_transaction(chronos: Server, directory: str, name: str) -> None:
    @contextmanager
    def undoing(manager: AbstractContextManager[object]) -> Iterator[None]:
        with suppress(LookupError), calls.inside(manager):
            yield
            raise LookupError

    chronos.client.queue("mails").declare(partitions=1)
    with Calls() as calls:
        driver = DRIVERS[name](calls, url_of(directory, user="shop"))
        client = AsyncClient(chronos.url) if driver.is_async else chronos.client
        mails, tx = client.queue("mails"), driver.tx
        with undoing(driver.begin()):
            calls.wait(mails.add("rolled back", tx=tx))
        with calls.inside(driver.begin()):
            with undoing(driver.savepoint()):  # SQLAlchemy has sent nothing yet.
                calls.wait(mails.add("undone", tx=tx))
            with calls.inside(driver.savepoint()):
                calls.wait(mails.add("kept", tx=tx))
            calls.wait(mails.add("paid", id="a", tx=tx))
            calls.wait(mails.add_many(map(NewJob, VALUES), tx=tx))
            calls.wait(mails.cancel("a", tx=tx))
            assert forwarded(chronos, directory) == []
        for wrong, advice in driver.refused:
            with pytest.raises(InvalidError, match=advice):
                calls.wait(mails.add("refused", tx=wrong))
        if driver.is_async:
            with pytest.raises(InvalidError, match="with AsyncClient"):
                chronos.client.queue("mails").add("refused", tx=tx)
    assert forwarded(chronos, directory) == ["kept", *VALUES]


@pytest.mark.parametrize("kind", ["psycopg", "psycopg2", "connection", "session"])
def test_a_call_may_begin_the_transaction(chronos: Server, directory: str, kind: str) -> None:
    mails, url = chronos.client.queue("mails"), url_of(directory, user="shop")
    mails.declare()
    engine = sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool)
    makers: dict[str, Callable[[], Any]] = {
        "psycopg": partial(psycopg.connect, url),
        "psycopg2": partial(psycopg2.connect, url),
        "connection": engine.connect,
        "session": partial(orm.Session, engine),
    }
    with closing(makers[kind]()) as tx:
        for end in tx.rollback, tx.commit:
            mails.add(end.__name__, tx=tx)
            end()
    assert forwarded(chronos, directory) == ["commit"]


def test_concurrent_calls_keep_their_order(chronos: Server, directory: str) -> None:
    async def add() -> None:
        mails = AsyncClient(chronos.url).queue("mails")
        async with await psycopg.AsyncConnection.connect(url_of(directory)) as tx:
            await asyncio.gather(*(mails.add(number, tx=tx) for number in range(3)))

    chronos.client.queue("mails").declare(partitions=1)
    asyncio.run(add())
    assert forwarded(chronos, directory) == [0, 1, 2]


@pytest.mark.parametrize("undone", ["transaction", "savepoint"])
def test_calls_under_way_at_a_rollback_add_nothing(
    chronos: Server, directory: str, undone: str
) -> None:
    async def fail() -> None:
        raise LookupError

    async def add() -> None:
        mails = AsyncClient(chronos.url).queue("mails")
        async with await psycopg.AsyncConnection.connect(url_of(directory)) as tx:
            if undone == "savepoint":
                await tx.execute("SELECT 1")
            with suppress(LookupError):
                async with tx.transaction():
                    calls = [asyncio.create_task(mails.add(n, tx=tx)) for n in range(3)]
                    await asyncio.gather(*calls, fail())
            await asyncio.gather(*calls, return_exceptions=True)
            await mails.add("kept", tx=tx)

    chronos.client.queue("mails").declare(partitions=1)
    asyncio.run(add())
    assert forwarded(chronos, directory) == ["kept"]


def test_a_pipeline(chronos: Server, directory: str) -> None:
    chronos.client.queue("mails").declare()
    with psycopg.connect(url_of(directory)) as tx, tx.pipeline():
        chronos.client.queue("mails").add(1, tx=tx)
    assert forwarded(chronos, directory) == [1]
