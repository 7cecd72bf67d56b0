"""mypy must accept each `tx` here, and refuse those with a comment. Nothing runs this."""

import psycopg
from sqlalchemy import Connection, Engine
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, AsyncSession, async_scoped_session
from sqlalchemy.orm import Session, scoped_session

from chronosdb import AsyncQueue, Queue

type Blocking = psycopg.Connection | Connection | Session | scoped_session[Session]
type Async = (
    psycopg.AsyncConnection | AsyncConnection | AsyncSession | async_scoped_session[AsyncSession]
)


def add(mails: Queue, tx: Blocking, engine: Engine, session: AsyncSession) -> None:
    mails.add(1, tx=tx)
    mails.add(1, tx=engine)  # type: ignore[arg-type]
    mails.add(1, tx=session)  # type: ignore[arg-type]


async def add_async(mails: AsyncQueue, tx: Blocking | Async, engine: AsyncEngine) -> None:
    await mails.add(1, tx=tx)
    await mails.add(1, tx=engine)  # type: ignore[arg-type]
