"""Converts values to JSON and back, and refuses those that JSON would change."""

import json
import math
from typing import Any

from ._errors import InvalidError

NAME_BYTES_MAX = 255
_VALUE_BYTES_MAX = 1 << 20
_DEPTH_MAX = 500  # A handler's parser needs room on its stack.
_INTEGER_BITS_MAX = 14_000  # By default, Python parses no integer with more than 4,300 digits.

_to_text = json.JSONEncoder(
    separators=(",", ":"), ensure_ascii=False, allow_nan=False, check_circular=False
).encode


class _Unfit(Exception):
    def __init__(self, why: str) -> None:
        self.why = why
        self.path: list[object] = []  # the innermost key first


def value_text(name: str, value: object) -> str:
    """Returns the JSON of an application's value, or names the part that is unfit."""
    check_value(name, value)
    return _to_text(value)


def check_value(name: str, value: object) -> None:
    try:
        _check(value, 0)
    except _Unfit as unfit:
        path = "".join(f"[{key!r}]" for key in reversed(unfit.path))
        raise InvalidError(f"{name}{path} is not JSON: {unfit.why}") from None
    except RecursionError:
        why = f"it contains itself, or has more than {_DEPTH_MAX} levels"
        raise InvalidError(f"{name} is not JSON: {why}") from None


def fit(what: str, value: object, limit: int = _VALUE_BYTES_MAX) -> Any:
    """Returns a value of a run as a replay would get it."""
    return decode(limited(what, value_text(what, value), limit))


def limited(what: str, text: str, limit: int = _VALUE_BYTES_MAX) -> bytes:
    if len(raw := text.encode()) > limit:
        advice = "store it elsewhere, and pass its name"
        raise InvalidError(f"{what} has {len(raw)} bytes, and the limit is {limit}; {advice}")
    return raw


def checked_name(what: str, name: object) -> str:
    """Checks the name of a workflow, a run, a call or a signal."""
    if not isinstance(name, str):
        raise InvalidError(f"the name of {what} has the type {type(name).__name__}; give a string")
    check_value(f"the name of {what}", name)
    if not 0 < len(name.encode()) <= NAME_BYTES_MAX:
        raise InvalidError(f"the name of {what} is {name!r:.40}; give 1 to {NAME_BYTES_MAX} bytes")
    return name


def encode(fields: object) -> bytes:
    """Encodes a request whose values are known to be fit."""
    return _to_text(fields).encode()


def decode(raw: bytes) -> Any:
    return _from_text(raw.decode().removeprefix("\ufeff"))


def _check(value: object, depth: int) -> None:
    if isinstance(value, str):
        if not value.isascii():
            _check_text(value)
    elif isinstance(value, int):
        if value.bit_length() > _INTEGER_BITS_MAX:
            raise _Unfit("the integer has too many digits; give it as a string")
    elif isinstance(value, float):
        if not math.isfinite(value):
            raise _Unfit(f"it is {value}; give None or a string")
    elif value is not None:
        if depth == _DEPTH_MAX:
            raise RecursionError
        for key, part in _parts(value):
            try:
                _check(part, depth + 1)
            except _Unfit as unfit:
                unfit.path.append(key)
                raise


def _parts(value: object) -> Any:
    if isinstance(value, dict):
        for key in value:
            if not isinstance(key, str):
                raise _Unfit(f"its key {key!r} would arrive as a string; convert it with str()")
            if not key.isascii():
                _check_text(key)
        # The items of Django's QueryDict, for example, have only one of each key's values.
        if type(value) is not dict and dict(value.items()) != dict(dict.items(value)):
            raise _Unfit(f"a {type(value).__name__} hides some of its values; give a dict")
        return value.items()
    if isinstance(value, tuple) and hasattr(value, "_fields"):
        raise _Unfit(f"a {type(value).__name__} would lose its names; convert it with _asdict()")
    if isinstance(value, list | tuple):
        return enumerate(value)
    advice = "give a dict, a list, a string, a number, a bool or None"
    raise _Unfit(f"it has the type {type(value).__name__}; {advice}")


def _check_text(text: str) -> None:
    try:
        text.encode()
    except UnicodeEncodeError as error:
        half = ascii(text[error.start])
        raise _Unfit(f"it has {half}, half of a surrogate pair; give valid Unicode") from None


def _finite(text: str) -> float:
    if math.isinf(number := float(text)):
        raise ValueError(f"{text} is too large for a float")
    return number


_from_text = json.JSONDecoder(parse_float=_finite).decode
