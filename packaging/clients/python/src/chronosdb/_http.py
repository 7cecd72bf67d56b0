"""Sends requests: one attempt, the meaning of its failure, and the retries."""

import contextlib
import http.client
import json
import os
import random
import re
import ssl
import time
from collections.abc import Callable
from functools import cache
from typing import cast
from urllib.parse import quote, unquote_plus, urlsplit

from ._connection import ConnectError, Endpoint, Line, TunnelError, time_left
from ._errors import (
    AuthError,
    ChronosError,
    ConfigError,
    InvalidError,
    NotFoundError,
    UnavailableError,
)
from ._kafka import speaks_kafka
from ._records import Json
from ._settings import Settings, log
from ._threads import Threads
from ._values import encode

# All times are seconds. A broker that is silent for ATTEMPT_TIMEOUT loses its turn to the next.
ATTEMPT_TIMEOUT = 10.0
_ATTEMPT_MIN = 0.5  # A shorter one would replace the cause of a failure with its own timeout.
_PAUSE_MIN, _PAUSE_MAX = 0.05, 2.0
_LINGER = 10.0  # of an idle thread
_RETRY_AFTER_MAX = 3600
_TOKEN_CALLS_MAX = 8  # at once
_PROBLEM = "urn:chronosdb:problem:"
UNKNOWN_RUN = _PROBLEM + "unknown-run"
_PROXY_ADVICE = "check http_proxy or https_proxy and its login, or add the host to no_proxy"
_URL_ADVICE = "check that the URL is that of the server's --http-addr, whose default port is 8080"
# The requests that name only one queue, so that nothing else can be missing.
_QUEUE_IN_PATH = re.compile(r"(?<=^queues/)[^/]+(?=/(records|receive|runs)$)|(?<=\?topic=)[^&]+")
# A field that each success of a route has. It tells ChronosDB from another server's status 200.
_SUCCESS_FIELDS = {
    "queues": "dead_letter_topic",
    "records": "receipts",
    "receive": "jobs",
    "history": "topics",
    **dict.fromkeys(("complete", "fail", "defer", "extend", "commit", "runs"), "results"),
}


def queue_path(name: str, route: str) -> str:
    return f"queues/{quote(name, safe='')}/{route}"


class Backoff:
    """The times of one operation's attempts and pauses, and the waits that servers ask for."""

    def __init__(self, urls: list[str], timeout: float) -> None:
        self._timeout, self._limit = timeout, _PAUSE_MIN
        self._untried = set(urls)
        self._took = 0.0  # the last failed attempt
        self._has_warned = False
        self._free_at = dict.fromkeys(urls, 0.0)

    def note(self, url: str, error: ChronosError, took: float) -> None:
        """A quota holds on every broker, but an outage only at its URL."""
        self._untried.discard(url)
        self._took = took
        if error._retry_after:
            for one in self._free_at if error.status == 429 else [url]:
                self._free_at[one] = max(self._free_at[one], time.monotonic() + error._retry_after)

    def choose(self, urls: list[str]) -> str:
        """Returns the first URL that is free, or else the one that is free first."""
        now = time.monotonic()
        return min(urls, key=lambda url: max(self._free_at[url], now))

    def share(self, deadline: float) -> float:
        """Returns the time of an attempt. It leaves half of the rest to the URLs after this one."""
        left = deadline - time.monotonic()
        share = left / 2 if len(self._untried) > 1 else left
        return min(max(share, self.least()), ATTEMPT_TIMEOUT)

    def least(self) -> float:
        """Returns the time that a call must have left for a retry.

        A shared request ends with its oldest call. If slow failures did not raise this bound, a
        stream of calls would keep all requests too short for a slow server.
        """
        slow = 0 if self._untried else min(2 * self._took, ATTEMPT_TIMEOUT / 2, self._timeout / 2)
        return max(slow, min(_ATTEMPT_MIN, self._timeout / 4))

    def pause(self) -> float:
        asked = max(min(self._free_at.values()) - time.monotonic(), 0)
        pause = asked + random.uniform(self._limit / 2, self._limit)
        self._limit = min(2 * self._limit, _PAUSE_MAX)
        return pause

    def warn_once(self, error: ChronosError) -> None:
        if not self._has_warned:
            log.warning("%s; trying again", error)
        self._has_warned = True


class Http:
    """The requests of one client in one process. Any thread may call it."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.threads = Threads("request", linger=_LINGER)
        """For requests whose caller cannot wait. Each user has a bound of its own."""
        tls = cache(settings.tls)
        self._endpoints = {url: Endpoint(url, tls, via) for url, via in settings.proxies.items()}
        self._order = settings.urls  # The first is in use.
        self._token_calls = Threads("token", limit=_TOKEN_CALLS_MAX, linger=0)
        # The server counts workers by this header.
        self._headers = f"User-Agent: chronosdb-python ({os.getpid()})\r\n"

    def close(self) -> None:
        """Closes the idle connections. A later attempt opens new ones."""
        for endpoint in self._endpoints.values():
            endpoint.close()

    def backoff(self) -> Backoff:
        return Backoff(self.settings.urls, self.settings.timeout)

    def call(
        self, path: str, body: Json | None = None, *, began: float | None = None, wait: float = 0
    ) -> Json:
        """Repeats a request while the server is unavailable, until the client's timeout.

        Each attempt also gets `wait`, for which the request asks the server to hold it.
        """
        deadline = (time.monotonic() if began is None else began) + self.settings.timeout
        if time.monotonic() >= deadline:
            raise UnavailableError("the call has waited too long behind others; check the server")
        encoded, backoff = None if body is None else encode(body), self.backoff()
        while True:
            try:
                return self.attempt(path, encoded, wait + backoff.share(deadline), backoff)
            except UnavailableError as error:
                pause = backoff.pause()
                if time.monotonic() + pause + backoff.least() > deadline:
                    raise
                backoff.warn_once(error)
            time.sleep(pause)

    def insist(self, path: str, body: bytes, gives_up: Callable[[], bool]) -> Json:
        """Is like `call` without a timeout. It is silent, because a worker warns of an outage."""
        backoff = self.backoff()
        while True:
            try:
                return self.attempt(path, body, ATTEMPT_TIMEOUT, backoff)
            except UnavailableError:
                time.sleep(backoff.pause())
                if gives_up():
                    raise

    def attempt(
        self,
        path: str,
        body: bytes | None,
        seconds: float,
        backoff: Backoff,
        line: Line | None = None,
    ) -> Json:
        """Sends a request to one server. If that one fails, the next attempt goes to the next."""
        url, began = backoff.choose(self._order), time.monotonic()
        endpoint, deadline = self._endpoints[url], began + seconds
        try:
            try:
                return self._log_in_and_send(url, path, body, deadline, line)
            except (http.client.HTTPException, OSError) as error:
                is_new = not self.settings.have_worked and not (line and line.is_closed)
                if is_new and _has_hung_up(error) and speaks_kafka(endpoint, deadline):
                    raise ConfigError(f"{url} is Kafka's port; {_URL_ADVICE}") from None
                raise _connection_error(url, error) from None
        except (UnavailableError, ConfigError) as error:
            if proxy := endpoint.proxy:
                via = f"the request goes through the proxy {proxy.host}:{proxy.port}"
                error.args = (f"{error}; {via}, so also {_PROXY_ADVICE}",)
            backoff.note(url, error, time.monotonic() - began)
            self._order = sorted(self._order, key=lambda other: other == url)
            if isinstance(error, ConfigError) and self.settings.have_worked:
                raise UnavailableError(*error.args) from None  # A proxy may have lost its server.
            raise

    def _log_in_and_send(
        self, url: str, path: str, body: bytes | None, deadline: float, line: Line | None
    ) -> Json:
        def send(authorization: str | None) -> Json:
            login = f"Authorization: {authorization}\r\n" if authorization else ""
            endpoint, headers = self._endpoints[url], self._headers + login
            response, text = endpoint.request(f"/v1/{path}", headers, body, deadline, line)
            return self._read(url, path, response, text)

        authorization = self._authorization(deadline)
        try:
            return send(authorization)
        except AuthError as error:
            if error.status != 401 or not self.settings.forget_token(authorization):
                raise
        return send(self._authorization(deadline))

    def _authorization(self, deadline: float) -> str | None:
        if (known := self.settings.authorization) or not self.settings.has_token_callback:
            return known
        try:
            return self._token_calls.call(self.settings.fetch_token, time_left(deadline))
        except TimeoutError:
            raise UnavailableError("the token callback has not returned in time") from None

    def _read(self, url: str, path: str, response: http.client.HTTPResponse, text: bytes) -> Json:
        try:
            fields = json.loads(text)
        except ValueError:
            fields = None
        needed = _SUCCESS_FIELDS.get(path.partition("?")[0].rpartition("/")[2])
        is_ours = isinstance(fields, dict) and (needed is None or needed in fields)
        if response.status != 200 or not is_ours:
            error = _response_error(url, path, response.status, fields, text)
            with contextlib.suppress(ValueError):  # It is absent, or a date.
                error._retry_after = min(
                    int(response.getheader("Retry-After", "")), _RETRY_AFTER_MAX
                )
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
    if _is_transient(status):
        error = UnavailableError(f"{url} is unavailable: {detail}")
    elif status == 401:
        error = AuthError(f"{url} refuses the login: {detail}; check user and password, or token")
    elif status == 407:
        error = ConfigError(f"the proxy of {url} refuses the login")
    elif status == 403 and is_ours:
        error = AuthError(detail)
    elif kind in (_PROBLEM + "unknown-topic", _PROBLEM + "unknown-group"):
        name = _QUEUE_IN_PATH.search(path)
        missing = f"there is no queue {unquote_plus(name[0])}" if name else detail.split(";")[0]
        error = NotFoundError(f"{missing}; check the name, or create the queue with declare()")
    elif kind == UNKNOWN_RUN:
        error = NotFoundError(detail)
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


def _is_transient(status: int) -> bool:
    return status >= 500 or status in (408, 429)


def _has_hung_up(error: Exception) -> bool:
    # A TLS handshake is part of connecting.
    cause = error.__cause__ if isinstance(error, ConnectError) else error
    return isinstance(cause, ConnectionResetError | ssl.SSLEOFError | ssl.SSLZeroReturnError)


def _connection_error(url: str, error: Exception) -> ChronosError:
    if isinstance(error, ConnectError):
        cause = error.__cause__
        if isinstance(cause, TunnelError):
            status = cause.args[0]
            kind = UnavailableError if _is_transient(status) else ConfigError
            return kind(f"the proxy refuses a tunnel to {url} with status {status}")
        if isinstance(cause, ssl.SSLCertVerificationError):
            return ConfigError(
                f"{url} has a certificate that cannot be verified ({cause}); "
                "pass its CA's file as ca, and use a host name that the certificate has"
            )
        if isinstance(cause, ssl.SSLError) and not _has_hung_up(error):
            return ConfigError(f"{url} refuses TLS ({cause}); check if it needs http://")
        why = getattr(cause, "strerror", None) or type(cause).__name__
        return UnavailableError(f"cannot reach {url} ({why}); start the server, or {_URL_ADVICE}")
    if not isinstance(error, OSError | http.client.IncompleteRead):
        return ConfigError(f"{url} does not speak HTTP; {_URL_ADVICE}")
    what = "not responded in time" if isinstance(error, TimeoutError) else "closed the connection"
    failure = UnavailableError(f"{url} has {what}; check the server, and {_URL_ADVICE}")
    failure._is_in_doubt = True
    return failure
