"""Inserts records into the outbox, through the application's connection. It imports no driver."""

import contextlib
import inspect
from collections.abc import Iterator, Sequence
from typing import Any, Protocol

from ._errors import InvalidError
from ._records import Record

_INSERT_ONE = "INSERT INTO chronos_outbox (queue, record) VALUES (%s, %s)"
# One statement stores all rows or none, even on a connection that commits each statement.
_INSERT_MANY = (
    "INSERT INTO chronos_outbox (queue, record) "
    "SELECT %s, r FROM unnest(%s::text[]) WITH ORDINALITY AS t(r, n) ORDER BY n"
)
_UNDEFINED_TABLE = "42P01"


class Transaction(Protocol):
    """A DB-API connection to PostgreSQL. The library never commits it or rolls it back."""

    def cursor(self) -> Any: ...


def insert(tx: Transaction, queue: str, records: Sequence[Record]) -> None:
    cursor = _cursor(tx)
    if inspect.iscoroutinefunction(cursor.execute):
        raise InvalidError("tx is an async connection; use it with AsyncClient")
    with contextlib.closing(cursor), _explaining():
        cursor.execute(*_statement(queue, records))


async def insert_async(tx: Transaction, queue: str, records: Sequence[Record]) -> None:
    """Takes psycopg's `AsyncConnection` too."""
    cursor = _cursor(tx)
    try:
        with _explaining():
            await _finished(cursor.execute(*_statement(queue, records)))
    finally:
        await _finished(cursor.close())


async def _finished(result: object) -> None:
    if inspect.isawaitable(result):
        await result


def _cursor(tx: Transaction) -> Any:
    cursor = None
    if callable(getattr(tx, "cursor", None)):
        with contextlib.suppress(TypeError):  # That of asyncpg needs a query.
            cursor = tx.cursor()
    if not hasattr(cursor, "execute"):
        raise InvalidError(
            f"tx has the type {type(tx).__name__}; give the DB-API connection of the transaction, "
            "such as Django's connection, psycopg's, or session.connection().connection"
        )
    return cursor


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
