"""Plays the workflows of the scripts in workflows/, whose README describes them.

One set of coroutines serves all forms. In a blocking form, none of them ever suspends.
"""

import asyncio
import functools
import http.client
import importlib
import inspect
import json
import sys
import traceback
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from queue import SimpleQueue
from threading import Thread
from typing import Any, TypedDict

import chronosdb


class Line(TypedDict):
    op: str
    args: list[str]
    options: dict[str, str]
    body: list[Line]
    clauses: list[Line]


class Request(TypedDict):
    op: str
    url: str
    queue: str
    form: str
    workflows: list[Line]
    id: str


@functools.cache
def second_copy() -> Any:
    first = {name: sys.modules.pop(name) for name in list(sys.modules) if "chronosdb" in name}
    try:
        return importlib.import_module("chronosdb")
    finally:
        sys.modules.update(first)


def error_of(kind: str, delay: str, wrapping: str) -> Exception:
    library = second_copy() if wrapping == "foreign" else chronosdb
    makers: dict[str, Callable[[], Exception]] = {
        "outage": lambda: RuntimeError("the bank is down"),
        "bug": lambda: RuntimeError("a bug"),
        "final": lambda: library.FinalError("the card is stolen"),
        "retry": lambda: library.RetryError("too many requests", delay),
        "defer": lambda: library.Defer(delay),
    }
    error = makers[kind]()
    return ExceptionGroup("several", [error]) if wrapping == "group" else error


def finish[T](coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking form has suspended")


async def settled(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


def catches(clause: Line, error: BaseException) -> bool:
    if not clause["args"]:
        return "all" in clause["options"] or isinstance(error, Exception)
    if isinstance(error, BaseExceptionGroup):
        return any(catches(clause, one) for one in error.exceptions)
    return type(error).__name__ in clause["args"]


@dataclass
class Branch:
    """Plays lines one after the other."""

    run: chronosdb.Run | chronosdb.AsyncRun
    request: Request
    it: Any = None  # the last result
    signal: Any = None  # the data of the last signal

    @property
    def is_blocking(self) -> bool:
        return self.request["form"] == "threads"

    async def play(self, lines: list[Line]) -> Any:
        for line in lines:
            self.it = await self.perform(line)
        return self.it

    async def perform(self, line: Line) -> Any:
        run, options = self.run, line["options"]
        match [line["op"], *line["args"]]:
            case ["step", name]:
                step = self.function(line, name, self.arguments(line), has_attempt=True)
                return await settled(run.step(name, step, **self.options(line)))
            case ["undo", name]:
                function = self.function(line, name, self.arguments(line))
                undo: Any = 7 if "bad" in options else function
                run.undo(name, undo, **self.options(line))
            case ["keep"]:
                run.keep()
            case ["sleep", name, duration]:
                await settled(run.sleep(name, duration))
            case ["wait", name, *signals]:
                signal = await settled(run.wait(name, signals, **self.options(line)))
                self.signal = signal and signal.data
                return self.signal
            case ["map", name, child, *items]:
                return await settled(run.map(name, child, items, **self.options(line)))
            case ["call", name, child, item]:
                return await settled(run.call(name, child, item, **self.options(line)))
            case ["restart"]:
                return run.restart((self.arguments(line) or [None])[0])
            case ["progress", value]:
                run.progress(value)
            case ["value", *words]:
                return (self.arguments(line) or words)[0]
            case ["mark", name]:
                Thread(target=self.post, args=[{"name": name, "mark": True}], daemon=True).start()
            case ["raise"]:
                raise
            case ["raise", kind]:
                raise error_of(kind, "", options.get("as", ""))
            case ["if"]:
                holds = all(str(self.read(name, line)) == text for name, text in options.items())
                return await self.play(line["body"] if holds else self.clause(line, "else"))
            case ["try"]:
                return await self.attempt(line)
            case ["branch"]:
                return await self.play(line["body"])
            case ["all"]:
                return await self.join(line["body"], int(options.get("limit", len(line["body"]))))
            case ["race"]:
                return await self.race(line["body"])
            case ["within", seconds]:
                async with asyncio.timeout(float(seconds)):
                    return await self.play(line["body"])
            case words:
                raise SyntaxError(f"cannot play {words}")
        return self.it

    def read(self, name: str, line: Line) -> Any:
        if name == "key":
            return self.run.step_key(line["args"][0])
        return getattr(self if name in ("it", "signal") else self.run, name)

    def arguments(self, line: Line) -> list[Any] | None:
        names = line["options"].get("with")
        return [self.read(name, line) for name in names.split(",")] if names else None

    def options(self, line: Line) -> Any:
        options: dict[str, Any] = {
            name: int(text) if text.isdigit() else text
            for name, text in line["options"].items()
            if name not in ("with", "bad")
        }
        if options.get("undo") == "":
            name, plain = f"undo {line['args'][0]}", line | {"body": []}
            options["undo"] = lambda result: self.function(plain, name, [result])()
        return options

    def function(
        self, line: Line, name: str, arguments: list[Any] | None, has_attempt: bool = False
    ) -> Callable[[], Any]:
        async def call() -> Any:
            attempt = self.run.attempt if has_attempt else 0
            await replace(self).play(line["body"])
            return await self.act({"name": name, "arguments": arguments, "attempt": attempt})

        return (lambda: finish(call())) if self.is_blocking else call

    def post(self, effect: dict[str, Any]) -> Any:
        connection = http.client.HTTPConnection(self.request["url"].removeprefix("http://"))
        try:
            connection.request("POST", "/effect", json.dumps(effect | {"id": self.run.id}))
            return json.load(connection.getresponse())
        finally:
            connection.close()

    async def act(self, effect: dict[str, Any]) -> Any:
        verdict = await settled(
            self.post(effect) if self.is_blocking else asyncio.to_thread(self.post, effect)
        )
        if verdict["raise"]:
            raise error_of(verdict["raise"], verdict["delay"], verdict["as"])
        return verdict["value"]

    def clause(self, line: Line, op: str) -> list[Line]:
        return next((one["body"] for one in line["clauses"] if one["op"] == op), [])

    async def attempt(self, line: Line) -> Any:
        try:
            return await self.play(line["body"])
        except BaseException as error:
            for clause in line["clauses"]:
                if clause["op"] == "catch" and catches(clause, error):
                    return await self.play(clause["body"])
            raise
        finally:
            await self.play(self.clause(line, "finally"))

    async def join(self, lines: list[Line], limit: int) -> list[Any]:
        if self.is_blocking:
            with ThreadPoolExecutor(limit) as pool:
                return list(pool.map(lambda line: finish(replace(self).perform(line)), lines))
        slots = asyncio.Semaphore(limit)

        async def limited(line: Line) -> Any:
            async with slots:
                return await replace(self).perform(line)

        if self.request["form"] == "gather":
            return await asyncio.gather(*map(limited, lines))
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(limited(line)) for line in lines]
        return [task.result() for task in tasks]

    async def race(self, lines: list[Line]) -> Any:
        if not self.is_blocking:
            tasks = [asyncio.create_task(replace(self).perform(line)) for line in lines]
            return await next(asyncio.as_completed(tasks))
        # The futures' as_completed would return those that have already ended in any order.
        ends: SimpleQueue[tuple[Any, BaseException | None]] = SimpleQueue()

        def compete(line: Line) -> None:
            try:
                ends.put((finish(replace(self).perform(line)), None))
            except BaseException as error:
                ends.put((None, error))

        pool = ThreadPoolExecutor(len(lines))
        for line in lines:
            pool.submit(compete, line)
        pool.shutdown(wait=False)
        result, error = ends.get()
        if error:
            raise error
        return result


def workflow_of(line: Line, request: Request) -> chronosdb.Workflow:
    async def play(run: Any) -> Any:
        return await Branch(run, request).play(line["body"])

    define = chronosdb.workflow(line["args"][0], int(line["options"].get("version", 1)))
    return define((lambda run: finish(play(run))) if request["form"] == "threads" else play)


def main() -> None:
    client, url, worker = None, "", None
    for text in sys.stdin:
        request: Request = json.loads(text)
        if not client or url != request["url"]:
            if client:
                client.close()
            client = chronosdb.Client(url := request["url"])
        workflows = [workflow_of(line, request) for line in request["workflows"]]
        queue, reply = client.workflows(request["queue"], workflows), {}
        match request["op"]:
            case "drain":
                try:
                    queue.drain()
                except Exception:  # The test judges by the run's state.
                    traceback.print_exc()
            case "start":
                worker = queue.start(concurrency=8)
            case "close" if worker:
                worker.close()
            case "get":
                status = queue.get(request["id"])
                names = "state", "result", "progress", "failure", "round", "stalled_children"
                reply = {name: getattr(status, name, None) for name in names}
        print(json.dumps(reply), flush=True)


main()
