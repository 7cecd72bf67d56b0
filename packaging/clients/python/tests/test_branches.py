"""Tests concurrent steps, in threads and in each of asyncio's ways to join tasks."""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pytest
from flowing import Stage, down
from support import WAIT

from chronosdb import AsyncRun, FinalError, InvalidError, Run, StepError, workflow

type Branches = Iterable[Coroutine[Any, Any, object]]
type Join = Callable[[Branches], Awaitable[None]]


async def gather(branches: Branches) -> None:
    await asyncio.gather(*branches)


async def group(branches: Branches) -> None:
    async with asyncio.TaskGroup() as tasks:
        for branch in branches:
            tasks.create_task(branch)


async def settled(branches: Branches) -> None:
    for result in await asyncio.gather(*branches, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result


def refuse() -> None:
    raise FinalError("no stock")


@pytest.mark.parametrize("join", [gather, group, settled])
@pytest.mark.parametrize("last", ["pack 0", "pack 3", "ship 1", "ship 3"])
def test_a_cancellation_undoes_each_step_that_has_begun(
    stage: Stage, join: Join, last: str
) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        slots = asyncio.Semaphore(2)

        def act(name: str) -> None:
            stage.calls.append(name)
            if name == last:
                stage.cancel()

        async def leg(n: int) -> None:
            async with slots:
                for name in f"pack {n}", f"ship {n}":
                    declared.setdefault(name)
                    await run.step(name, partial(act, name), undo=stage.remote(f"undo {name}"))

        await join(map(leg, range(4)))
        await run.sleep("delivery", "1d")

    declared: dict[str, None] = {}
    stage.is_down = True  # The undos then need a replay.
    stage.begin(order)
    assert stage.settle() == "waiting"
    begun, stage.is_down = stage.calls.copy(), False
    assert stage.settle("1h") == "cancelled"
    assert stage.calls[len(begun) :] == [
        f"undo {name}" for name in reversed(declared) if name in begun
    ]
    assert len(begun) <= begun.index(last) + 3  # Each slot may have had a step released.


@pytest.mark.parametrize("end", ["cancelled", "failed"])
@pytest.mark.parametrize("threads", [1, 4])
def test_a_pool_undoes_each_step_that_has_begun(stage: Stage, end: str, threads: int) -> None:
    def act(n: int) -> None:
        stage.calls.append(n)
        if n == 5:
            stage.cancel() if end == "cancelled" else refuse()

    @workflow("order")
    def order(run: Run) -> None:
        def leg(n: int) -> None:
            run.step(f"{n}", partial(act, n), undo=stage.remote(f"undo {n}"))

        with ThreadPoolExecutor(threads) as pool:
            list(pool.map(leg, range(16)))
        run.sleep("delivery", "1d")

    stage.is_down = True
    stage.begin(order)
    assert stage.settle() == "waiting"
    begun, stage.is_down = stage.calls.copy(), False
    assert stage.settle("1h") == end
    assert sorted(stage.calls[len(begun) :]) == sorted(f"undo {n}" for n in begun)


def test_a_pool_without_undos_is_simply_cancelled(stage: Stage) -> None:
    @workflow("mailing")
    def mailing(run: Run) -> None:
        with ThreadPoolExecutor(4) as pool:
            for n in range(40):
                pool.submit(run.step, f"{n}", stage.cancel if n == 5 else stage.act(n))

    stage.begin(mailing)
    assert (stage.settle(), len(stage.calls) < 39) == ("cancelled", True)


@pytest.mark.parametrize("join", [gather, group, settled])
def test_a_refund_in_the_handler_of_a_branch_stalls_the_run(stage: Stage, join: Join) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        async def leg() -> None:
            try:
                await run.step("ship", down)
            finally:
                await asyncio.shield(run.step("refund", stage.act("refund")))

        await join([run.step("mail", down), leg()])

    stage.begin(order)
    stage.settle()
    stage.cancel()
    stage.assert_stalls('step "refund" in except or finally cannot run')
    assert stage.calls == []


@pytest.mark.parametrize(("join", "slots"), [(gather, 2), (group, 2), (group, 6), (settled, 6)])
def test_an_outage_of_several_tasks_stalls_the_run(stage: Stage, join: Join, slots: int) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        limit = asyncio.Semaphore(slots)

        async def leg(n: int) -> None:
            async with limit:
                await run.step(f"{n}", stage.remote(n), backoff=f"{n % 2 + 1}h")

        run.undo("refund", stage.act("refund"))
        await join(map(leg, range(6)))

    stage.is_down = True
    stage.begin(order)
    assert stage.settle("1h", "1h") == "stalled"
    stage.is_down = False
    assert (stage.retry("2h"), sorted(stage.calls)) == ("completed", [*range(6)])


@pytest.mark.parametrize("first", [0, 1])
def test_an_outage_of_a_pool_stalls_the_run(stage: Stage, first: int) -> None:
    @workflow("order")
    def order(run: Run) -> None:
        def leg(n: int) -> None:
            run.step(f"{n}", stage.remote(n), backoff="1h" if n == first else "2h")

        with ThreadPoolExecutor(2) as pool:
            for future in [pool.submit(leg, n) for n in range(6)]:
                future.result()

    stage.is_down = True
    stage.begin(order)
    assert stage.settle("1h", "1h", "2h") == "stalled"
    stage.is_down = False
    assert (stage.retry("2h"), sorted(stage.calls)) == ("completed", [*range(6)])


def test_a_pool_goes_on_if_the_function_ignores_a_failure(stage: Stage) -> None:
    @workflow("mailing")
    def mailing(run: Run) -> list[bool]:
        with ThreadPoolExecutor(1) as pool:
            steps = [down, stage.act(1), down, stage.act(3)]
            sent = [pool.submit(run.step, f"{n}", one, attempts=1) for n, one in enumerate(steps)]
        return [one.exception() is None for one in sent]

    stage.begin(mailing)
    assert (stage.settle(), stage.calls) == ("completed", [1, 3])
    assert stage.status().result == [False, True, False, True]


@pytest.mark.parametrize("raises", [False, True])
def test_a_held_failure_keeps_its_place_and_its_stall(stage: Stage, raises: bool) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> list[str]:
        ends, errors = [], []

        async def leg(name: str, function: Callable[[], object], attempts: int) -> None:
            try:
                await run.step(name, function, attempts=attempts)
            except StepError as error:
                errors.append(error)
            ends.append(name)

        flaky = lambda: run.attempt > 1 or down()  # noqa: E731
        await gather([leg("slow", flaky, 2), leg("bad", stage.remote("bad"), 1), leg("ok", int, 1)])
        if raises and errors:
            raise errors[0]
        await run.sleep("replay", "0s")
        return ends

    stage.is_down = True
    stage.begin(order)
    assert stage.settle("1h") == ("stalled" if raises else "completed")
    if raises:
        stage.is_down = False
        assert (stage.retry(), stage.calls) == ("completed", ["bad"])
    assert stage.status().result == (["ok", "slow", "bad"] if raises else ["bad", "ok", "slow"])


@pytest.mark.parametrize("cancels", [False, True])
def test_a_replay_keeps_the_winner_of_a_race(stage: Stage, cancels: bool) -> None:
    @workflow("race")
    async def race(run: AsyncRun) -> None:
        has_won = asyncio.Event()
        slow = asyncio.create_task(run.step("slow", has_won.wait))
        fast = asyncio.create_task(gather([run.step("fast", int)]))
        done, _ = await asyncio.wait([slow, fast], return_when=asyncio.FIRST_COMPLETED)
        slow.cancel() if cancels else has_won.set()
        await run.step("book", stage.act(done == {fast}))
        await run.sleep("replay", "1h")
        await run.step("pay", stage.act(done == {fast}))

    stage.begin(race)
    assert (stage.settle("1h"), stage.calls) == ("completed", [True, True])


def test_a_replay_keeps_the_order_of_threads(stage: Stage) -> None:
    @workflow("race")
    def race(run: Run) -> list[str]:
        ends: list[str] = []
        has_won = threading.Event()

        def ask(name: str, function: Callable[[], object]) -> None:
            run.step(name, function)
            ends.append(name)
            has_won.set()

        with ThreadPoolExecutor(2) as pool:
            pool.submit(ask, "slow", partial(has_won.wait, WAIT))
            pool.submit(ask, "fast", int)
        run.sleep("replay", "0s")
        return ends

    stage.begin(race)
    assert (stage.settle(), stage.status().result) == ("completed", ["fast", "slow"])


def test_a_step_that_a_deploy_has_removed_holds_up_no_branch(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("chronosdb._order._PATIENCE_SECONDS", 0.05)
    names = ["a", "b", "c"]

    @workflow("order")
    async def order(run: AsyncRun) -> None:
        await group(run.step(name, stage.act(name)) for name in names)
        await run.sleep("replay", "1h")

    stage.begin(order).drain()
    names.remove("a")
    assert (stage.settle("1h"), stage.calls) == ("completed", ["a", "b", "c"])


def test_a_timeout_of_the_function_stalls_before_any_later_call(stage: Stage) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        try:
            await asyncio.wait_for(run.step("rate", rates[0]), 0.05)
        except TimeoutError:
            stage.calls.append("timeout")
        await run.step("charge", stage.act("charge"))

    rates: list[Callable[[], object]] = [asyncio.Event().wait]
    stage.begin(order)
    stage.assert_stalls("use the step's option timeout")
    rates[0] = int
    assert (stage.retry(), stage.calls) == ("completed", ["timeout", "charge"])


def test_a_timeout_that_leaves_its_step_running_decides_nothing(stage: Stage) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        is_late = asyncio.Event()
        rate = asyncio.create_task(run.step("rate", is_late.wait))
        done, _ = await asyncio.wait([rate], timeout=0.3)
        is_late.set()
        await run.step("charge", stage.act(bool(done)))
        await run.sleep("replay", "0s")
        await run.step("ship", stage.act(bool(done)))

    stage.begin(order)
    assert (stage.settle(), stage.calls) == ("completed", [True, True])


def test_a_step_that_its_task_group_has_cancelled_stays_ended(stage: Stage) -> None:
    bugs = [KeyError("a bug")]

    @workflow("group")
    async def grouped(run: AsyncRun) -> None:
        has_begun = asyncio.Event()

        async def hang() -> None:
            stage.calls.append("hang")
            has_begun.set()
            await asyncio.Event().wait()

        async def spoil() -> None:
            if bugs:
                await has_begun.wait()
                raise bugs.pop()
            await run.step("bad", down, attempts=1)

        try:
            await group([run.step("hang", hang), spoil()])
        except* StepError:
            await run.step("fallback", stage.act("fallback"))
        await run.sleep("replay", "1m")

    with pytest.raises(ExceptionGroup):
        stage.begin(grouped).drain()
    stage.server.advance("1h")
    assert (stage.settle("1m"), stage.calls) == ("completed", ["hang", "hang", "fallback"])


def test_only_steps_run_concurrently(stage: Stage) -> None:
    @workflow("maps")
    async def maps(run: AsyncRun) -> None:
        await asyncio.gather(run.sleep("a", "1h"), run.map("b", maps, [1]))

    with pytest.raises(InvalidError, match="children of one map"):
        stage.begin(maps).drain()


def test_a_backoff_in_a_task_group_fails_no_sibling(stage: Stage) -> None:
    @workflow("group")
    async def grouped(run: AsyncRun) -> None:
        flaky = lambda: run.attempt > 1 or down()  # noqa: E731
        await group(run.step(f"{n}", flaky, backoff=f"{n}m") for n in (1, 2, 3))

    stage.begin(grouped)
    assert stage.settle("1m", "1m", "1m") == "completed"


def test_a_function_that_waits_for_an_unwound_task_ends_its_turn(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("chronosdb._turn._PATIENCE_SECONDS", 0.5)

    @workflow("order")
    async def order(run: AsyncRun) -> None:
        queue = asyncio.Queue[tuple[str, Any]]()

        async def serve() -> None:
            while True:
                await run.step(*await queue.get(), backoff="1m")
                queue.task_done()

        serving = asyncio.create_task(serve())
        try:
            queue.put_nowait(("flaky", lambda: run.attempt > 1 or down()))
            await queue.join()
        finally:
            queue.put_nowait(("tell", lambda: stage.calls.append("tell")))
            await queue.join()
            serving.cancel()

    stage.begin(order)
    assert (stage.settle("2m"), stage.calls) == ("completed", ["tell"])
