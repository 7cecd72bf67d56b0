"""Each test has a server of its own, because most move its clock."""

import asyncio
import json
import threading
import urllib.request
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import asynccontextmanager, contextmanager, nullcontext, suppress
from functools import partial
from typing import Any

import pytest
from support import WAIT, Forward, Proxy, Response, until
from test_outbox import Connection

from chronosdb import (
    AsyncClient,
    AsyncRun,
    ChildError,
    Client,
    Defer,
    FinalError,
    InvalidError,
    Job,
    NotFoundError,
    RetryError,
    Run,
    RunCancelled,
    RunFailed,
    RunStatus,
    StepError,
    Workflow,
    Workflows,
    workflow,
)
from chronosdb.testing import Server

calls: list[Any] = []
mail = suspend = charge = refund = ship = audit = calls.append


@pytest.fixture(autouse=True)
def _forget_calls() -> None:
    calls.clear()


def begin(chronos: Server, *workflows: Workflow, data: object = None) -> Workflows:
    """Starts the first workflow as the run "r"."""
    flows = chronos.client.workflows("flows", workflows)
    flows.declare(partitions=1, attempts=2, backoff="1h", backoff_jitter=0)
    flows.add(workflows[0], data, id="r")
    return flows


def status(flows: Workflows, id: str = "r") -> RunStatus:
    found = flows.get(id)
    assert found
    return found


def fail(*errors: Exception) -> str:
    """Raises one error at each call, and then succeeds."""
    calls.append("try")
    if calls.count("try") <= len(errors):
        raise errors[calls.count("try") - 1]
    return "ok"


# page queues/workflows.md
@workflow("notify")
def notify(run: Run) -> None:
    run.step("mail", lambda: mail(run.data), attempts=5, backoff="1m")


@workflow("dunning")
def dunning(run: Run) -> str:
    run.sleep("term", "14d")
    if run.wait("grace", "paid", timeout="3d"):  # An earlier signal counts.
        return "paid"
    run.progress("reminding")
    run.map("remind", notify, run.data["contacts"])  # starts children, and joins them
    if run.wait("last call", "paid", timeout="7d"):
        return "paid late"
    run.step("suspend", lambda: suspend(run.id))
    return "suspended"


def test_a_late_payment(chronos: Server) -> None:
    billing = chronos.client.workflows("billing", [dunning, notify])
    billing.declare()  # A worker calls billing.work().
    billing.add(dunning, {"contacts": ["ann", "bob"]}, id="invoice-7")
    chronos.advance("18d", drain=billing)  # drains at each due time
    assert (run := billing.get("invoice-7"))
    assert run.progress == "reminding"
    billing.signal("invoice-7", "paid", {"cents": 900})
    billing.drain()
    assert billing.result("invoice-7", timeout="5s") == "paid late"
    # end
    assert sorted(calls) == ["ann", "bob"]


def test_timeouts(chronos: Server) -> None:
    flows = begin(chronos, dunning, notify, data={"contacts": []})
    assert flows.add("dunning", id="r").duplicate
    chronos.advance("23d", drain=flows)
    with pytest.raises(TimeoutError, match="still waiting"):
        flows.result("r", timeout="0s")
    chronos.advance("1d", drain=flows)
    assert (status(flows).result, calls) == ("suspended", ["r"])
    assert flows.signal("r", "paid") == "ended"


def test_early_signals_are_consumed_once_in_order(chronos: Server) -> None:
    @workflow("collect")
    def collect(run: Run) -> list[Any]:
        found = [run.wait(f"wait {n}", ["a", "b"], timeout="1h") for n in range(3)]
        return [one and [one.name, one.data] for one in found]

    flows = chronos.client.workflows("flows", [collect])
    flows.declare(retention="2d")
    assert flows.signal("r", "b", 1, idempotency_key="k") == "done"
    assert flows.signal("r", "b", 1, idempotency_key="k") == "duplicate"
    flows.signal("r", "other")
    flows.signal("r", "a", 2)
    flows.add(collect, id="r", delay="1h")
    chronos.advance("2h", drain=flows)
    assert status(flows).result == [["b", 1], ["a", 2], None]


def test_retries(chronos: Server) -> None:
    errors = Defer("10m"), OSError("down"), RetryError("busy", "5h")

    @workflow("flaky")
    def flaky(run: Run) -> object:
        pair: Any = run.step("pair", lambda: (1, 2))
        pair.append(run.step("call", lambda: fail(*errors), attempts=3))
        run.sleep("replay", "0s")
        return pair

    flows = begin(chronos, flaky)
    for by, tries in ("9m", 1), ("1m", 2), ("59m", 2), ("1m", 3), ("299m", 3), ("2m", 4):
        chronos.advance(by, drain=flows)
        assert len(calls) == tries
    assert status(flows).result == [1, 2, "ok"]


@pytest.mark.parametrize(
    ("function", "text", "tries"),
    [
        (lambda: fail(OSError("first"), OSError("last")), "OSError: last", 2),
        (lambda: fail(FinalError("no card")), "no card", 1),
        (lambda: fail() * (1 << 19), "the limit is 1048576", 1),
    ],
)
def test_a_step_fails_for_good(
    chronos: Server, function: Callable[[], object], text: str, tries: int
) -> None:
    flows = begin(chronos, workflow("doomed")(lambda run: run.step("call", function)))
    chronos.advance("1d", drain=flows)
    with pytest.raises(RunFailed, match=text):
        flows.result("r", timeout="5s")
    assert len(calls) == tries


def test_a_cancellation_joins_the_children_and_compensates(chronos: Server) -> None:
    @workflow("leg")
    def leg(run: Run) -> None:
        try:
            run.wait("arrival", "arrived")
        finally:
            run.step("release", lambda: calls.append("release"))

    @workflow("trip")
    def trip(run: Run) -> None:
        run.step("book", lambda: calls.append("book"))
        try:
            run.call("leg", leg)
        except RunCancelled:
            run.sleep("cool off", "1h")
            run.step("refund", lambda: calls.append("refund"))
            raise

    flows = begin(chronos, trip, leg)
    flows.drain()
    assert calls == ["book"]
    assert flows.cancel("r", "changed plans") == "done"
    chronos.advance("1h", drain=flows)
    assert (status(flows).state, calls) == ("cancelled", ["book", "release", "refund"])


def test_a_large_map_with_a_failed_child(chronos: Server) -> None:
    @workflow("invert")
    def invert(run: Run) -> float:
        return run.step("divide", lambda: 1 / int(run.data), attempts=1)

    @workflow("parent")
    def parent(run: Run) -> object:
        try:
            return run.map("all", invert, range(1100))
        except ChildError as error:
            return [error.results[0].state, *error.results[1:]]

    flows = begin(chronos, parent, invert)
    with flows.start(concurrency=64):
        assert flows.result("r", timeout="60s") == ["failed", *(1 / n for n in range(1, 1100))]


def test_asyncio_with_concurrent_steps(chronos: Server) -> None:
    async def slow() -> str:
        await asyncio.to_thread(calls.append, "slow")
        return "slow"

    @workflow("both")
    async def both(run: AsyncRun) -> list[Any]:
        async with asyncio.TaskGroup() as group:
            flaky = group.create_task(run.step("flaky", partial(fail, OSError()), backoff="0s"))
            other = group.create_task(run.step("slow", slow))
        with pytest.raises(StepError):
            await run.step("bad", lambda: 1 / 0, attempts=1)
        await run.call("child", notify, "ann")
        signal = await run.wait("go", "go")
        return [flaky.result(), other.result(), signal and signal.data]

    async def main(name: str, workflows: list[Workflow]) -> None:
        async with AsyncClient(chronos.url) as client:
            flows = client.workflows(name, workflows)
            await flows.declare()
            added = await flows.add(both)
            await flows.drain()
            async with flows.start(concurrency=2):
                await flows.signal(added.id, "go", 7)
                assert await flows.result(added.id, timeout="20s") == ["ok", "slow", 7]

    @workflow("notify")
    async def notify_async(run: AsyncRun) -> None:
        await run.step("mail", lambda: mail(run.data))

    for name, child in ("mixed", notify), ("pure", notify_async):
        calls.clear()
        asyncio.run(main(name, [both, child]))
        assert calls == ["try", "slow", "try", "ann"]


def test_a_stall_and_a_retry_after_a_deploy(chronos: Server) -> None:
    def body(is_fixed: bool, run: Run) -> int:
        run.step("once", lambda: calls.append("once"))
        if not is_fixed:
            raise KeyError("a bug")
        return run.version

    flows = begin(chronos, workflow("buggy", version=2)(partial(body, False)))
    with pytest.raises(InvalidError, match="only a stalled run"):
        flows.retry("r")
    for _ in range(2):
        with pytest.raises(KeyError):
            chronos.advance("1h", drain=flows)
    until(lambda: status(flows).state == "stalled")
    assert "a bug" in str(status(flows).failure)
    assert flows.retry("r") == "done"
    with pytest.raises(InvalidError, match="needs version 2"):
        chronos.client.workflows("flows", [workflow("buggy")(partial(body, True))]).drain()
    fixed = chronos.client.workflows("flows", [workflow("buggy", version=3)(partial(body, True))])
    chronos.advance("1h", drain=fixed)
    assert (status(flows).result, calls) == (2, ["once"])


def test_a_refused_commit_stalls_the_run_and_keeps_its_outcomes(chronos: Server) -> None:
    @workflow("long")
    def long(run: Run) -> None:
        run.step("once", lambda: calls.append("once"))
        run.sleep("too long", "10000d")

    flows = begin(chronos, long)
    for _ in range(2):
        flows.drain()
        until(lambda: status(flows).state == "stalled")
        assert "chronos.schedule.max.delay.ms" in str(status(flows).failure)
        flows.retry("r")
    assert calls == ["once"]
    flows.terminate("r", "given up")
    with pytest.raises(RunFailed, match="was terminated: given up"):
        flows.result("r")


def test_a_stopping_worker_commits_its_step_and_begins_no_other(chronos: Server) -> None:
    has_started = threading.Event()

    @workflow("two")
    def two(run: Run) -> None:
        run.step("first", first)
        run.step("second", lambda: calls.append("second"))

    def first() -> None:
        assert has_started.wait(WAIT)
        calls.append("first")
        worker.stop()

    flows = begin(chronos, two)
    worker = flows.start()
    has_started.set()
    worker.wait()
    assert calls == ["first"]
    flows.drain()
    assert (status(flows).state, calls) == ("completed", ["first", "second"])


def test_a_commit_whose_response_is_lost(chronos: Server) -> None:
    @workflow("two")
    def two(run: Run) -> None:
        for name in "first", "second":
            run.step(name, partial(calls.append, name))

    def intercept(route: str, forward: Forward) -> Response | None:
        response = forward()
        return None if route == "commit" and len(proxy.bodies(route)) == 1 else response

    flows = begin(chronos, two)
    with Proxy(chronos.url) as proxy, Client(proxy.url) as client:
        proxy.intercept = intercept
        assert client.workflows("flows", [two]).drain() == 2
        proxy.shutdown()
    assert (status(flows).state, calls) == ("completed", ["first", "second"])
    assert [route for route, _ in proxy.requests if route not in ("commit", "receive")] == ["defer"]


def test_bad_input(chronos: Server) -> None:
    bodies: dict[str, Callable[[Run], object]] = {
        "is repeated": lambda run: [run.step("a", int), run.step("a", int)],
        "with a unit": lambda run: run.sleep("a", "5"),
        "give 1 to 255 bytes": lambda run: run.step("", int),
        "True or False": lambda run: run.step("a", int, compensates=1),  # type: ignore[arg-type]
        "give a number from 1": lambda run: run.step("a", int, attempts=0),
        "write wait.'paid', 'paid', timeout='1h'": lambda run: run.wait("paid", "1h"),
        "outside a step": lambda run: run.attempt,
        "names no signal": lambda run: run.wait("a", []),
        "give a list": lambda run: run.map("a", notify, "ann"),
        "the limit is 1024": lambda run: run.progress("x" * 1024),
        "result is not JSON": lambda _: {1},
    }
    flows = begin(chronos, notify, *(workflow(text)(body) for text, body in bodies.items()))
    for text in [*bodies, "lacks the workflow"]:
        flows.add(text)
        with pytest.raises(InvalidError, match=text):
            flows.drain()
    requests: dict[str, Callable[[], object]] = {
        "data is not JSON": lambda: flows.add(notify, {1}),
        "only the ID of a child": lambda: flows.add(notify, id="~1"),
        "id is empty": lambda: flows.signal("", "paid"),
        "unknown option": lambda: flows.declare(ordered=True),  # type: ignore[call-arg]
        "rename one": lambda: chronos.client.workflows("q", [notify, workflow("notify")(id)]),
        "needs workflows": chronos.client.workflows("flows").drain,
    }
    for text, request in requests.items():
        with pytest.raises(InvalidError, match=text):
            request()
    assert flows.get("absent") is None
    with pytest.raises(NotFoundError, match="absent"):
        flows.cancel("absent")
    with pytest.raises(NotFoundError):
        flows.result("absent", timeout="0s")


@pytest.mark.parametrize(("is_paid_first", "want"), [(True, ["refund"]), (False, [])])
def test_a_wait_keeps_the_order_of_a_signal_and_the_cancellation(
    chronos: Server, is_paid_first: bool, want: list[str]
) -> None:
    @workflow("order")
    def order(run: Run) -> None:
        run.wait("payment", "paid")
        try:
            run.step("ship", lambda: calls.append("ship"))
        except RunCancelled:
            run.step("refund", lambda: calls.append("refund"))
            raise

    flows = begin(chronos, order)
    flows.drain()
    if not is_paid_first:
        flows.cancel("r")
    flows.signal("r", "paid")
    flows.cancel("r")
    flows.drain()
    assert (status(flows).state, calls) == ("cancelled", want)


# page queues/workflows.md
@workflow("order", version=2)
def order(run: Run) -> None:
    if run.version >= 2:  # Runs that began with version 1 skip the new step.
        run.step("audit", lambda: audit(run.id))
    run.step("charge", lambda: charge(run.data))
    try:
        run.sleep("cool off", "1d")
        run.step("ship", lambda: ship(run.id))
    except RunCancelled, StepError, ChildError:
        run.step("refund", lambda: refund(-run.data))
        raise
    # end


def test_an_order_is_refunded(chronos: Server) -> None:
    flows = begin(chronos, order, data=9)
    flows.drain()
    assert status(flows).cancellation is None
    flows.cancel("r", "changed plans")
    flows.drain()
    assert (status(flows).cancellation, calls) == ("changed plans", ["r", 9, -9])


def test_a_cancellation_after_a_deploy(chronos: Server) -> None:
    code: list[str] = []
    pauses: dict[str, Callable[[Run], object]] = {
        "sleep": lambda run: run.sleep("a", "1d"),
        "renamed": lambda run: run.sleep("b", "1d"),
        "wait": lambda run: run.wait("a", "go"),
        "map": lambda run: run.call("a", dunning),
        "backoff": lambda run: run.step("a", lambda: 1 / 0),
    }

    def follow(run: Run, names: list[str]) -> None:
        for name in names:
            pauses[name](run) if name in pauses else run.step(name, partial(calls.append, name))

    @workflow("changing")
    def changing(run: Run) -> None:
        follow(run, code[0].split())
        try:
            follow(run, code[1].split())
        except RunCancelled:
            follow(run, ["refund"])
            raise

    flows = chronos.client.workflows("flows", [changing, dunning])
    flows.declare(backoff="1h")
    for old, before, inside in [
        ("sleep", "new", "sleep ship"),
        ("map", "new", "map ship"),
        ("backoff", "new", "backoff ship"),
        ("charge wait", "new", "charge wait ship"),
        ("charge wait", "charge new", "wait ship"),
        ("charge wait", "", "wait ship"),
        ("sleep", "", "new sleep ship"),
        ("sleep", "", "renamed ship"),
        ("sleep", "", "ship"),
    ]:
        code[:] = "", old
        id = flows.add(changing).id
        flows.drain()
        code[:], calls[:] = [before, inside], []
        flows.cancel(id)
        if before:
            flows.drain()
            until(lambda: status(flows, id).state == "stalled")  # noqa: B023
            assert "at step 'new', where nothing compensates" in str(status(flows, id).failure)
            code[0] = before.removesuffix("new")
            flows.retry(id)
        flows.drain()
        with pytest.raises(RunFailed, match="was cancelled"):
            flows.result(id, timeout="0s")
        assert calls == ["refund"], (old, before, inside)


def test_concurrent_calls(chronos: Server) -> None:
    @workflow("both")
    async def both(run: AsyncRun) -> None:
        await run.step("book", lambda: flows.cancel("r"))
        try:
            await asyncio.gather(*(run.step(n, partial(calls.append, n)) for n in "ab"))
        finally:
            await run.sleep("replay", "0s")
            await run.step("refund", lambda: calls.append("refund"))

    @workflow("maps")
    async def maps(run: AsyncRun) -> None:
        await asyncio.gather(run.sleep("a", "1h"), run.map("b", both, [1]))

    flows = begin(chronos, both, maps)
    chronos.advance("1s", drain=flows)
    assert (status(flows).state, calls) == ("cancelled", ["refund"])
    flows.add(maps)
    with pytest.raises(InvalidError, match="children of one map"):
        flows.drain()


def mark_after_the_stall(chronos: Server, flows: Workflows, mark: dict[str, Any]) -> None:
    flows.drain()
    until(lambda: status(flows).state != "active")
    assert status(flows).state == "stalled"
    assert "step 'ship " in str(status(flows).failure)
    mark["compensates"] = False
    flows.retry("r")
    chronos.advance("1s", drain=flows)


@pytest.mark.parametrize("pauses", [False, True])
def test_a_cancellation_reaches_waiting_branches(chronos: Server, pauses: bool) -> None:
    @workflow("limited")
    async def limited(run: AsyncRun) -> None:
        slots = asyncio.Semaphore(2)

        async def send(name: str) -> None:
            async with slots:
                await run.step(name, partial(calls.append, name), **mark)

        async def leg() -> None:
            try:
                await asyncio.gather(*(send(f"ship {n}") for n in range(10)))
            except RunCancelled:
                if pauses:
                    await run.sleep("replay", "0s")
                await run.step("unpack", partial(calls.append, "unpack"))
                raise

        await run.step("book", lambda: flows.cancel("r"))
        try:
            await asyncio.gather(leg())
        except RunCancelled:
            await asyncio.gather(run.step("refund", partial(calls.append, "refund")))
            raise

    mark: dict[str, Any] = {}
    flows = begin(chronos, limited)
    mark_after_the_stall(chronos, flows, mark)
    assert (status(flows).state, calls) == ("cancelled", ["unpack", "refund"])


@pytest.mark.parametrize("join", ["gather", "group", "dispatch"])
def test_only_the_tasks_of_a_handler_compensate(chronos: Server, join: str) -> None:
    @workflow("limited")
    async def limited(run: AsyncRun) -> None:
        slots = asyncio.Semaphore(2)

        async def step(name: str) -> None:
            mark: Any = {"compensates": False} if is_marked and "ship" in name else {}
            await run.step(name, partial(calls.append, name), **mark)

        async def act(name: str) -> None:
            async with slots:
                await asyncio.gather(step(name))

        async def dispatch(name: str) -> asyncio.Task[None]:
            await slots.acquire()
            task = asyncio.create_task(step(name))
            task.add_done_callback(lambda _: slots.release())
            return task

        async def act_all(names: list[str]) -> None:
            if join == "gather":
                await asyncio.gather(*map(act, names))
            elif join == "dispatch" and len(names) > 3:
                await asyncio.gather(*[await dispatch(name) for name in names])
            else:
                async with asyncio.TaskGroup() as group:
                    for name in names:
                        group.create_task(act(name))

        await run.step("book", lambda: flows.cancel("r"))
        try:
            await act_all([f"ship {n}" for n in range(20)])
        finally:
            await act_all(["a", "b", "c"])
            await run.sleep("replay", "0s")

    is_marked = join == "group"  # It cancels the waiting tasks itself.
    flows = begin(chronos, limited, notify)  # With a plain function, a thread begins each turn.
    if not is_marked:
        flows.drain()
        until(lambda: status(flows).state == "stalled")
        assert "step 'ship 2' follows" in str(status(flows).failure)
        is_marked = True
        flows.retry("r")
    chronos.advance("1s", drain=flows)
    assert (status(flows).state, sorted(calls)) == ("cancelled", ["a", "b", "c"])


@pytest.mark.parametrize("threads", [1, 5])
def test_a_cancellation_stops_what_a_pool_holds_back(chronos: Server, threads: int) -> None:
    have_begun = threading.Barrier(threads)

    def send(n: int) -> None:
        calls.append(f"ship {n}")
        have_begun.wait(WAIT)
        flows.cancel("r")

    @workflow("limited")
    def limited(run: Run) -> None:
        def act(name: str, **options: Any) -> None:
            run.step(name, partial(calls.append, name), **options)

        def leg(n: int) -> None:
            try:
                run.step(f"ship {n}", partial(send, n), compensates=False)
            except RunCancelled:
                if n == 50:
                    act("unpack")
                raise

        with ThreadPoolExecutor(threads) as pool:
            legs = [pool.submit(leg, n) for n in range(100)]
            try:
                for done in as_completed(legs):
                    done.result()
            except RunCancelled:
                act("refund")
                pool.submit(act, "tell", compensates=True).result()
                raise

    flows = begin(chronos, limited)
    flows.drain()
    wanted = ["refund", *(f"ship {n}" for n in range(threads)), "tell", "unpack"]
    assert (status(flows).state, sorted(calls)) == ("cancelled", wanted)


def test_unmarked_compensation_in_a_pool_stalls_the_run(chronos: Server) -> None:
    @workflow("order")
    def order(run: Run) -> None:
        try:
            run.sleep("cool off", "1d")
        finally:
            with ThreadPoolExecutor() as pool:
                pool.submit(lambda: run.step("refund", lambda: refund(9), **mark))  # never joined

    mark: dict[str, Any] = {}
    flows = begin(chronos, order)
    flows.drain()
    flows.cancel("r")
    flows.drain()
    until(lambda: status(flows).state == "stalled")
    assert "step 'refund' follows" in str(status(flows).failure)
    mark["compensates"] = True
    flows.retry("r")
    flows.drain()
    assert (status(flows).state, calls) == ("cancelled", [9])


@pytest.mark.parametrize("is_in_branch", [False, True])
def test_compensation_may_follow_its_handler(chronos: Server, is_in_branch: bool) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        async def leg() -> None:
            if is_in_branch:
                with suppress(RunCancelled):
                    await run.step("ship", int)
            else:
                await asyncio.gather(run.step("ship", int), return_exceptions=True)
            await run.step("refund", lambda: refund(9))
            await asyncio.gather(run.step("tell", lambda: refund(1)))

        await run.step("book", lambda: flows.cancel("r"))
        await (asyncio.create_task(leg()) if is_in_branch else leg())

    flows = begin(chronos, order)
    flows.drain()
    assert (status(flows).state, calls) == ("completed", [9, 1])


@pytest.mark.parametrize("join", ["gather", "wait", "nested", "late", "ladder"])
def test_a_branch_that_has_awaited_the_cancellation_skips_no_refund(
    chronos: Server, join: str
) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        async def ship() -> None:
            await asyncio.gather(run.step("ship", int))

        async def leg() -> None:
            if join == "wait":
                await asyncio.wait([shipment := asyncio.create_task(run.step("ship", int))])
                shipment.exception()
            elif join == "late":
                shipment = asyncio.create_task(run.step("ship", int))
                has_ended = asyncio.Event()
                shipment.add_done_callback(lambda _: has_ended.set())
                await has_ended.wait()
                await asyncio.gather(shipment, return_exceptions=True)
            elif join == "ladder":  # It has too many paths to visit, and is too deep to recurse.
                shipment = asyncio.create_task(run.step("ship", int))
                rung: list[asyncio.Task[Any]] = [shipment]
                for _ in range(1500):
                    rung = [asyncio.create_task(asyncio.wait(rung)) for _ in range(2)]
                await asyncio.wait(rung)
                shipment.exception()
            else:
                work = ship() if join == "nested" else run.step("ship", int)
                await asyncio.gather(work, return_exceptions=True)
            await run.step("refund", lambda: refund(9), **mark)

        await run.step("book", lambda: flows.cancel("r"))
        await asyncio.gather(leg())

    mark: dict[str, Any] = {}
    flows = begin(chronos, order)
    flows.drain()
    until(lambda: status(flows).state != "active")
    assert (status(flows).state, calls) == ("stalled", [])
    assert "step 'refund' follows" in str(status(flows).failure)
    mark["compensates"] = True
    flows.retry("r")
    flows.drain()
    assert (status(flows).state, calls) == ("completed", [9])


def assert_refund_needs_its_mark(chronos: Server, order: Any, mark: dict[str, Any]) -> None:
    flows = begin(chronos, order)
    flows.drain()
    flows.cancel("r")
    for _ in "first turn", "replay":
        flows.drain()
        until(lambda: status(flows).state != "active")
        assert (status(flows).state, calls) == ("stalled", [])
        assert "step 'refund' follows" in str(status(flows).failure)
        flows.retry("r")
    mark["compensates"] = True
    flows.drain()
    assert (status(flows).state, calls) == ("cancelled", [9])


@pytest.mark.parametrize("begins", ["before", "behind a lock", "after"])
@pytest.mark.parametrize("news", ["event", "queue", "future", "marked step"])
def test_a_task_that_hears_of_the_cancellation_skips_no_refund(
    chronos: Server, news: str, begins: str
) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        event, lock = asyncio.Event(), asyncio.Lock()
        queue, future = asyncio.Queue[None](), asyncio.Future[None]()

        async def undo() -> None:
            if begins == "behind a lock":
                await lock.acquire()
            await {"queue": queue.get, "future": lambda: future}.get(news, event.wait)()
            if news == "marked step":
                await run.step("release", int, compensates=True)
            await run.step("refund", lambda: refund(9), **mark)

        await lock.acquire()
        undoing = asyncio.create_task(undo())
        if begins != "after":
            await asyncio.sleep(0)
        try:
            await run.sleep("cool off", "1d")
        finally:
            lock.release()
            event.set()
            queue.put_nowait(None)
            future.set_result(None)
            await undoing

    mark: dict[str, Any] = {}
    assert_refund_needs_its_mark(chronos, order, mark)


@pytest.mark.parametrize("limiter", [asyncio.Lock, asyncio.Semaphore])
def test_a_task_that_chooses_its_step_behind_a_limiter_skips_no_refund(
    chronos: Server, limiter: Any
) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        slot = limiter()
        wanted: list[tuple[str, Any]] = [("charge", int)]

        async def act() -> None:
            async with slot:
                await run.step(*wanted.pop(), **mark)

        await asyncio.create_task(act())
        await slot.acquire()
        undoing = asyncio.create_task(act())
        await asyncio.sleep(0)
        try:
            await run.sleep("cool off", "1d")
        finally:
            wanted.append(("refund", lambda: refund(9)))
            slot.release()
            await undoing

    mark: dict[str, Any] = {}
    assert_refund_needs_its_mark(chronos, order, mark)


def test_a_task_that_takes_steps_from_a_queue_skips_no_refund(chronos: Server) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        queue = asyncio.Queue[tuple[str, Any]]()

        async def serve() -> None:
            while True:
                name, function = await queue.get()
                try:
                    await run.step(name, function, **mark)
                finally:
                    queue.task_done()

        serving = asyncio.create_task(serve())
        queue.put_nowait(("charge", int))
        await queue.join()
        try:
            await run.sleep("cool off", "1d")
        finally:
            queue.put_nowait(("refund", lambda: refund(9)))
            await queue.join()
            serving.cancel()

    mark: dict[str, Any] = {}
    assert_refund_needs_its_mark(chronos, order, mark)


@pytest.mark.parametrize("limiter", ["two", "wrapped", "paced"])
def test_a_cancellation_stops_the_tasks_behind_a_limiter(chronos: Server, limiter: str) -> None:
    @workflow("limited")
    async def limited(run: AsyncRun) -> None:
        slots, lock = asyncio.BoundedSemaphore(2), asyncio.Lock()

        @asynccontextmanager
        async def slot() -> AsyncIterator[None]:
            async with slots:
                yield

        async def send(n: int) -> None:
            outer = slot() if limiter == "wrapped" else slots
            async with outer, lock if limiter == "two" else nullcontext():
                if limiter == "paced":
                    await asyncio.sleep(0)
                await run.step(f"ship {n}", partial(calls.append, n), **mark)

        await run.step("book", lambda: flows.cancel("r"))
        await asyncio.gather(*map(send, range(10)), return_exceptions=True)
        await run.sleep("replay", "0s")
        await run.step("refund", partial(calls.append, "refund"))

    mark: dict[str, Any] = {}
    flows = begin(chronos, limited)
    mark_after_the_stall(chronos, flows, mark)
    assert (status(flows).state, calls) == ("completed", ["refund"])


def test_a_branch_goes_no_further_while_its_child_compensates(chronos: Server) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        has_got_it, has_tried = asyncio.Event(), asyncio.Event()

        async def ship() -> None:
            try:
                await run.step("ship", int)
            finally:
                has_got_it.set()
                await has_tried.wait()
                await run.step("refund", lambda: refund(9))

        async def leg() -> None:
            async with asyncio.TaskGroup() as group:
                group.create_task(ship())
                await has_got_it.wait()
                with suppress(RunCancelled):
                    await run.step("tell", lambda: refund(1), **mark)
                has_tried.set()

        await run.step("book", lambda: flows.cancel("r"))
        await asyncio.gather(leg())

    mark: dict[str, Any] = {}
    flows = begin(chronos, order)
    flows.drain()
    until(lambda: status(flows).state != "active")
    assert (status(flows).state, calls) == ("stalled", [])
    mark["compensates"] = False
    flows.retry("r")
    flows.drain()
    assert (status(flows).state, calls) == ("cancelled", [9])


@pytest.mark.parametrize("mark", [{}, {"compensates": True}])
@pytest.mark.parametrize("undoing", ["steps", "backoff", "sleep"])
@pytest.mark.parametrize("join", ["gather", "group"])
def test_a_branch_that_ends_first_cuts_no_refund_short(
    chronos: Server, join: str, undoing: str, mark: dict[str, Any]
) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        async def leg() -> None:
            try:
                await run.step("ship", int)
            except RunCancelled:
                if undoing == "sleep":
                    await run.sleep("pause", "1m")
                if undoing == "backoff":
                    await run.step("flaky", lambda: 1 / (run.attempt - 1), backoff="1m", **mark)
                for n in 1, 2:
                    await run.step(f"refund {n}", partial(calls.append, n), **mark)
                raise

        await run.step("book", lambda: flows.cancel("r"))
        if join == "gather":
            await asyncio.gather(run.step("mail", int), leg())
        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("mail", int))
            group.create_task(leg())

    flows = begin(chronos, order)
    if join == "group":
        flows.drain()
        until(lambda: status(flows).state != "active")
        assert status(flows).state == "stalled"
        assert "compensates, but its task was cancelled" in str(status(flows).failure)
        join = "gather"
        flows.retry("r")
    chronos.advance("2m", drain=flows)
    assert (status(flows).state, calls) == ("cancelled", [1, 2])


@pytest.mark.parametrize("has_endless_branch", [False, True])
def test_a_failed_gather_waits_for_nested_refunds(
    chronos: Server, monkeypatch: pytest.MonkeyPatch, has_endless_branch: bool
) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        slot = asyncio.Lock()

        async def undo(n: int) -> None:
            async with slot:
                await run.step(f"refund {n}", partial(calls.append, n), compensates=True)

        async def leg() -> None:
            try:
                await asyncio.gather(asyncio.gather(run.step("ship", int)))
            except RunCancelled:
                await asyncio.gather(undo(1), undo(2))
                try:
                    await asyncio.wait_for(asyncio.Event().wait(), 0)
                except TimeoutError:
                    await run.step("refund 3", partial(calls.append, 3))
                raise

        await run.step("book", lambda: flows.cancel("r"))
        endless = [asyncio.Event().wait()] if has_endless_branch else []
        await asyncio.gather(run.step("mail", int), asyncio.create_task(hop(leg())), *endless)

    async def hop(branch: Any) -> None:
        await asyncio.gather(branch)

    if has_endless_branch:
        monkeypatch.setattr("chronosdb._workflow._PATIENCE_SECONDS", 2)
    flows = begin(chronos, order)
    flows.drain()
    assert (status(flows).state, calls) == ("cancelled", [1, 2, 3])


def test_a_timeout_is_not_taken_for_the_cancellation(chronos: Server) -> None:
    @workflow("order")
    async def order(run: AsyncRun) -> None:
        async def leg() -> None:
            await asyncio.wait([mailing])
            try:
                await asyncio.wait_for(asyncio.Event().wait(), 0)
            except TimeoutError:
                await run.step("ship late", partial(calls.append, "ship"), **mark)

        await run.step("book", lambda: flows.cancel("r"))
        mailing = asyncio.create_task(run.step("mail", int))
        await asyncio.gather(mailing, leg(), return_exceptions=True)

    mark: dict[str, Any] = {}
    flows = begin(chronos, order)
    mark_after_the_stall(chronos, flows, mark)
    assert (status(flows).state, calls) == ("completed", [])


def test_a_function_that_waits_for_an_unwound_task_ends_its_turn(
    chronos: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("chronosdb._workflow._PATIENCE_SECONDS", 1)

    @workflow("order")
    async def order(run: AsyncRun) -> None:
        queue = asyncio.Queue[tuple[str, Any]]()

        async def serve() -> None:
            while True:
                await run.step(*await queue.get(), backoff="1m")
                queue.task_done()

        serving = asyncio.create_task(serve())
        try:
            queue.put_nowait(("flaky", lambda: 1 / (run.attempt - 1)))
            await queue.join()
        finally:
            queue.put_nowait(("tell", lambda: calls.append("tell")))
            await queue.join()
            serving.cancel()

    flows = begin(chronos, order)
    chronos.advance("2m", drain=flows)
    assert (status(flows).state, calls) == ("completed", ["tell"])


def test_a_step_that_its_task_group_has_cancelled_stays_ended(chronos: Server) -> None:
    bugs = [KeyError("a bug")]

    @workflow("group")
    async def group(run: AsyncRun) -> None:
        has_begun = asyncio.Event()

        async def hang() -> None:
            calls.append("hang")
            has_begun.set()
            await asyncio.Event().wait()

        async def spoil() -> None:
            if bugs:
                await has_begun.wait()
                raise bugs.pop()
            await run.step("bad", lambda: 1 / 0, attempts=1)

        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(run.step("hang", hang))
                tasks.create_task(spoil())
        except* StepError:
            await run.step("refund", partial(calls.append, "refund"))
        await run.sleep("replay", "1m")

    flows = begin(chronos, group)
    with pytest.raises(ExceptionGroup):
        flows.drain()
    for by in "1h", "1m":
        chronos.advance(by, drain=flows)
    assert (status(flows).state, calls) == ("completed", ["hang", "hang", "refund"])


def test_a_backoff_in_a_task_group_fails_no_sibling(chronos: Server) -> None:
    @workflow("group")
    async def group(run: AsyncRun) -> None:
        async with asyncio.TaskGroup() as tasks:
            for n in 1, 2, 3:
                tasks.create_task(run.step(f"{n}", lambda: 1 / (run.attempt - 1), backoff=f"{n}m"))

    flows = begin(chronos, group)
    chronos.advance("1h", drain=flows)
    assert status(flows).state == "completed"


def test_a_caught_misuse_fails_the_attempt(chronos: Server) -> None:
    bodies: dict[str, Callable[[Run], object]] = {
        "is repeated": lambda run: [run.step("a", int), run.step("a", int)],
        "with a unit": lambda run: run.sleep("a", "5"),
        "names no signal": lambda run: run.wait("a", []),
        "name of a workflow": lambda run: run.call("a", ""),
        "do not nest": lambda run: run.step("a", lambda: run.sleep("b", "1s"), attempts=1),
    }

    @workflow("careless")
    def careless(run: Run) -> None:
        try:
            bodies[run.data](run)
        except Exception:
            run.step("refund", partial(calls.append, "refund"))

    flows = begin(chronos, notify, careless)
    flows.drain()
    for text in bodies:
        flows.add(careless, text, id=text)
        with pytest.raises(InvalidError, match=text):
            flows.drain()
    assert "refund" not in calls
    bodies.update(dict.fromkeys(bodies, lambda run: run.step("a", int)))
    chronos.advance("1h", drain=flows)
    assert ("refund" not in calls, status(flows, "do not nest").state) == (True, "completed")


def test_result_waits_for_a_start(chronos: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    def read_and_start(id: str, **_: str) -> object:
        try:
            return read(id)
        finally:
            flows.add(notify, id=id)
            flows.drain()

    flows = begin(chronos, notify)
    read = flows._read
    monkeypatch.setattr(flows, "_read", read_and_start)
    assert flows.result("late", timeout="30s") is None


def test_a_step_knows_its_attempt_and_get_its_error(chronos: Server) -> None:
    @workflow("flaky")
    def flaky(run: Run) -> object:
        return run.step("call", lambda: [fail(OSError("down")), run.attempt])

    flows = begin(chronos, flaky)
    flows.drain()
    assert status(flows).failure == 'step "call" has failed: OSError: down'
    chronos.advance("1h", drain=flows)
    assert (status(flows).result, status(flows).failure) == (["ok", 2], None)


@pytest.mark.parametrize(
    ("function", "text"), [(set, "is not JSON"), (partial(asyncio.sleep, 0), "an async def")]
)
def test_a_bug_in_a_step_stalls(chronos: Server, function: Callable[[], object], text: str) -> None:
    flows = begin(chronos, workflow("buggy")(lambda run: run.step("call", function)))
    flows.drain()
    until(lambda: status(flows).state == "stalled")
    assert text in str(status(flows).failure)
    flows.retry("r")
    fixed = workflow("buggy")(lambda run: run.step("call", list))
    chronos.client.workflows("flows", [fixed]).drain()
    assert status(flows).result == []


def test_the_time_limit_stops_a_step_and_the_hook_wraps_the_turn(chronos: Server) -> None:
    @workflow("slow")
    async def slow(run: AsyncRun) -> None:
        await run.step("hang", asyncio.Event().wait)

    @contextmanager
    def around(job: Job) -> Iterator[None]:
        try:
            yield
        finally:
            calls.append((job.id, job.stop_reason))

    flows = begin(chronos, slow)
    flows.declare(timeout="1s", attempts=1)
    with flows.start(around=around):
        until(lambda: status(flows).state == "stalled")
    assert calls == [("r", "timeout")]
    assert "time limit" in str(status(flows).failure)


def test_with_tx_a_call_inserts_a_row_that_the_server_takes(chronos: Server) -> None:
    @workflow("echo")
    def echo(run: Run) -> object:
        return [run.data, *(s and s.data for s in (run.wait(n, "go", timeout="1m") for n in "ab"))]

    flows, tx = chronos.client.workflows("flows", [echo]), Connection()
    flows.declare()
    bad: list[Any] = [{"id": "~1"}, {"id": "x" * 256}, {"delay": "soon"}, {"data": b"bytes"}]
    for options in bad:
        with pytest.raises(InvalidError):
            flows.add(echo, tx=tx, **options)
    assert tx.parameters == []
    for id in "r", "s", "cancelled":
        flows.add(echo, "text", id=id, delay="1h", tx=tx)
        for _ in range(2):
            flows.signal(id, "go", 7, idempotency_key="k", tx=tx)
    flows.cancel("cancelled", tx=tx)
    assert flows.get("r") is None
    for queue, row, _ in tx.parameters:
        assert json.loads(row)["idempotency_key"]
        url, headers = (
            f"{chronos.url}/v1/queues/{queue}/records",
            {"Content-Type": "application/json"},
        )
        urllib.request.urlopen(urllib.request.Request(url, row.encode(), headers)).close()
    chronos.advance("2h", drain=flows)
    assert [flows.result(id, timeout="0s") for id in "rs"] == [["text", 7, None]] * 2
    with pytest.raises(RunFailed, match="was cancelled"):
        flows.result("cancelled", timeout="0s")


def test_concurrent_calls_share_a_request(chronos: Server) -> None:
    async def main(url: str) -> list[Any]:
        async with AsyncClient(url) as client:
            flows = client.workflows("flows")
            requests = flows.add(notify, id="r"), flows.signal("r", "go"), flows.cancel("absent")
            return list(await asyncio.gather(*requests, return_exceptions=True))

    absent = chronos.client.workflows("flows", [notify])
    for call in partial(absent.add, notify), partial(absent.get, "r"):
        with pytest.raises(NotFoundError, match=r"^[^;]*; check the name[^;]*$"):
            call()
    begin(chronos, notify)
    with Proxy(chronos.url) as proxy:
        added, signalled, cancelled = asyncio.run(main(proxy.url))
        proxy.shutdown()
    assert (added.duplicate, signalled, type(cancelled)) == (True, "done", NotFoundError)
    assert len(proxy.requests) == 1


def test_a_renamed_wait_stalls_a_run_that_has_its_signal(chronos: Server) -> None:
    names = ["payment"]

    @workflow("order")
    def order(run: Run) -> object:
        paid = run.wait(names[0], "paid", timeout="1h")
        run.sleep("cool off", "1d")
        return paid and paid.data

    flows = begin(chronos, order)
    flows.signal("r", "paid", 9)
    flows.drain()
    names[0] = "renamed"
    flows.add(order, id="new")
    chronos.advance("2d", drain=flows)
    until(lambda: status(flows).state == "stalled")
    assert "wait 'payment' has consumed the signal 'paid'" in str(status(flows).failure)
    assert status(flows, "new").state == "completed"
    names[0] = "payment"
    flows.retry("r")
    flows.drain()
    assert flows.result("r", timeout="0s") == 9


def test_a_failed_turn_shows_before_the_stall(chronos: Server) -> None:
    flows = chronos.client.workflows("flows", [dunning])
    flows.declare(backoff="1h")
    flows.add("typo", id="r")
    with pytest.raises(InvalidError):
        flows.drain()
    assert status(flows).state == "active"
    assert "lacks the workflow typo" in str(status(flows).failure)
    fixed = chronos.client.workflows("flows", [workflow("typo")(lambda run: run.sleep("s", "9d"))])
    chronos.advance("2h", drain=fixed)
    assert (status(flows).state, status(flows).failure) == ("waiting", None)
    flows.cancel("r", "withdrawn")
    fixed.drain()
    with pytest.raises(RunFailed, match="was cancelled: withdrawn"):
        flows.result("r", timeout="0s")
