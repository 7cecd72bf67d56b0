"""Inserts records into the outbox, through the application's connection. It imports no driver."""

import contextlib
import inspect
from collections.abc import Iterator, Sequence
from typing import Any, Protocol, runtime_checkable

from ._errors import InvalidError
from ._records import Record

_INSERT_ONE = "INSERT INTO chronos_outbox (queue, record) VALUES (%s, %s)"
# One statement stores all rows or none, even on a connection that commits each statement.
_INSERT_MANY = (
    "INSERT INTO chronos_outbox (queue, record) "
    "SELECT %s, r FROM unnest(%s::text[]) WITH ORDINALITY AS t(r, n) ORDER BY n"
)
_UNDEFINED_TABLE = "42P01"
_IDLE = 0  # libpq's status outside a transaction
_NEEDS_ASYNC_CLIENT = "tx is an async connection; use it with AsyncClient"
_NO_TRANSACTION = (
    "tx is in autocommit mode and outside a transaction, so no rollback could undo this call; "
    "put it into connection.transaction() or Django's transaction.atomic(), or leave tx out"
)


class Transaction(Protocol):
    """A DB-API connection to PostgreSQL. The library never commits it or rolls it back."""

    def cursor(self) -> Any: ...


@runtime_checkable
class _Asyncpg(Protocol):
    """A connection of asyncpg. Its pool lacks the first method."""

    def is_in_transaction(self) -> bool: ...

    async def execute(self, query: str, /, *args: Any) -> Any: ...


type AsyncTransaction = Transaction | _Asyncpg


def insert(tx: Transaction, queue: str, records: Sequence[Record]) -> None:
    if isinstance(tx, _Asyncpg):
        raise InvalidError(_NEEDS_ASYNC_CLIENT)
    cursor = _cursor(tx)
    if inspect.iscoroutinefunction(cursor.execute):
        raise InvalidError(_NEEDS_ASYNC_CLIENT)
    with contextlib.closing(cursor), _explaining():
        _require_transaction(tx, cursor)
        cursor.execute(*_statement(queue, records))


async def insert_async(tx: AsyncTransaction, queue: str, records: Sequence[Record]) -> None:
    """Takes psycopg's `AsyncConnection` too."""
    if isinstance(tx, _Asyncpg):
        if not tx.is_in_transaction():
            raise InvalidError(_NO_TRANSACTION)
        sql, parameters = _statement(queue, records)
        with _explaining():
            await tx.execute(sql % ("$1", "$2"), *parameters)
        return
    cursor = _cursor(tx)
    try:
        _require_transaction(tx, cursor)
        with _explaining():
            await _finished(cursor.execute(*_statement(queue, records)))
    finally:
        await _finished(cursor.close())


async def _finished(result: object) -> None:
    if inspect.isawaitable(result):
        await result


def _cursor(tx: Transaction) -> Any:
    cursor = tx.cursor() if callable(getattr(tx, "cursor", None)) else None
    if not hasattr(cursor, "execute"):
        raise InvalidError(
            f"tx has the type {type(tx).__name__}; give the transaction's connection: Django's, "
            "psycopg's, asyncpg's, or a DB-API one such as session.connection().connection"
        )
    return cursor


def _require_transaction(tx: Transaction, cursor: Any) -> None:
    """Refuses a connection that would commit the row by itself, if its driver shows that."""
    raw: Any = getattr(cursor, "connection", None)  # The wrappers of frameworks pass it on.
    if getattr(raw, "autocommit", None) is not True:
        return
    # psycopg2 begins the transaction of `with connection` unseen, at the first statement.
    can_tell = hasattr(raw, "pgconn") or hasattr(tx, "in_atomic_block")
    if can_tell and raw.info.transaction_status == _IDLE:
        raise InvalidError(_NO_TRANSACTION)


def _statement(queue: str, records: Sequence[Record]) -> tuple[str, tuple[object, ...]]:
    texts = [record.body.decode() for record in records]
    return (_INSERT_ONE, (queue, texts[0])) if len(texts) == 1 else (_INSERT_MANY, (queue, texts))


@contextlib.contextmanager
def _explaining() -> Iterator[None]:
    """The driver's error passes, because the application's retries depend on its class."""
    try:
        yield
    except Exception as error:
        causes = error, error.__cause__  # Django wraps it.
        codes = [getattr(cause, name, None) for cause in causes for name in ("sqlstate", "pgcode")]
        if _UNDEFINED_TABLE in codes:
            error.add_note("Create the table with the SQL that chronos outbox --schema prints.")
        raise
