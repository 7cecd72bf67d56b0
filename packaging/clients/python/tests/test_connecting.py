import asyncio
import contextlib
import os
import socket
import subprocess
import threading
import traceback
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support import WAIT, Proxy, drained, reserved_port, until

from chronosdb import (
    AsyncClient,
    AuthError,
    ChronosError,
    Client,
    ConfigError,
    NotFoundError,
    Queue,
    UnavailableError,
)
from chronosdb.testing import Server

SECRET = "correct-horse-battery"


@contextlib.contextmanager
def refused(kind: type[ChronosError], advice: str) -> Iterator[None]:
    with pytest.raises(kind, match=advice) as raised:
        yield
    assert SECRET not in "".join(traceback.format_exception(raised.value)) + repr(raised.value)


@pytest.mark.parametrize(
    ("url", "options", "advice"),
    [
        ("localhost:8080", {}, "write it like http://"),
        ("http://localhost:port", {}, "write it like http://"),
        (f"http://localhost?token={SECRET}", {}, "write it like http://"),
        (f"http://ann:{SECRET}@localhost", {}, "pass them as user and password"),
        ("http://local host", {}, "write it like http://"),
        ([], {}, "at least one URL"),
        ("http://localhost", {"password": SECRET}, "both user and password"),
        ("http://localhost", {"token": f"{SECRET}\nmore"}, "printable"),
        ("http://localhost", {"ca": "missing.crt"}, "PEM"),
        ("http://localhost", {"pasword": SECRET}, "unknown option pasword"),
    ],
)
def test_wrong_settings(url: str, options: Any, advice: str) -> None:
    with refused(ConfigError, advice):
        Client(url, **options)


def test_wrong_addresses(server: Server) -> None:
    with reserved_port() as down:
        cases: list[tuple[str, type[ChronosError], str]] = [
            (f"http://127.0.0.1:{down.getsockname()[1]}", UnavailableError, "start the server"),
            (f"http://{server.bootstrap}", ConfigError, "is Kafka's port.*--http-addr"),
            (f"https://{server.bootstrap}", ConfigError, "is Kafka's port.*--http-addr"),
            (server.url + "/v1", ConfigError, "remove the URL's path /v1;.*--http-addr"),
            (server.url + "/api", ConfigError, "remove the URL's path /api;"),
            (server.url.replace("http", "https"), ConfigError, "http://"),
        ]
        for url, kind, advice in cases:
            with refused(kind, advice):
                timeout = 0.5 if kind is UnavailableError else WAIT
                Client(url, token=SECRET, timeout=timeout).queue("mails").add(1)
    with refused(ConfigError, "is Kafka's port"):
        Client(f"http://{server.bootstrap}").queue("mails").work(print)


def test_another_servers_success_is_refused(proxy: Proxy) -> None:
    proxy.intercept = lambda *_: (200, b'{"status": "ok"}')
    queue = Client(proxy.url).queue("mails")
    for call in queue.declare, lambda: queue.add(1), lambda: queue.work(print):
        with refused(ConfigError, "is not ChronosDB's HTTP API"):
            call()


def test_only_the_servers_refusal_ends_a_worker(
    queue: Queue, proxy: Proxy, caplog: pytest.LogCaptureFixture
) -> None:
    responses = [
        (403, b'{"type": "urn:chronosdb:problem:forbidden", "detail": "needs Read"}'),
        (403, b"a proxy's page"),
        (200, b'{"jobs": []}'),
    ]
    proxy.intercept = lambda *_: responses.pop()
    worker = Client(proxy.url).queue(queue.name).start(print)
    until(lambda: "the worker has ended: needs Read" in caplog.text)  # although nobody waits for it
    with refused(AuthError, "needs Read"):
        worker.close()


def test_a_missing_queue(server: Server, caplog: pytest.LogCaptureFixture) -> None:
    queue = server.client.queue("late")
    message = r"^there is no queue late; check the name, or create the queue with declare\(\)$"
    for call in queue.add, queue.cancel, queue.get, lambda _: drained(queue):
        with refused(NotFoundError, message):
            call("a")
    jobs: list[object] = []
    with queue.start(jobs.append):
        until(lambda: caplog.messages)
        queue.declare()
        queue.add(1)
        until(lambda: jobs)
    # A poll in the middle of the creation gets a warning with another cause.
    assert sum("there is no queue late" in warning for warning in caplog.messages) == 1


def test_a_worker_waits_for_a_queue_that_is_half_created(queue: Queue, proxy: Proxy) -> None:
    problem = b'{"type": "urn:chronosdb:problem:refused", "detail": "the group reads no topic"}'
    proxy.intercept = lambda *_: (409, problem)
    with Client(proxy.url).queue(queue.name).start(print):
        until(lambda: len(proxy.requests) > 1)


def test_a_callback_renews_the_token(
    queue: Queue, proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fetch() -> str:
        if token := tokens.pop(0):
            return token
        raise OSError(SECRET)

    tokens = ["", "expired", "fresh"]
    proxy.intercept = lambda _, forward: forward() if not tokens else (401, b"")
    secured = Client(proxy.url, token=fetch).queue(queue.name)
    secured.add(1)
    secured.add(2)
    assert proxy.logins == ["Bearer expired", "Bearer fresh", "Bearer fresh"]
    tokens = [""]
    monkeypatch.setattr("chronosdb._http.Backoff.pause", lambda _: WAIT)  # too long for a retry
    with refused(UnavailableError, "callback has raised OSError"):
        Client(proxy.url, token=fetch, timeout=WAIT).queue(queue.name).add(3)


def test_an_async_token_callback_runs_on_the_callers_loop(queue: Queue, proxy: Proxy) -> None:
    async def fetch() -> str:
        return threading.current_thread().name

    asyncio.run(AsyncClient(proxy.url, token=fetch).queue(queue.name).add(1))
    Client(proxy.url, token=fetch).queue(queue.name).add(1)
    assert proxy.logins == ["Bearer MainThread", "Bearer chronosdb-loop"]


def test_the_timeout_bounds_a_callback_a_lookup_and_a_slow_response(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def hang(*_: object, **__: object) -> Any:
        ended.wait(WAIT)

    def trickle() -> None:
        with contextlib.suppress(OSError), listener.accept()[0] as connection:
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n")
            while not ended.wait(0.01):
                connection.sendall(b" ")

    ended = threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=trickle).start()
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        with refused(UnavailableError, "has not responded in time"):
            Client(url, timeout=3).queue("mails").add(1)
        with refused(UnavailableError, "callback has not returned in time"):
            Client(url, token=hang, timeout=0.1).queue("mails").add(1)
        monkeypatch.setattr(socket, "getaddrinfo", hang)
        with refused(UnavailableError, r"cannot reach .*TimeoutError"):
            Client(url.replace("127.0.0.1", "localhost"), timeout=0.1).queue("mails").add(1)
    ended.set()


def test_the_test_server_says_what_is_wrong(monkeypatch: pytest.MonkeyPatch) -> None:
    with refused(ConfigError, "unknown flag.*no-such-flag"):
        Server("--no-such-flag")
    monkeypatch.setenv("PATH", "")
    with refused(ConfigError, "go install"):
        Server()


def test_a_restricted_team_over_tls(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    environment = {"PATH": os.environ["PATH"], "XDG_CONFIG_HOME": str(tmp_path)}

    def chronos(line: str) -> None:
        subprocess.run(["chronos", *line.split()], cwd=tmp_path, env=environment, check=True)

    with reserved_port() as a, reserved_port() as b, reserved_port() as c:
        kafka, mtls, http = (one.getsockname()[1] for one in (a, b, c))
    ports = f"--kafka-port {kafka} --mtls-port {mtls} --http-port {http}"
    chronos(f"secure sec --host 127.0.0.1 {ports} --data-dir data")
    serve = ["chronos", "serve", "--config", "sec/127.0.0.1/chronosdb.yaml"]
    with contextlib.ExitStack() as stack:
        process = stack.enter_context(subprocess.Popen(serve, cwd=tmp_path, env=environment))
        stack.callback(process.kill)
        (tmp_path / "password").write_text(SECRET)
        chronos("cluster wait")
        chronos("user create billing --password-file password")
        chronos("acl create billing all topic:billing.* topic:dlq.billing.* group:billing.*")
        url, ca = f"https://127.0.0.1:{http}", tmp_path / "sec/ca.crt"

        client = Client(url, user="billing", password=SECRET, ca=ca)
        mails = client.queue("billing.mails")
        mails.declare(partitions=1)
        mails.declare(attempts=3)
        mails.add(1, id="a", delay="1h")
        mails.cancel("a")
        mails.add(2)
        assert mails.get("a")
        assert [job.data for job in drained(mails)] == [2]
        jobs: list[object] = []
        with mails.start(jobs.append, concurrency=2):
            mails.add(3)
            until(lambda: jobs)
        assert caplog.messages == []

        with refused(AuthError, "needs"):
            client.queue("shipping").declare()
        wrong = Client(url, user="billing", password=SECRET + "!", ca=ca).queue("billing.mails")
        with refused(AuthError, "check user and password"):
            wrong.work(print)
        for scheme in "http", "https":
            with refused(ConfigError, "is Kafka's port"):
                Client(f"{scheme}://127.0.0.1:{kafka}", ca=ca).queue("billing.mails").add(1)
        with refused(ConfigError, "as ca"):
            Client(url, user="billing", password=SECRET).queue("billing.mails").add(1)
        with refused(ConfigError, "https://"):
            Client(url.replace("https", "http")).queue("billing.mails").add(1)
