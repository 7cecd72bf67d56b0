"""A worker of the Python library. The type Witness of ../../support/runload describes its task."""

import asyncio
import json
import random
import socket
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from typing import Any

from chronosdb import AsyncClient, AsyncRun, Client, FinalError, Job, Run, workflow

type Call = dict[str, Any]

mode, settings = sys.argv[1], json.loads(sys.argv[2])
witnessed: ContextVar[int] = ContextVar("witnessed")


@contextmanager
def around(job: Job) -> Iterator[None]:
    with witnessed.set(int(job.headers["witness"] or "")):
        yield


def duration() -> str:
    """Differs in each replay, and only the first may count."""
    return f"{random.randint(1, settings['timer_max_ms'])}ms"


def result_of(line: bytes) -> str:
    reply = json.loads(line)
    if reply["fate"] == "raises FinalError":
        raise FinalError("never")
    if reply["fate"] != "succeeds":
        raise RuntimeError("not now")
    return str(reply["result"])


class Round:
    """What both kinds of function do without waiting."""

    def __init__(self, run: Run | AsyncRun, calls: list[Call]) -> None:
        self.run, self.job = run, witnessed.get()
        self.calls = [call for call in calls if call["since"] <= run.version]
        self.past = run.data if run.round else [run.data]
        self.items = [f"{run.id} {i}" for i in range(settings["children"])]
        self.perform: Any = self._perform_async if mode == "asyncio" else self._perform

    def _line(self, name: str, argument: object) -> bytes:
        call = {"job": self.job, "round": self.run.round, "name": name, "argument": argument}
        return f"{json.dumps(call)}\n".encode()

    def _perform(self, name: str, argument: object = None) -> str:
        with socket.create_connection(("127.0.0.1", settings["port"])) as test:
            test.sendall(self._line(name, argument))
            with test.makefile("rb") as lines:
                return result_of(lines.readline())

    async def _perform_async(self, name: str, argument: object = None) -> str:
        reader, writer = await asyncio.open_connection("127.0.0.1", settings["port"])
        try:
            writer.write(self._line(name, argument))
            return result_of(await reader.readline())
        finally:
            writer.close()

    def begin(self, call: Call, name: str) -> Any:
        """Makes a call. An AsyncRun returns what the function must await, or None."""
        run, retries = self.run, {"attempts": settings["attempts"], "backoff": duration()}
        match call["kind"]:
            case "step":
                undo = partial(self.perform, f"undo {name}") if call["has_undo"] else None
                return run.step(name, partial(self.perform, name), undo=undo, **retries)
            case "sleep":
                return run.sleep(name, duration())
            case "wait":
                return run.wait(name, "paid", timeout=duration() if call["is_timed"] else None)
            case "map":
                return run.map(name, "item", self.items, undo=partial(self._undo_child, name))
            case "undo":
                run.undo(name, partial(self.perform, name), **retries)
            case "keep":
                run.keep()
        return None

    def _undo_child(self, name: str, item: str) -> Any:
        return self.perform(f"undo {name} {self.items.index(item)}", item)

    def note(self, call: Call, result: Any) -> None:
        if call["kind"] == "wait" and result:
            self.past = [*self.past, result.data]

    def end(self) -> object:
        return self.run.restart(self.past) if self.calls[-1]["kind"] == "restart" else self.run.data


def follow(calls: list[Call], run: Run) -> object:
    this = Round(run, calls)
    for call in this.calls:
        if call["beside"]:
            with ThreadPoolExecutor() as pool:
                list(pool.map(partial(this.begin, call), [call["name"], call["beside"]]))
        else:
            this.note(call, this.begin(call, call["name"]))
    return this.end()


async def follow_async(calls: list[Call], run: AsyncRun) -> object:
    this = Round(run, calls)
    for call in this.calls:
        if call["beside"]:
            async with asyncio.TaskGroup() as group:
                for name in call["name"], call["beside"]:
                    group.create_task(this.begin(call, name))
        elif pending := this.begin(call, call["name"]):
            this.note(call, await pending)
    return this.end()


function = follow_async if mode == "asyncio" else follow
workflows = [
    workflow(name, settings["version"])(partial(function, one["calls"]))
    for name, one in settings["workflows"].items()
]
options: Any = {"concurrency": settings["concurrency"], "around": around, "grace": 0.2}
if mode == "asyncio":
    asyncio.run(
        AsyncClient(settings["urls"]).workflows(settings["queue"], workflows).work(**options)
    )
else:
    Client(settings["urls"]).workflows(settings["queue"], workflows).work(**options)
