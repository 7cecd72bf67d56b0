"""Judges and describes an exception, for jobs and steps alike."""

import math
import traceback
from typing import Any, Literal, NamedTuple

from ._errors import InvalidError
from ._job import FinalError
from ._records import milliseconds_of

_REASON_BYTES_MAX = 2048  # what the server keeps
_CAUSES_MAX = 5


class Stall(FinalError):
    """Stalls a run at once. Its message is the whole reason."""


class FinalMisuse(InvalidError, FinalError):
    """A misused call that stalls its run at once."""


class Lacking(InvalidError):
    """This worker lacks a run's code, and leaves the turn to another."""

    _chronosdb_verdict, delay = "defer", "5s"


class Verdict(NamedTuple):
    kind: Literal["retry", "final", "defer"]
    delay: str | None  # It replaces the backoff.
    is_expected: bool  # The application has asked for it, so `drain` does not raise it.


def leaves(error: BaseException) -> list[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        return [leaf for one in error.exceptions for leaf in leaves(one)]
    return [error]


def judge(error: BaseException) -> Verdict:
    """In a group, one final error counts, and otherwise the longest delay."""
    errors: list[Any] = leaves(error)
    # Unlike isinstance, the mark also knows the errors of a second copy of the library.
    kinds = [getattr(type(one), "_chronosdb_verdict", None) for one in errors]
    is_expected = all(kinds) and not any(isinstance(one, InvalidError) for one in errors)
    if "final" in kinds:
        return Verdict("final", None, is_expected)
    delays = [one.delay for one, kind in zip(errors, kinds, strict=True) if kind]
    delay = max(delays, key=_length_of, default=None)
    return Verdict("defer" if set(kinds) == {"defer"} else "retry", delay, is_expected)


def _length_of(delay: str) -> float:
    try:
        return milliseconds_of("wait", delay)
    except InvalidError:
        return math.inf  # It wins, so that whoever applies it can refuse it.


def text_of(error: BaseException) -> str:
    """Returns the class and the message of the exception and of its causes."""
    errors = [error]
    for one in errors:
        if len(errors) < _CAUSES_MAX:
            errors += [one.__cause__] if one.__cause__ else []
            errors += one.exceptions if isinstance(one, BaseExceptionGroup) else []
    texts = [f"{type(one).__name__}: {one}".removesuffix(": ") for one in errors[:_CAUSES_MAX]]
    return shorten("; caused by ".join(texts))


def reason_of(error: BaseException) -> str:
    """Returns the exception and then its traceback."""
    if isinstance(error, Stall):
        return shorten(str(error))
    frames = error.__traceback__ and error.__traceback__.tb_next  # The first is the library's.
    # A SyntaxError begins with indented lines that show its place.
    lines = traceback.format_exception_only(error)
    summary = next((line for line in lines if not line.startswith(" ")), lines[0]).strip()
    whole = "".join(traceback.format_exception(type(error), error, frames)).strip()
    return shorten(f"{summary}\n{whole}")


def shorten(reason: str) -> str:
    """Leaves out the middle of a long reason."""
    text = reason.encode(errors="backslashreplace")
    if len(text) > _REASON_BYTES_MAX:
        gap, head = b"\n...\n", _REASON_BYTES_MAX // 4
        text = text[:head] + gap + text[head + len(gap) - _REASON_BYTES_MAX :]
    return text.decode(errors="ignore")
