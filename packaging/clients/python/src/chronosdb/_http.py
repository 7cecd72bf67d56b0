"""Sends requests: one attempt, the meaning of its failure, and the retries."""

import asyncio
import contextlib
import io
import json
import math
import os
import random
import re
import socket
import ssl
import time
from typing import Any, cast
from urllib.parse import quote, unquote_plus, urlsplit

import aiohttp
from aiohttp.connector import Connection

from ._errors import (
    AuthError,
    ChronosError,
    ConfigError,
    InvalidError,
    NotFoundError,
    UnavailableError,
)
from ._kafka import speaks_kafka
from ._records import Json, encode
from ._settings import Settings, log

# All times are seconds. A broker that is silent for ATTEMPT_TIMEOUT loses its turn to the next.
ATTEMPT_TIMEOUT = 10.0
_CONNECT_TIMEOUT = 3.0
_PAUSE_MIN, _PAUSE_MAX = 0.05, 2.0
_STREAMED_FROM = 1 << 20  # bytes; aiohttp warns of a larger body in one piece
_PROBLEM = "urn:chronosdb:problem:"
_URL_ADVICE = "check that the URL is that of the server's --http-addr, whose default port is 8080"
# The requests that name only one queue, so that nothing else can be missing.
_QUEUE_IN_PATH = re.compile(r"(?<=^queues/)[^/]+(?=/(records|receive)$)|(?<=\?topic=)[^&]+")
# A field that each success of a route has. It tells ChronosDB from another server's status 200.
_SUCCESS_FIELDS = {
    "queues": "dead_letter_topic",
    "records": "receipts",
    "receive": "jobs",
    "history": "topics",
    **dict.fromkeys(("complete", "fail", "defer", "extend"), "results"),
}


def queue_path(name: str, route: str) -> str:
    return f"queues/{quote(name, safe='')}/{route}"


class Backoff:
    """The pauses between the attempts of one operation."""

    def __init__(self) -> None:
        self._limit = _PAUSE_MIN
        self._has_warned = False

    def after(self, error: ChronosError) -> float:
        pause = error._retry_after + random.uniform(self._limit / 2, self._limit)
        self._limit = min(2 * self._limit, _PAUSE_MAX)
        return pause

    def warn_once(self, error: ChronosError) -> None:
        if not self._has_warned:
            log.warning("%s; trying again", error)
        self._has_warned = True


class _Connector(aiohttp.TCPConnector):
    """Remembers the connection of the latest request, and looks closed to a forked child.

    The child shares the sockets and the selector. If its garbage collector closed a connection,
    the parent would never get the next response there.
    """

    def __init__(self, **options: Any) -> None:
        self._pid = os.getpid()
        self.latest: Connection | None = None  # until its attempt ends
        super().__init__(**options)

    @property
    def closed(self) -> bool:
        return super().closed or self._pid != os.getpid()

    def __del__(self, *_: Any) -> None:
        if not self.closed:
            super().__del__()

    async def connect(self, *args: Any, **kwargs: Any) -> Connection:
        self.latest = await super().connect(*args, **kwargs)
        return self.latest


class Http:
    """A pool of connections, which belongs to the event loop that creates it."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self._turn = 0  # the index of the URL in use
        self._connector: _Connector | None = None
        self._session: aiohttp.ClientSession | None = None

    def _open(self) -> aiohttp.ClientSession:
        if self._session is None:
            # The callers bound the connections. A limit would make renewals wait for other calls.
            self._connector = _Connector(limit=0, ssl=self.settings.tls or True)
            self._session = aiohttp.ClientSession(
                connector=self._connector,
                cookie_jar=aiohttp.DummyCookieJar(),
                timeout=aiohttp.ClientTimeout(sock_connect=_CONNECT_TIMEOUT),
                headers={
                    "Content-Type": "application/json",
                    # The server counts workers by this header.
                    "User-Agent": f"chronosdb-python ({os.getpid()})",
                },
            )
        return self._session

    async def close(self) -> None:
        """Closes the connections. A later attempt opens new ones."""
        session, self._session = self._session, None
        if session:
            await session.close()

    def hang_up(self) -> bool:
        """Closes the sending side of the latest request, and reports whether it was under way.

        The server then ends a poll, and a response that it has already sent still arrives.
        """
        connection = self._connector.latest if self._connector else None
        if connection is not None and connection.transport:
            with contextlib.suppress(OSError):  # The request fails by itself.
                connection.transport.get_extra_info("socket").shutdown(socket.SHUT_WR)
        return connection is not None

    async def call(self, path: str, body: Json | None = None, *, forever: bool = False) -> Json:
        """Repeats a request while the server is unavailable, until the client's timeout."""
        deadline = time.monotonic() + (math.inf if forever else self.settings.timeout)
        seconds = ATTEMPT_TIMEOUT if forever else min(ATTEMPT_TIMEOUT, self.settings.timeout)
        encoded, backoff = None if body is None else encode(body), Backoff()
        while True:
            try:
                return await self.attempt(path, encoded, seconds)
            except UnavailableError as error:
                pause = backoff.after(error)
                if time.monotonic() + pause >= deadline:
                    raise
                if not forever:  # A worker warns of an outage itself.
                    backoff.warn_once(error)
            await asyncio.sleep(pause)

    async def attempt(self, path: str, body: bytes | None, seconds: float) -> Json:
        """Sends a request to one server. If that one fails, the next attempt goes to the next."""
        turn = self._turn
        url = self.settings.urls[turn]
        try:
            try:
                async with asyncio.timeout(seconds):
                    return await self._log_in_and_send(url, path, body)
            except (aiohttp.ClientError, OSError) as error:
                is_new = not self.settings.have_worked
                if is_new and _has_hung_up(error) and await speaks_kafka(url, self.settings.tls):
                    raise ConfigError(f"{url} is Kafka's port; {_URL_ADVICE}") from None
                raise _connection_error(url, error) from None  # Its request has the credentials.
        except (UnavailableError, ConfigError) as error:
            self._turn = (turn + 1) % len(self.settings.urls)
            if isinstance(error, ConfigError) and self.settings.have_worked:
                raise UnavailableError(*error.args) from None  # A proxy may have lost its server.
            raise
        finally:
            if self._connector:
                self._connector.latest = None

    async def _log_in_and_send(self, url: str, path: str, body: bytes | None) -> Json:
        authorization = await self.settings.authorization()
        try:
            return await self._send(url, path, body, authorization)
        except AuthError as error:
            if error.status != 401 or not self.settings.forget_token(authorization):
                raise
        return await self._send(url, path, body, await self.settings.authorization())

    async def _send(
        self, url: str, path: str, body: bytes | None, authorization: str | None
    ) -> Json:
        async with self._open().request(
            "GET" if body is None else "POST",
            f"{url}/v1/{path}",
            data=io.BytesIO(body) if body and len(body) > _STREAMED_FROM else body,
            headers={"Authorization": authorization} if authorization else None,
            allow_redirects=False,
        ) as response:
            text = await response.read()
        try:
            fields = json.loads(text)
        except ValueError:
            fields = None
        needed = _SUCCESS_FIELDS.get(path.partition("?")[0].rpartition("/")[2])
        is_ours = isinstance(fields, dict) and (needed is None or needed in fields)
        if response.status != 200 or not is_ours:
            error = _response_error(url, path, response.status, fields, text)
            with contextlib.suppress(KeyError, ValueError):  # It is absent, or a date.
                error._retry_after = int(response.headers["Retry-After"])
            raise error
        self.settings.have_worked = True
        for warning in fields.get("warnings", ()):
            log.warning("%s: %s", path, warning)
        return cast(Json, fields)


def _response_error(url: str, path: str, status: int, fields: object, text: bytes) -> ChronosError:
    problem: Json = fields if isinstance(fields, dict) else {}
    kind = str(problem.get("type"))
    is_ours = kind.startswith(_PROBLEM)
    detail = problem["detail"] if is_ours else f"status {status}"
    error: ChronosError
    if status >= 500 or status in (408, 429):
        error = UnavailableError(f"{url} is unavailable: {detail}")
    elif status == 401:
        error = AuthError(f"{url} refuses the login: {detail}; check user and password, or token")
    elif status == 403 and is_ours:
        error = AuthError(detail)
    elif kind in (_PROBLEM + "unknown-topic", _PROBLEM + "unknown-group"):
        name = _QUEUE_IN_PATH.search(path)
        missing = f"there is no queue {unquote_plus(name[0])}" if name else detail
        error = NotFoundError(f"{missing}; check the name, or create the queue with declare()")
    elif status == 413 or (is_ours and status in (400, 409)):
        error = InvalidError(detail)
    elif status == 400 and b"HTTPS" in text:
        error = ConfigError(f"{url} needs TLS; begin the URL with https://")
    else:
        prefix = urlsplit(url).path
        advice = (
            f"check or remove the URL's path {prefix}; {_URL_ADVICE}" if prefix else _URL_ADVICE
        )
        error = ConfigError(f"{url} is not ChronosDB's HTTP API ({detail}); {advice}")
    error.status, error.type = status, kind if is_ours else None
    error._receipts = problem.get("receipts", ()) if is_ours else ()
    error._is_in_doubt = status >= 500
    return error


def _has_hung_up(error: Exception) -> bool:
    if isinstance(error, aiohttp.ClientConnectorError):  # A TLS handshake is part of connecting.
        return isinstance(error.os_error, ConnectionResetError | ssl.SSLEOFError)
    return isinstance(error, aiohttp.ServerDisconnectedError | aiohttp.ClientOSError)


def _connection_error(url: str, error: Exception) -> ChronosError:
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        return ConfigError(
            f"{url} has a certificate that cannot be verified ({error.certificate_error}); "
            "pass its CA's file as ca, and use a host name that the certificate has"
        )
    if isinstance(error, aiohttp.ClientSSLError) and "EOF" not in str(error.os_error):
        return ConfigError(f"{url} refuses TLS ({error.os_error}); check if it needs http://")
    if isinstance(error, aiohttp.ClientResponseError | aiohttp.InvalidURL):
        return ConfigError(f"{url} does not speak HTTP; {_URL_ADVICE}")
    if isinstance(error, aiohttp.ClientConnectorError):
        cause = error.os_error.strerror or type(error.os_error).__name__
        return UnavailableError(f"cannot reach {url} ({cause}); start the server, or {_URL_ADVICE}")
    what = "not responded in time" if isinstance(error, TimeoutError) else "closed the connection"
    failure = UnavailableError(f"{url} has {what}; check the server, and {_URL_ADVICE}")
    failure._is_in_doubt = not isinstance(error, aiohttp.ConnectionTimeoutError)
    return failure
