"""A proxy that injects faults, and ways to wait for events."""

import http.client
import json
import socket
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from chronosdb import Job, JobStatus, Queue

WAIT = 20.0  # seconds after which a test gives up

Response = tuple[int, bytes]
Forward = Callable[[], Response]


class Proxy(ThreadingHTTPServer):
    """Forwards each request through `intercept`, which breaks the connection by returning None."""

    def __init__(self, target: str) -> None:
        super().__init__(("127.0.0.1", 0), _Forwarder)
        self.target, self.url = target, f"http://127.0.0.1:{self.server_port}"
        self.requests: list[tuple[str, Any]] = []  # the route and the body of each
        self.retry_after = 1  # seconds, for status 429, and for 503 if `is_away`
        self.is_away = False
        self.logins: list[str | None] = []
        self.intercept: Callable[[str, Forward], Response | None] = lambda _, forward: forward()
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def bodies(self, route: str) -> list[Any]:
        return [body for one, body in self.requests if one == route]

    def handle_error(self, *_: object) -> None:
        """A client has hung up, or the server has stopped."""


class _Forwarder(BaseHTTPRequestHandler):
    server: Proxy

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        route = self.path.rpartition("/")[2]
        self.server.requests.append((route, json.loads(body)))
        self.server.logins.append(self.headers["Authorization"])

        def forward() -> Response:
            connection = http.client.HTTPConnection(self.server.target.removeprefix("http://"))
            try:
                connection.request("POST", self.path, body, {"Content-Type": "application/json"})
                response = connection.getresponse()
                return response.status, response.read()
            finally:
                connection.close()

        if result := self.server.intercept(route, forward):
            self.send_response(result[0])
            if result[0] == 429 or self.server.is_away:
                self.send_header("Retry-After", str(self.server.retry_after))
            self.send_header("Content-Length", str(len(result[1])))
            self.end_headers()
            self.wfile.write(result[1])

    def log_message(self, format: str, *args: object) -> None:
        pass


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT
    while not condition():
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(0.01)


def status(queue: Queue, id: str) -> JobStatus:
    found = queue.get(id)
    assert found
    return found


def drained(queue: Queue) -> list[Job]:
    jobs: list[Job] = []
    assert queue.drain(jobs.append) == len(jobs)
    return jobs


def failed(queue: Queue, handler: Callable[[Job], object]) -> BaseException:
    """Drains the queue up to a failure, and returns that."""
    try:
        queue.drain(handler)
    except Exception as error:
        return error
    raise AssertionError("no attempt has failed")


def reserved_port() -> socket.socket:
    """Returns a socket whose port refuses connections."""
    reserved = socket.socket()
    reserved.bind(("127.0.0.1", 0))
    return reserved
