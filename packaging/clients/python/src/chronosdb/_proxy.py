"""Chooses the proxy of a URL by urllib's rules."""

import base64
import urllib.request
from dataclasses import dataclass, field
from urllib.parse import unquote, urlsplit

from ._errors import ConfigError

direct_urls: set[str] = set()
"""Those of this process's test servers, whose loopback port no proxy elsewhere could reach."""


@dataclass(frozen=True, slots=True)
class Proxy:
    host: str
    port: int
    is_secure: bool
    login: str = field(repr=False)  # a header with its line break, or empty


def proxy_of(url: str) -> Proxy | None:
    target = urlsplit(url)
    text = urllib.request.getproxies().get(target.scheme)
    if not text or url in direct_urls or urllib.request.proxy_bypass(target.netloc):
        return None
    scheme, _, rest = text.partition("://") if "://" in text else ("http", "", text)
    credentials, _, address = rest.rpartition("@")  # A password may have a slash.
    try:
        parts = urlsplit(f"{scheme}://{address}")
        host, port = (parts.hostname or "").encode("idna").decode(), parts.port
    except ValueError:
        host = ""
    if not host or parts.scheme not in ("http", "https"):
        raise ConfigError(  # It does not quote the value, which may have a password.
            f"{target.scheme}_proxy is not the URL of an HTTP proxy; write it like "
            f"http://proxy:3128, or add {target.hostname} to no_proxy"
        )
    login = ""
    if ":" in credentials:
        token = base64.b64encode(unquote(credentials).encode()).decode()
        login = f"Proxy-Authorization: Basic {token}\r\n"
    # Like urllib, the client asks for a tunnel without TLS, because ssl cannot nest two sessions.
    is_secure = parts.scheme == "https" and target.scheme == "http"
    if login and parts.scheme == "https" and not is_secure:
        raise ConfigError(
            "https_proxy begins with https://, but a tunnel's request would carry its login "
            f"without TLS; write http:// to allow that, or add {target.hostname} to no_proxy"
        )
    return Proxy(host, port or (443 if parts.scheme == "https" else 80), is_secure, login)
