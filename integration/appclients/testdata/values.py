"""Generates values and echoes jobs. ../values_test.go describes the commands."""

import enum
import json
import math
import random
import struct
import sys
from collections import OrderedDict
from datetime import UTC, datetime
from decimal import Decimal
from os import environ
from typing import NamedTuple
from uuid import UUID

from chronosdb import Client, FinalError, InvalidError, Job


class Point(NamedTuple):
    x: int


class Plan(enum.StrEnum):
    YEARLY = "yearly"


TEXTS = ["", "7", "null", "__proto__", "constructor", "toJSON", '"\\', "\0\x7f\u2028\ufeff", "%s"]
NUMBERS = [0, -0.0, 0.1, 1e21, 1e16, 5e-324, sys.float_info.max, 2**53 - 1, -(2**53), 2.0**63]
UNFIT: list[object] = [
    *({1}, frozenset(), b"x", range(2), iter(()), print, 1j, Point(1), 10**5000),
    *(math.nan, math.inf, -math.inf, Decimal("1.10"), UUID(int=7), datetime.now(UTC)),
    *({7: "a", "7": "b"}, {None: 1}, {True: 1}, {1.5: 1}, {(1,): 1}, "\ud800", {"\udc00": 1}),
]


def text(rng: random.Random) -> str:
    if rng.random() < 0.3:
        return rng.choice(TEXTS)
    planes = [(0, 0x80), (0x80, 0xD800), (0xE000, 0x110000)]
    return "".join(chr(rng.randrange(*rng.choice(planes))) for _ in range(rng.randrange(8)))


def number(rng: random.Random) -> object:
    (real,) = struct.unpack("d", rng.randbytes(8))
    integer = rng.choice([1, -1]) * rng.getrandbits(rng.choice([8, 32, 53, 53, 54, 64, 200]))
    return rng.choice([rng.choice(NUMBERS), real if math.isfinite(real) else 0.5, integer])


def fit(rng: random.Random, depth: int) -> object:
    kind = rng.randrange(6 if depth else 3)
    if kind < 3:
        return [text(rng), number(rng), rng.choice([None, True, False, Plan.YEARLY])][kind]
    parts = [fit(rng, depth - 1) for _ in range(rng.randrange(5))]
    if kind == 3:
        return rng.choice([parts, tuple(parts)])
    fields = {text(rng): part for part in parts}
    return rng.choice([fields, OrderedDict(fields)])


def shape(value: object) -> object:
    if isinstance(value, str):
        return "s" + ".".join(f"{ord(character):x}" for character in value)
    if isinstance(value, dict):
        return {shape(key): shape(part) for key, part in value.items()}
    if isinstance(value, list | tuple):
        return [shape(part) for part in value]
    return value if value is None or isinstance(value, bool) else f"#{value!r}"


def add(id: str, rng: random.Random) -> None:
    value, line = fit(rng, 3), dict[str, object](id=id)
    if rng.random() < 0.2:
        line["field"] = field = f"k{rng.randrange(1000)}"
        value = rng.choice(UNFIT)
        value = [fit(rng, 1), {"fit": fit(rng, 1), field: rng.choice([value, [0, value]])}]
    else:
        line["value"] = shape(value)
    try:
        queue.add(value, id=id)
    except InvalidError as error:
        line["error"] = str(error)
    print(json.dumps(line))


def echo(job: Job) -> None:
    try:
        print(json.dumps({"id": job.id, "value": shape(job.data)}))
    except FinalError as error:
        print(json.dumps({"id": job.id, "error": str(error)}))
        raise


queue = Client(environ["DRIVER_URLS"]).queue(environ["DRIVER_QUEUE"])
if sys.argv[1] == "echo":
    queue.drain(echo)
else:
    generator = random.Random(int(sys.argv[2]))
    for index in range(int(sys.argv[3])):
        add(str(index), generator)
