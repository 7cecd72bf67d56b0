"""A client reaches a server through urllib's proxy, with OpenSSL's CAs, and within its timeout."""

import asyncio
import base64
import contextlib
import os
import socket
import socketserver
import subprocess
import threading
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlsplit

import pytest
from support import WAIT, drained, reserved_port

from chronosdb import AsyncClient, Client, ConfigError, Queue, UnavailableError
from chronosdb.testing import Server

LOGIN = "Proxy-Authorization: Basic " + base64.b64encode(b"ann:se/cr@t").decode()


class Gateway(socketserver.ThreadingTCPServer):
    """A forward proxy. Whatever a request names, it connects to the port `target` on loopback."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Relay)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.target = self.refusal = 0
        self.heads: list[list[str]] = []  # the lines of each connection's first request
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()


class _Relay(socketserver.StreamRequestHandler):
    server: Gateway

    def handle(self) -> None:
        head = b"".join(iter(lambda: self.rfile.readline() or b"\r\n", b"\r\n"))
        self.server.heads.append(head.decode().splitlines())
        if self.server.refusal:
            self.wfile.write(b"HTTP/1.1 %d No\r\nContent-Length: 0\r\n\r\n" % self.server.refusal)
            self.rfile.read()
            return
        with socket.create_connection(("127.0.0.1", self.server.target)) as upstream:
            if head.startswith(b"CONNECT"):
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            else:
                upstream.sendall(head + b"\r\n")
            threading.Thread(target=self.pass_back, args=[upstream], daemon=True).start()
            with contextlib.suppress(OSError):
                while chunk := self.rfile.read1():
                    upstream.sendall(chunk)
                upstream.shutdown(socket.SHUT_RDWR)

    def pass_back(self, upstream: socket.socket) -> None:
        with contextlib.suppress(OSError, ValueError):
            while chunk := upstream.recv(1 << 16):
                self.wfile.write(chunk)
            self.connection.shutdown(socket.SHUT_WR)


@pytest.fixture
def gateway(server: Server, monkeypatch: pytest.MonkeyPatch) -> Iterator[Gateway]:
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    with Gateway() as running:
        running.target = port_of(server.url)
        yield running
        running.shutdown()


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    place = tmp_path_factory.mktemp("certificates")
    script = Path(__file__).parents[2] / "testdata/certificates"
    subprocess.run([script], cwd=place, check=True, capture_output=True)
    return place


@pytest.fixture(scope="module")
def secure_url(certificates: Path) -> Iterator[str]:
    keys = f"--tls-cert={certificates}/chain.crt", f"--tls-key={certificates}/server.key"
    with Server("--http-protocol=https", *keys) as running:
        yield f"https://localhost:{port_of(running.url)}"


@pytest.fixture
def silent_url() -> Iterator[str]:
    """Accepts connections like a frozen broker."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"


def port_of(url: str) -> int:
    return urlsplit(url).port or 0


@pytest.mark.parametrize("ca", ["root.crt", "intermediate.crt"])
def test_a_ca_with_openssls_defaults(certificates: Path, secure_url: str, ca: str) -> None:
    Client(secure_url, ca=certificates / ca).queue("mails").declare()


def test_a_certificate_is_still_verified(certificates: Path, secure_url: str) -> None:
    other_name = secure_url.replace("localhost", "127.0.0.1")
    for url, ca in (secure_url, "stranger.crt"), (other_name, "root.crt"):
        with pytest.raises(ConfigError, match="cannot be verified"):
            Client(url, ca=certificates / ca).queue("mails").declare()


def test_a_request_goes_through_the_proxy(
    queue: Queue, gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("http_proxy", f"ann:se%2Fcr%40t@{gateway.address}")
    with reserved_port() as closed:
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        behind = Client(url).queue(queue.name)
        behind.add(1)
        assert [job.data for job in drained(behind)] == [1]
    assert gateway.heads[0][0] == f"POST {url}/v1/queues/{queue.name}/records HTTP/1.1"
    assert LOGIN in gateway.heads[0]


def test_a_proxy_may_need_tls(
    certificates: Path, secure_url: str, gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("http_proxy", secure_url)  # The server takes a proxy's requests too.
    with reserved_port() as closed:
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        Client(url, ca=certificates / "root.crt").queue("mails").declare()


def test_tls_goes_through_a_tunnel(
    certificates: Path, secure_url: str, gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    gateway.target = port_of(secure_url)
    monkeypatch.setenv("HTTPS_PROXY", f"http://ann:se%2Fcr%40t@{gateway.address}/")
    mails = Client(secure_url, ca=certificates / "root.crt").queue("mails")
    mails.declare()
    mails.add(1)
    authority = secure_url.removeprefix("https://")
    assert gateway.heads == [[f"CONNECT {authority} HTTP/1.1", f"Host: {authority}", LOGIN]]
    with pytest.raises(ConfigError, match="cannot be verified"):
        Client(secure_url, ca=certificates / "stranger.crt").queue("mails").add(1)


@pytest.mark.parametrize(
    ("variables", "is_proxied"),
    [
        ("HTTP_PROXY=PROXY", True),
        ("http_proxy=PROXY no_proxy=host,localhost:1", True),
        ("http_proxy=PROXY no_proxy=example.org,.LOCALHOST", False),
        ("http_proxy=PROXY NO_PROXY=localhost:PORT", False),
        ("http_proxy=socks5://127.0.0.1:1 no_proxy=*", False),
        ("HTTP_PROXY=PROXY http_proxy=", False),
        ("HTTP_PROXY=PROXY REQUEST_METHOD=GET", False),
        ("https_proxy=PROXY all_proxy=PROXY", False),
    ],
)
def test_the_proxy_is_that_of_urllib(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch, variables: str, is_proxied: bool
) -> None:
    for pair in variables.split():
        name, _, value = pair.partition("=")
        value = value.replace("PROXY", f"http://{gateway.address}")
        monkeypatch.setenv(name, value.replace("PORT", str(gateway.target)))
    url = f"http://localhost:{gateway.target}"
    urllib.request.build_opener().open(f"{url}/v1/clock", timeout=WAIT).close()
    assert len(gateway.heads) == is_proxied
    Client(url).queue("proxied").declare()
    assert len(gateway.heads) == 2 * is_proxied


def test_a_test_server_needs_no_proxy(
    server: Server, gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("http_proxy", gateway.address)
    Client(server.url).queue("proxied").declare()
    assert gateway.heads == []


@pytest.mark.parametrize(("scheme", "what"), [("http", "the login"), ("https", "a tunnel .* 407")])
def test_a_proxys_refusal_is_explained(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch, scheme: str, what: str
) -> None:
    gateway.refusal, url = 407, f"{scheme}://localhost:{gateway.target}"
    monkeypatch.setenv(f"{scheme}_proxy", f"http://ann:secret@{gateway.address}")
    with pytest.raises(
        ConfigError, match=f"refuses {what}.*{gateway.address}.*no_proxy"
    ) as refusal:
        Client(url).queue("mails").add(1)
    monkeypatch.setenv(f"{scheme}_proxy", f"socks5://ann:secret@{gateway.address}")
    with pytest.raises(ConfigError, match=f"^{scheme}_proxy is not the URL of an HTTP") as invalid:
        Client(url)
    assert "secret" not in f"{refusal.value} {invalid.value}"


def test_the_login_of_a_secure_proxy_is_not_sent_in_clear(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("https_proxy", f"https://ann:secret@{gateway.address}")
    gateway.refusal = 407
    with pytest.raises(ConfigError, match="its login without TLS"):
        Client(f"https://localhost:{gateway.target}").queue("mails").add(1)
    assert gateway.heads == []


def test_the_timeout_bounds_a_silent_proxy(
    gateway: Gateway, silent_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("https_proxy", silent_url)
    with pytest.raises(UnavailableError, match=r"TimeoutError.*through the proxy"):
        Client(f"https://localhost:{gateway.target}", timeout=0.2).queue("mails").add(1)


def test_a_short_timeout_reaches_the_second_url(
    queue: Queue, server: Server, silent_url: str
) -> None:
    async def call_both() -> None:
        one, other = (AsyncClient([silent_url, server.url], timeout=8) for _ in range(2))
        await asyncio.gather(one.queue(queue.name).add(1), other.queue(queue.name).get("a"))

    asyncio.run(call_both())
    assert len(drained(queue)) == 1


@pytest.mark.parametrize("call", ["add", "get"])
@pytest.mark.parametrize(
    ("urls", "timeout", "limits"),
    [
        (1, 11, [10]),
        (1, 18, [10, 8]),
        (1, 30, [10, 10, 10]),
        (2, 5, [2.5, 2.5]),
        (3, 8, [4, 2, 2]),
        (3, 30, [10, 10, 10]),
    ],
)
def test_silent_brokers_share_the_timeout(
    monkeypatch: pytest.MonkeyPatch, call: str, urls: int, timeout: float, limits: list[float]
) -> None:
    def sleep(seconds: float) -> None:
        if threading.current_thread() is threading.main_thread():
            passed.append(seconds)
        else:  # The worker of an earlier test may still be ending.
            time.sleep(seconds)

    def stay_silent(path: str, headers: str, body: Any, end: float, line: Any) -> None:
        given.append(end - sum(passed))
        passed.append(given[-1])
        raise TimeoutError

    given: list[float] = []
    passed: list[float] = []
    clock = SimpleNamespace(monotonic=lambda: sum(passed), sleep=sleep)
    for module in "_http", "_sender":
        monkeypatch.setattr(f"chronosdb.{module}.time", clock)
    client = Client([f"http://127.0.0.1:{n + 1}" for n in range(urls)], timeout=timeout)
    for endpoint in client._state().http._endpoints.values():
        monkeypatch.setattr(endpoint, "request", stay_silent)
    with pytest.raises(UnavailableError, match="not responded in time"):
        getattr(client.queue("mails"), call)("a")
    assert given == pytest.approx(limits, abs=0.2)  # The pauses take the difference.
    assert round(sum(passed), 6) <= timeout
