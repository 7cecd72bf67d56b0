"""The errors that the client raises."""

from collections.abc import Sequence
from typing import Any


class ChronosError(Exception):
    """The base of all errors. `status` and `type` are set if the server has responded."""

    status: int | None = None
    type: str | None = None
    # These say which records of a request are stored, and how long to wait before a retry.
    _receipts: Sequence[dict[str, Any]] = ()
    _retry_after = 0.0
    _is_in_doubt = False  # The request may have taken effect.


class ConfigError(ChronosError):
    """The client's URL or TLS settings are wrong."""


class AuthError(ChronosError):
    """The credentials are wrong, or the user lacks a permission."""


class InvalidError(ChronosError, ValueError):
    """The client or the server has refused an argument. The call has had no effect."""


class NotFoundError(ChronosError):
    """The queue does not exist."""


class UnavailableError(ChronosError):
    """No server has completed the call in time. It may or may not have taken effect."""


class StuckError(ChronosError):
    """A handler has ignored its time limit, so its worker has ended. Let the process end too."""
