"""Inserts records into the outbox, through the application's driver or ORM."""

import asyncio
import contextlib
import inspect
import sys
import weakref
from collections.abc import Awaitable, Iterator, Sequence
from typing import Any, Literal, Protocol

from ._errors import InvalidError
from ._records import Record
from ._rows import check_rows

# The statement inserts only if its transaction has an ID, and otherwise gives it one. So it inserts
# at its second run at the latest, unless each run is a transaction of its own.
_INSERT = (
    "INSERT INTO chronos_outbox (queue, record) SELECT {queue}, r "
    "FROM unnest(string_to_array({records}, chr(10))) WITH ORDINALITY AS t(r, n) "
    "WHERE (SELECT CASE WHEN pg_current_xact_id_if_assigned() IS NULL "
    "THEN pg_current_xact_id() IS NULL ELSE true END) ORDER BY n RETURNING 1"
)
_RUNS = 2
_UNDEFINED_TABLE = "42P01"
_KNOWN = (
    "give a PostgreSQL connection of Django, psycopg or asyncpg, or a Session or a Connection of "
    "SQLAlchemy, but no pool, engine or cursor"
)
_NEEDS_ASYNC_CLIENT = "tx is async; use it with AsyncClient"
_NO_TRANSACTION = (
    "tx is in autocommit mode and outside a transaction, so no rollback could undo this call; "
    "begin one, as with connection.transaction() or Django's transaction.atomic(), or leave tx out"
)

# By the identity of a `tx` with calls under way. A later call must not come between one's two runs.
_locks = weakref.WeakValueDictionary[int, asyncio.Lock]()


class _Connection(Protocol):
    """A connection of Django, psycopg or another DB-API driver."""

    def cursor(self) -> Any: ...


class _Asyncpg(Protocol):
    def is_in_transaction(self) -> bool: ...


class _SQLAlchemy[Committed](Protocol):
    """A session or a connection. An engine has neither method."""

    def begin_nested(self) -> Any: ...

    def commit(self) -> Committed: ...


type Transaction = _Connection | _SQLAlchemy[None]
"""What runs a transaction of PostgreSQL. The library never commits it or rolls it back."""

type AsyncTransaction = Transaction | _Asyncpg | _SQLAlchemy[Awaitable[None]]


def insert(tx: Transaction, queue: str, records: Sequence[Record]) -> None:
    """Inserts all records or none."""
    kind, values = _kind_of(tx), _values_of(queue, records)
    if kind == "asyncpg" or inspect.iscoroutinefunction(getattr(tx, "execute", None)):
        raise InvalidError(_NEEDS_ASYNC_CLIENT)
    with _explaining():
        if not any(_run(kind, tx, values) for _ in range(_RUNS)):
            raise InvalidError(_NO_TRANSACTION)


async def insert_async(tx: AsyncTransaction, queue: str, records: Sequence[Record]) -> None:
    """Takes a blocking `tx` too."""
    kind, values = _kind_of(tx), _values_of(queue, records)
    async with _locks.setdefault(id(tx), asyncio.Lock()):
        with _explaining():
            for _ in range(_RUNS):
                if await _run_async(kind, tx, values):
                    return
    raise InvalidError(_NO_TRANSACTION)


type _Kind = Literal["dbapi", "asyncpg", "sqlalchemy"]


def _kind_of(tx: object) -> _Kind:
    packages = {one.__module__.partition(".")[0] for one in tx.__class__.__mro__}
    if "sqlalchemy" in packages:
        if hasattr(tx, "begin_nested"):
            return "sqlalchemy"
        if hasattr(tx, "cursor"):
            raise InvalidError(
                "tx is the connection of SQLAlchemy's pool, whose statements can miss a savepoint "
                "or a commit; give the Session or the Connection itself"
            )
    elif hasattr(tx, "is_in_transaction"):
        return "asyncpg"
    elif callable(getattr(tx, "cursor", None)) and "sqlite3" not in packages:
        if (vendor := getattr(tx, "vendor", "postgresql")) != "postgresql":
            raise InvalidError(f"tx is Django's connection to {vendor}; {_KNOWN}")
        return "dbapi"
    raise InvalidError(f"tx has the type {type(tx).__name__}; {_KNOWN}")


def _values_of(queue: str, records: Sequence[Record]) -> tuple[str, str]:
    check_rows(queue, records)
    return queue, b"\n".join(record.body for record in records).decode()  # JSON has no line break.


def _run(kind: _Kind, tx: Any, values: tuple[str, str]) -> bool:
    """Runs the statement once, and reports whether it has inserted the rows."""
    if kind == "sqlalchemy":
        return bool(_execute_in_sqlalchemy(tx, values).all())
    with contextlib.closing(tx.cursor()) as cursor:
        cursor.execute(_INSERT.format(queue="%s", records="%s"), values)
        return bool(cursor.fetchall())


async def _run_async(kind: _Kind, tx: Any, values: tuple[str, str]) -> bool:
    if kind == "sqlalchemy":
        return bool((await _finished(_execute_in_sqlalchemy(tx, values))).all())
    if kind == "asyncpg":
        return bool(await tx.fetch(_INSERT.format(queue="$1", records="$2"), *values))
    cursor = tx.cursor()
    try:
        await _finished(cursor.execute(_INSERT.format(queue="%s", records="%s"), values))
        return bool(await _finished(cursor.fetchall()))
    finally:
        await _finished(cursor.close())


def _execute_in_sqlalchemy(tx: Any, values: tuple[str, str]) -> Any:
    text = sys.modules["sqlalchemy"].text(_INSERT.format(queue=":queue", records=":records"))
    return tx.execute(text, dict(zip(("queue", "records"), values, strict=True)))


async def _finished(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


@contextlib.contextmanager
def _explaining() -> Iterator[None]:
    """The driver's error passes, because the application's retries depend on its class."""
    try:
        yield
    except Exception as error:
        causes = error, error.__cause__  # Django and SQLAlchemy wrap it.
        codes = [getattr(cause, name, None) for cause in causes for name in ("sqlstate", "pgcode")]
        if _UNDEFINED_TABLE in codes:
            error.add_note("Create the table with the SQL that chronos outbox --schema prints.")
        raise
