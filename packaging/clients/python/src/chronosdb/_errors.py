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
    """The queue or the run does not exist."""


class UnavailableError(ChronosError):
    """No server has completed the call in time. It may or may not have taken effect."""


class StuckError(ChronosError):
    """A handler has ignored its time limit, so its worker has ended. Let the process end too."""


class StepError(Exception):
    """A step has failed for good. `error` is the text of its last exception."""

    def __init__(self, name: str, error: str) -> None:
        super().__init__(name, error)
        self.name, self.error = name, error

    def __str__(self) -> str:
        return f'step "{self.name}" has failed: {self.error}'


class RunFailed(Exception):
    """A run has ended in the `state` "failed", "cancelled" or "terminated"."""

    def __init__(self, state: str, error: str) -> None:
        super().__init__(state, error)
        self.state, self.error = state, error

    def __str__(self) -> str:
        what = "has failed" if self.state == "failed" else f"was {self.state}"
        return f"the run {what}: {self.error}" if self.error else f"the run {what}"


def _cause_of(end: RunFailed) -> str:
    if end.state == "failed":
        return end.error
    return f"it was {end.state}: {end.error}".removesuffix(": ")


class ChildError(Exception):
    """Some children have not completed. `results` has each child's result or its `RunFailed`."""

    def __init__(self, name: str, results: list[Any]) -> None:
        super().__init__(name, results)
        self.name, self.results = name, results

    def __str__(self) -> str:
        failed = [
            f"item {i}: {_cause_of(one)}"
            for i, one in enumerate(self.results)
            if isinstance(one, RunFailed)
        ]
        count = f"{len(failed)} of {len(self.results)} children of {self.name!r}"
        return "; ".join([f"{count} have not completed", *failed[:1]])
