"""Recognizes Kafka's port, which hangs up on HTTP just as a proxy without a server does."""

import asyncio
import ssl
import struct
from urllib.parse import urlsplit

_TIMEOUT = 2.0  # seconds
_CORRELATION_ID = b"port"
# The length, the key and the version of ApiVersions, which needs no login, and no client ID.
_REQUEST = struct.pack(">ihh4sh", 10, 18, 0, _CORRELATION_ID, -1)


async def speaks_kafka(url: str, tls: ssl.SSLContext | None) -> bool:
    """Tries with and without TLS, because a URL with the wrong port may have either scheme."""
    parts = urlsplit(url)
    port = parts.port or (443 if parts.scheme == "https" else 80)
    return any(await asyncio.gather(*(_ask(parts.hostname, port, x) for x in (False, tls or True))))


async def _ask(host: str | None, port: int, tls: ssl.SSLContext | bool) -> bool:
    try:
        async with asyncio.timeout(_TIMEOUT):
            reader, writer = await asyncio.open_connection(host, port, ssl=tls)
            try:
                writer.write(_REQUEST)
                return (await reader.readexactly(8))[4:] == _CORRELATION_ID
            finally:
                writer.transport.abort()
    except (OSError, EOFError):
        return False
