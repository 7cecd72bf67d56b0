"""Recognizes Kafka's port, which hangs up on HTTP just as a proxy without a server does."""

import struct
import time

from ._connection import Endpoint, time_left

_TIMEOUT = 2.0  # seconds
_CORRELATION_ID = b"port"
# The length, the key and the version of ApiVersions, which needs no login, and no client ID.
_REQUEST = struct.pack(">ihh4sh", 10, 18, 0, _CORRELATION_ID, -1)


def speaks_kafka(endpoint: Endpoint, deadline: float) -> bool:
    """Tries with and without TLS, because a URL with the wrong port may have either scheme."""
    deadline = min(deadline, time.monotonic() + _TIMEOUT)
    return not endpoint.proxy and any(_ask(endpoint, tls, deadline) for tls in (False, True))


def _ask(endpoint: Endpoint, is_secure: bool, deadline: float) -> bool:
    try:
        with endpoint.connect(is_secure, deadline) as sock, sock.makefile("rb") as response:
            sock.settimeout(time_left(deadline))
            sock.sendall(_REQUEST)
            return response.read(8)[4:] == _CORRELATION_ID
    except OSError:
        return False
