"""What the tests of workflows share. Each has a queue of its own, on one server."""

import contextlib
import itertools
import json
import urllib.request
from collections.abc import Callable
from typing import Any

from support import until

from chronosdb import RunStatus, Workflow, Workflows
from chronosdb.testing import Server

_numbers = itertools.count()


class Outage(Exception):
    pass


def down() -> object:
    raise Outage("down")


class Stage:
    """The methods apply to the run "r"."""

    flows: Workflows

    def __init__(self, server: Server) -> None:
        self.server, self.name = server, f"flows-{next(_numbers)}"
        self.calls: list[Any] = []
        self.is_down = False

    def deploy(self, *workflows: Workflow) -> Workflows:
        self.flows = self.server.client.workflows(self.name, workflows)
        return self.flows

    def begin(self, *workflows: Workflow, data: object = None) -> Workflows:
        self.deploy(*workflows).declare(partitions=1, attempts=2, backoff="1h", backoff_jitter=0)
        self.flows.add(workflows[0], data, id="r")
        return self.flows

    def act(self, name: object) -> Callable[..., object]:
        """Returns a step or an undo that notes its name, and returns it."""

        def function(*_: object) -> object:
            self.calls.append(name)
            return name

        return function

    def remote(self, name: object) -> Callable[..., object]:
        """Is `act` for a step that fails while `is_down`."""
        return lambda *_: down() if self.is_down else self.act(name)()

    def cancel(self) -> object:
        return self.flows.cancel("r")

    def status(self, id: str = "r") -> RunStatus:
        found = self.flows.get(id)
        assert found
        return found

    def settle(self, *waits: str, id: str = "r") -> str:
        """Works until the run rests, also after each of the waits, and returns its state."""

        def rests() -> bool:
            with contextlib.suppress(Outage, TimeoutError):
                self.flows.drain()
                return self.status(id).state != "active"
            return False

        until(rests)
        for wait in waits:
            self.server.advance(wait)
            until(rests)
        return self.status(id).state

    def retry(self, *waits: str) -> str:
        assert self.flows.retry("r") == "done"
        return self.settle(*waits)

    def assert_stalls(self, text: str, id: str = "r") -> None:
        assert self.settle(id=id) == "stalled"
        assert text in str(self.status(id).failure)

    def request(self, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.server.url}/v1/{path}", data, headers)
        with urllib.request.urlopen(request) as response:
            return json.load(response)

    def store(self, *values: tuple[str, str, str, object]) -> None:
        """Plays a turn as another library would. Each value has kind, call, name and data."""
        [job] = self.request(f"queues/{self.name}/receive", {"runs": True, "wait": "20s"})["jobs"]
        commit = {name: job["run"][name] for name in ("id", "revision", "inputs")}
        commit |= {"receipt": job["receipt"], "suspend": {}}
        fields = "kind", "call", "name", "data"
        commit["values"] = [dict(zip(fields, value, strict=True)) for value in values]
        commit["inputs"] = -1
        results = self.request(f"shares/{self.name}/commit", {"commits": [commit]})["results"]
        assert results[0]["result"] == "done"
