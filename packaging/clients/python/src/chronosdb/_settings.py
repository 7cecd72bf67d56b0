"""A client's arguments: its servers, its credentials and its TLS context."""

import asyncio
import base64
import inspect
import logging
import os
import re
import ssl
from collections.abc import Awaitable, Callable, Sequence
from datetime import timedelta
from pathlib import Path
from typing import TypedDict
from urllib.parse import urlsplit

from ._errors import ConfigError, UnavailableError
from ._proxy import proxy_of
from ._records import check_names, seconds_of
from ._threads import spare_loop

DEFAULT_URL = "http://127.0.0.1:8080"
_TIMEOUT = 30.0

log = logging.getLogger("chronosdb")


class ClientOptions(TypedDict, total=False):
    user: str | None
    password: str | None
    token: str | Callable[[], str | Awaitable[str]] | None
    """A bearer token, or a function that is called again when the server refuses its token."""
    ca: str | os.PathLike[str] | ssl.SSLContext | None
    """The file of a private CA, or a whole TLS context, which may have a client certificate."""
    timeout: float | timedelta
    """How long a call may take, with its retries. The default is 30 seconds."""


class Settings:
    def __init__(self, url: str | Sequence[str], options: ClientOptions) -> None:
        check_names(options, ClientOptions, ConfigError)
        urls = url.split(",") if isinstance(url, str) else url or ()
        self.urls = [_check_url(one) for one in urls]
        self.timeout = seconds_of("timeout", options.get("timeout", _TIMEOUT))
        if not self.urls or not self.timeout:
            raise ConfigError("a client needs at least one URL, and a timeout above 0")
        self.proxies = {one: proxy_of(one) for one in self.urls}  # macOS forbids it after a fork.
        self.have_worked = False  # A request has succeeded, so the URLs are probably right.
        self.loop: asyncio.AbstractEventLoop | None = None  # that of AsyncClient's latest call
        self._ca = _read_ca(options.get("ca"))
        user, password, token = options.get("user"), options.get("password"), options.get("token")
        if (user is None) != (password is None) or (user is not None and token is not None):
            raise ConfigError("give either both user and password, or a token")
        self._token_callback = token if callable(token) else None
        self.has_token_callback = callable(token)
        self.authorization = None if token is None or callable(token) else _bearer(token)
        if user is not None:
            self.authorization = "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()

    def tls(self) -> ssl.SSLContext:
        """Each process makes its own context, because gevent may replace `ssl` after a fork."""
        if isinstance(self._ca, ssl.SSLContext):
            return self._ca
        context = ssl.create_default_context(cadata=self._ca)
        # Unlike OpenSSL and Node.js, Python would refuse the CA that `openssl req -x509` makes.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        return context

    def fetch_token(self) -> str:
        """Returns the value of the header Authorization, and calls the callback if it must."""
        if known := self.authorization:  # Another thread has been faster.
            return known
        assert self._token_callback
        try:
            token = self._token_callback()
            if inspect.isawaitable(token):
                loop = self.loop if self.loop and self.loop.is_running() else spare_loop.get()
                waiting = asyncio.wait_for(token, self.timeout)
                token = asyncio.run_coroutine_threadsafe(waiting, loop).result(self.timeout)
        except Exception as error:  # Its text may quote the identity provider's secrets.
            name = type(error).__name__
            raise UnavailableError(f"the token callback has raised {name}") from None
        self.authorization = fresh = _bearer(token)
        return fresh

    def forget_token(self, refused: str | None) -> bool:
        """Reports whether the next request may have another token."""
        if self.has_token_callback and self.authorization == refused:
            self.authorization = None
        return self.has_token_callback


def _check_url(url: str) -> str:
    url = url.strip().rstrip("/")
    if "@" in url:
        raise ConfigError("a URL must not have credentials; pass them as user and password")
    try:
        parts = urlsplit(url)
        is_valid: object = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
        is_valid = is_valid and re.fullmatch(rb"[!-~]+", (parts.hostname or "").encode("idna"))
    except ValueError:
        is_valid = False
    if not is_valid or "?" in url or "#" in url:
        shown = url.partition("?")[0]
        raise ConfigError(f"{shown!r} is not the URL of a server; write it like {DEFAULT_URL}")
    return url


def _read_ca(ca: str | os.PathLike[str] | ssl.SSLContext | None) -> str | ssl.SSLContext | None:
    if ca is None or isinstance(ca, ssl.SSLContext):
        return ca
    try:
        text = Path(ca).read_text("ascii", "ignore")
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=text)
    except (OSError, ValueError) as error:
        raise ConfigError(f"ca must name a file with PEM certificates: {error}") from None
    return text


def _bearer(token: object) -> str:
    if not isinstance(token, str) or not re.fullmatch(r"[!-~]+", token.strip()):
        raise ConfigError("the token must be a string of printable ASCII without spaces")
    return "Bearer " + token.strip()
