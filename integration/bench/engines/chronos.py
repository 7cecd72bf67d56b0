"""Generates the benchmark's workflow load with the Python library.

integration/bench runs this program, and its workflows.go describes the command.
"""

import argparse
import asyncio
import json
import time
from functools import partial

from chronosdb import AsyncClient, AsyncRun, workflow

STEPS = 3
ROUNDS_MIN = 3


@workflow("steps")
async def steps(run: AsyncRun) -> int:
    count = 0
    while count < STEPS:
        count = await run.step(f"s{count}", partial(increment, count))
    return count


async def increment(count: int) -> int:
    return count + 1


async def runs(address: str, seconds: float, producers: int, concurrency: int) -> None:
    queue = AsyncClient(f"http://{address}").workflows("bench", [steps])
    await queue.declare()
    worker = queue.start(concurrency=concurrency)
    latencies: list[int] = []

    async def run_once() -> None:
        began = time.perf_counter_ns()
        result = await queue.result((await queue.add(steps)).id)
        if result != STEPS:
            raise RuntimeError(f"a run has returned {result!r}, not {STEPS}")
        latencies.append(time.perf_counter_ns() - began)

    async def repeat() -> None:
        while True:
            await run_once()

    async def measure() -> dict[str, object]:
        latencies.clear()
        began = time.perf_counter_ns()
        await asyncio.sleep(seconds)
        while len(latencies) < ROUNDS_MIN * producers:  # noqa: ASYNC110 - This wait is rare.
            await asyncio.sleep(0.01)
        return {
            "jobs": len(latencies),
            "elapsed": time.perf_counter_ns() - began,
            "late": latencies,
        }

    await run_once()
    async with worker, asyncio.TaskGroup() as callers:
        for _ in range(producers):
            callers.create_task(repeat())
        await measure()
        print("{}", flush=True)
        print(json.dumps(await measure()), flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("command", choices=["runs"])
    parser.add_argument("address")
    parser.add_argument("--seconds", type=float, required=True)
    parser.add_argument("--producers", type=int, required=True)
    parser.add_argument("--concurrency", type=int, required=True)
    flags = parser.parse_args()
    asyncio.run(runs(flags.address, flags.seconds, flags.producers, flags.concurrency))
