"""Inserts records into the outbox, through the application's driver or ORM."""

import contextlib
import inspect
import itertools
import sys
from collections.abc import Awaitable, Iterator, Sequence
from typing import Any, Literal, Protocol

from ._errors import InvalidError
from ._records import Record
from ._rows import check_rows

# The first statement inserts if its transaction has written and no earlier call is open. Otherwise
# it leaves the call's mark, which a commit or any rollback removes. The second needs that mark.
_CONDITIONS = (
    "WHEN marks = '' AND pg_current_xact_id_if_assigned() IS NOT NULL THEN true "
    "ELSE set_config('chronos.calls', marks || mark, true) IS NULL",
    "WHEN strpos(marks, mark) > 0 "
    "THEN set_config('chronos.calls', replace(marks, mark, ''), true) IS NOT NULL",
)
_STATEMENTS = [
    "INSERT INTO chronos_outbox (queue, record) SELECT {}, r "
    "FROM unnest(string_to_array({}, chr(10))) WITH ORDINALITY AS t(r, n) "
    f"WHERE (SELECT CASE {condition} END FROM (SELECT CAST({{}} AS text), "
    "coalesce(current_setting('chronos.calls', true), '')) AS c(mark, marks)) "
    "ORDER BY n RETURNING 1"
    for condition in _CONDITIONS
]
_UNDEFINED_TABLE = "42P01"
_KNOWN = (
    "give a PostgreSQL connection of Django, psycopg or asyncpg, or a Session or a Connection of "
    "SQLAlchemy, but no pool, engine or cursor"
)
_NEEDS_ASYNC_CLIENT = "tx is async; use it with AsyncClient"
_NO_TRANSACTION = (
    "tx is outside a transaction, or that has ended during this call, which has added nothing; "
    "make the whole call inside one, as in connection.transaction() or Django's "
    "transaction.atomic(), or leave tx out"
)

_call_numbers = itertools.count()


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
        if not any(_run(kind, tx, statement, values) for statement in _STATEMENTS):
            raise InvalidError(_NO_TRANSACTION)


async def insert_async(tx: AsyncTransaction, queue: str, records: Sequence[Record]) -> None:
    """Takes a blocking `tx` too."""
    kind, values = _kind_of(tx), _values_of(queue, records)
    with _explaining():
        for statement in _STATEMENTS:
            if await _run_async(kind, tx, statement, values):
                return
    raise InvalidError(_NO_TRANSACTION)


type _Kind = Literal["dbapi", "asyncpg", "sqlalchemy"]
type _Values = tuple[str, str, str]  # the queue, the records and the mark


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


def _values_of(queue: str, records: Sequence[Record]) -> _Values:
    check_rows(queue, records)
    lines = b"\n".join(record.body for record in records).decode()  # JSON has no line break.
    return queue, lines, f"({next(_call_numbers)})"


def _run(kind: _Kind, tx: Any, statement: str, values: _Values) -> bool:
    """Reports whether the statement has inserted the rows."""
    if kind == "sqlalchemy":
        return bool(_execute_in_sqlalchemy(tx, statement, values).all())
    with contextlib.closing(tx.cursor()) as cursor:
        cursor.execute(statement.format("%s", "%s", "%s"), values)
        return bool(cursor.fetchall())


async def _run_async(kind: _Kind, tx: Any, statement: str, values: _Values) -> bool:
    if kind == "sqlalchemy":
        return bool((await _finished(_execute_in_sqlalchemy(tx, statement, values))).all())
    if kind == "asyncpg":
        return bool(await tx.fetch(statement.format("$1", "$2", "$3"), *values))
    cursor = tx.cursor()
    try:
        await _finished(cursor.execute(statement.format("%s", "%s", "%s"), values))
        return bool(await _finished(cursor.fetchall()))
    finally:
        await _finished(cursor.close())


def _execute_in_sqlalchemy(tx: Any, statement: str, values: _Values) -> Any:
    text = sys.modules["sqlalchemy"].text(statement.format(":queue", ":records", ":mark"))
    return tx.execute(text, dict(zip(("queue", "records", "mark"), values, strict=True)))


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
