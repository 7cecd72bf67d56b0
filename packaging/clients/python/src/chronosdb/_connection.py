"""Blocking HTTP/1.1 connections. Unlike a socket's timeout, a deadline bounds a whole request."""

import contextlib
import http.client
import io
import ipaddress
import socket
import ssl
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable
from typing import Any, cast
from urllib.parse import quote, urlsplit

from ._proxy import Proxy
from ._threads import Threads

# All times are seconds.
_CONNECT_TIMEOUT = 3.0  # for each address of a host, and for a TLS handshake
_IDLE_MAX = 15.0  # A firewall may forget an older connection without a word.
_LOOKUP_PATIENCE = 0.5  # after which the addresses of the previous lookup serve
_LOOKUPS_MAX = 4
_IDLE_CONNECTIONS_MAX = 64  # for each URL


class ConnectError(OSError):
    """Nothing has been sent. The cause says why."""


class TunnelError(OSError):
    """The proxy has refused a tunnel. The argument is its status."""


class Line:
    """Lets another thread end the requests that are made with it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._socket: socket.socket | None = None
        self._how: int | None = None

    @property
    def is_closed(self) -> bool:
        return self._how is not None

    def hang_up(self, how: int) -> None:
        """After SHUT_WR, the server ends a poll, and a response under way still arrives."""
        with self._lock:
            self._how = how
            self._shut()

    def attach(self, sock: socket.socket | None) -> None:
        with self._lock:
            self._socket = sock
            self._shut()

    def _shut(self) -> None:
        if self._socket and self._how is not None:
            with contextlib.suppress(OSError):  # The request fails by itself.
                socket.socket.shutdown(
                    self._socket, self._how
                )  # SSLSocket's would stop decrypting.


class _Reader(io.RawIOBase):
    """What `HTTPResponse` takes for a socket."""

    def __init__(self, sock: socket.socket, deadline: float) -> None:
        self._socket, self._deadline = sock, deadline

    def makefile(self, _: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        self._socket.settimeout(time_left(self._deadline))
        return self._socket.recv_into(buffer)


class Endpoint:
    """The connections of one process to one URL. Its callers bound those in use."""

    def __init__(self, url: str, tls: Callable[[], ssl.SSLContext], proxy: Proxy | None) -> None:
        parts, self.proxy = urlsplit(url), proxy
        self._is_secure, self._tls = parts.scheme == "https", tls
        self._name = (parts.hostname or "").encode("idna").decode()
        port = parts.port or (443 if self._is_secure else 80)
        self._host, self._port = (proxy.host, proxy.port) if proxy else (self._name, port)
        host = f"[{self._name}]" if ":" in self._name else self._name
        self._authority = f"{host}:{parts.port}" if parts.port else host
        self._prefix = quote(parts.path, safe="/%:@!$&'()*+,;=")
        self._headers = f"Host: {self._authority}\r\n"
        self._tunnel = ""  # the request that opens one
        if proxy and self._is_secure:
            target = f"{host}:{port}"
            self._tunnel = f"CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{proxy.login}\r\n"
        elif proxy:
            self._prefix = f"http://{self._authority}{self._prefix}"
            self._headers += proxy.login
        self._lookups = Threads("lookup", limit=_LOOKUPS_MAX, linger=0)
        self._addresses: list[str] = []  # The first has worked last.
        self._idle: deque[tuple[socket.socket, float]] = deque()  # with the time of the last use
        weakref.finalize(self, _close_all, self._idle)

    def close(self) -> None:
        _close_all(self._idle)

    def request(
        self, path: str, headers: str, body: bytes | None, deadline: float, line: Line | None
    ) -> tuple[http.client.HTTPResponse, bytes]:
        """Sends a GET, or a POST if there is a body. Each header ends with a line break."""
        method = "GET" if body is None else "POST"
        if body is not None:
            headers += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
        head = f"{method} {self._prefix}{path} HTTP/1.1\r\n{self._headers}{headers}\r\n"
        sock = self._reuse() or self.connect(self._is_secure, deadline)
        is_reusable = False
        try:
            sock.settimeout(time_left(deadline))
            # A server may refuse a large body, and hang up, before it has read all of it.
            with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
                sock.sendall(head.encode() + (body or b""))
            if line:
                line.attach(sock)
            with http.client.HTTPResponse(cast(Any, _Reader(sock, deadline))) as response:
                response.begin()
                text = response.read()
            is_reusable = not response.will_close and len(self._idle) < _IDLE_CONNECTIONS_MAX
            return response, text
        finally:
            if line:
                line.attach(None)
            if is_reusable and not (line and line.is_closed):
                self._idle.append((sock, time.monotonic()))
            else:
                sock.close()

    def connect(self, is_secure: bool, deadline: float) -> socket.socket:
        try:
            sock = self._dial(deadline)
            with contextlib.ExitStack() as on_failure:
                on_failure.callback(sock.close)
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if self._tunnel:
                    self._open_tunnel(sock, deadline)
                if is_secure:
                    sock = _secured(sock, self._tls(), self._name, deadline)
                elif self.proxy and self.proxy.is_secure:
                    sock = _secured(sock, self._tls(), self._host, deadline)
                on_failure.pop_all()
            return sock
        except (OSError, http.client.HTTPException) as error:
            raise ConnectError from error

    def _open_tunnel(self, sock: socket.socket, deadline: float) -> None:
        sock.sendall(self._tunnel.encode())
        # The reader can buffer nothing of the server's, because the client speaks first in TLS.
        reader = cast(Any, _Reader(sock, deadline))
        with http.client.HTTPResponse(reader, method="CONNECT") as response:
            response.begin()
        if response.status != 200:
            raise TunnelError(response.status)

    def _dial(self, deadline: float) -> socket.socket:
        failure = OSError("the host has no address")
        addresses = self._look_up(deadline)
        for address in addresses:
            seconds = min(_CONNECT_TIMEOUT, time_left(deadline))
            try:
                sock = socket.create_connection((address, self._port), seconds)
            except OSError as error:
                failure = error
                continue
            self._addresses = sorted(addresses, key=lambda other: other != address)
            return sock
        raise failure

    def _look_up(self, deadline: float) -> list[str]:
        def ask() -> list[str]:
            found = socket.getaddrinfo(self._host, self._port, type=socket.SOCK_STREAM)
            fresh = [str(address[0]) for *_, address in found]
            # It is kept even if it comes too late for its caller.
            self._addresses = sorted(fresh, key=lambda one: [one] != known[:1])
            return self._addresses

        with contextlib.suppress(ValueError):
            return [str(ipaddress.ip_address(self._host))]
        known, seconds = self._addresses, time_left(deadline)
        try:
            return self._lookups.call(ask, min(seconds / 2, _LOOKUP_PATIENCE) if known else seconds)
        except OSError:
            if known:  # A name server that is slow or away must cost no lock.
                return known
            raise

    def _reuse(self) -> socket.socket | None:
        while True:
            try:
                sock, used = self._idle.pop()
            except IndexError:
                return None
            if time.monotonic() - used < _IDLE_MAX and _is_open(sock):
                return sock
            sock.close()


def time_left(deadline: float) -> float:
    if (seconds := deadline - time.monotonic()) <= 0:
        raise TimeoutError
    return seconds


def _secured(sock: socket.socket, tls: ssl.SSLContext, name: str, deadline: float) -> ssl.SSLSocket:
    sock.settimeout(min(_CONNECT_TIMEOUT, time_left(deadline)))
    return tls.wrap_socket(sock, server_hostname=name)


def _is_open(sock: socket.socket) -> bool:
    """An idle connection has nothing to read, unless the server has closed it."""
    try:
        sock.settimeout(0)
        sock.recv(1)
    except OSError as error:
        return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
    return False


def _close_all(idle: deque[tuple[socket.socket, float]]) -> None:
    """Sends nothing, so a forked child may close the sockets that it shares with its parent."""
    with contextlib.suppress(IndexError):
        while True:
            idle.pop()[0].close()
