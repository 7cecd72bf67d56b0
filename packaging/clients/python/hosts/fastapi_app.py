"""Runs a worker beside its routes. A job lasts until the server shuts down."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI

from chronosdb import AsyncClient, Job

jobs = AsyncClient(os.environ["URL"]).queue("jobs")
began, stopping = asyncio.Event(), asyncio.Event()


async def handle(_: Job) -> None:
    began.set()
    await stopping.wait()


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    await jobs.declare()
    async with jobs.start(handle, concurrency=2):
        yield
        stopping.set()


async def add(id: str) -> str:
    await jobs.add(1, id=id)
    await began.wait()
    return type(asyncio.get_running_loop()).__module__


app = FastAPI(lifespan=lifespan)
app.add_api_route("/{id}", add)
