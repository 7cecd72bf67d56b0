"""Tests workflows without branches. integration/appclients has the cases of all libraries."""

import asyncio
import json
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from typing import Any

import pytest
from flowing import Outage, Stage, down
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
    Restart,
    RetryError,
    Run,
    RunFailed,
    StepError,
    StuckError,
    Workflow,
    workflow,
)


@workflow("notify")
def notify(run: Run) -> None:
    run.step("mail", int)


def test_early_signals_are_consumed_once_in_order(stage: Stage) -> None:
    @workflow("collect")
    def collect(run: Run) -> list[Any]:
        found = [run.wait(f"wait {n}", ["a", "b"], timeout="1h") for n in range(3)]
        return [one and [one.name, one.data] for one in found]

    flows = stage.deploy(collect)
    flows.declare(retention="2d")
    assert flows.signal("r", "b", 1, idempotency_key="k") == "done"
    assert flows.signal("r", "b", 1, idempotency_key="k") == "duplicate"
    flows.signal("r", "other")
    flows.signal("r", "a", 2)
    flows.add(collect, id="r", delay="1h")
    stage.server.advance("2h", drain=flows)
    assert stage.status().result == [["b", 1], ["a", 2], None]


def test_asyncio_with_concurrent_steps(stage: Stage) -> None:
    async def slow() -> str:
        await asyncio.to_thread(stage.calls.append, "slow")
        return "slow"

    def fail_once(run: AsyncRun) -> str:
        stage.calls.append("try")
        if run.attempt == 1:
            raise RetryError("busy", "0s")
        return "ok"

    def refuse() -> None:
        raise FinalError("no card")

    @workflow("both")
    async def both(run: AsyncRun) -> list[Any]:
        async with asyncio.TaskGroup() as group:
            flaky = group.create_task(run.step("flaky", partial(fail_once, run), backoff="0s"))
            other = group.create_task(run.step("slow", slow))
        with pytest.raises(StepError):
            await run.step("bad", refuse)
        await run.call("child", notify, "ann")
        signal = await run.wait("go", "go")
        return [flaky.result(), other.result(), signal and signal.data]

    async def main(name: str, workflows: list[Workflow]) -> None:
        async with AsyncClient(stage.server.url) as client:
            flows = client.workflows(name, workflows)
            await flows.declare()
            added = await flows.add(both)
            await flows.drain()
            async with flows.start(concurrency=2):
                await flows.signal(added.id, "go", 7)
                assert await flows.result(added.id, timeout="20s") == ["ok", "slow", 7]

    @workflow("notify")
    async def notify_async(run: AsyncRun) -> None:
        await run.step("mail", stage.act(run.data))

    blocking = workflow("notify")(lambda run: run.step("mail", stage.act(run.data)))
    for name, child in ("mixed", blocking), ("pure", notify_async):
        stage.calls.clear()
        asyncio.run(main(name, [both, child]))
        assert stage.calls == ["try", "slow", "try", "ann"]


def test_a_stall_and_a_retry_after_a_deploy(stage: Stage) -> None:
    def body(is_fixed: bool, run: Run) -> int:
        run.step("once", lambda: stage.calls.append("once"))
        if not is_fixed:
            raise KeyError("a bug")
        return run.version

    flows = stage.begin(workflow("buggy", version=2)(partial(body, False)))
    with pytest.raises(InvalidError, match="only a stalled run"):
        flows.retry("r")
    for _ in range(2):
        with pytest.raises(KeyError):
            stage.server.advance("1h", drain=flows)
    until(lambda: stage.status().state == "stalled")
    assert "a bug" in str(stage.status().failure)
    assert flows.retry("r") == "done"
    with pytest.raises(InvalidError, match="needs version 2"):
        stage.server.client.workflows(stage.name, [workflow("buggy")(partial(body, True))]).drain()
    fixed = stage.server.client.workflows(
        stage.name, [workflow("buggy", version=3)(partial(body, True))]
    )
    stage.server.advance("1h", drain=fixed)
    assert (stage.status().result, stage.calls) == (2, ["once"])


def test_a_refused_commit_stalls_the_run_and_keeps_its_outcomes(stage: Stage) -> None:
    @workflow("long")
    def long(run: Run) -> None:
        run.step("once", lambda: stage.calls.append("once"))
        run.sleep("too long", "10000d")

    flows = stage.begin(long)
    for _ in range(2):
        flows.drain()
        until(lambda: stage.status().state == "stalled")
        assert "chronos.schedule.max.delay.ms" in str(stage.status().failure)
        flows.retry("r")
    assert stage.calls == ["once"]
    flows.terminate("r", "given up")
    with pytest.raises(RunFailed, match="was terminated: given up"):
        flows.result("r")


def test_a_stopping_worker_commits_its_step_and_begins_no_other(stage: Stage) -> None:
    has_started = threading.Event()

    @workflow("two")
    def two(run: Run) -> None:
        run.step("first", first)
        run.step("second", lambda: stage.calls.append("second"))

    def first() -> None:
        assert has_started.wait(WAIT)
        stage.calls.append("first")
        worker.stop()

    flows = stage.begin(two)
    worker = flows.start()
    has_started.set()
    worker.wait()
    assert stage.calls == ["first"]
    flows.drain()
    assert (stage.status().state, stage.calls) == ("completed", ["first", "second"])


def test_a_commit_whose_response_is_lost(stage: Stage) -> None:
    @workflow("two")
    def two(run: Run) -> None:
        for name in "first", "second":
            run.step(name, partial(stage.calls.append, name))

    def intercept(route: str, forward: Forward) -> Response | None:
        response = forward()
        return None if route == "commit" and len(proxy.bodies(route)) == 1 else response

    stage.begin(two)
    with Proxy(stage.server.url) as proxy, Client(proxy.url) as client:
        proxy.intercept = intercept
        assert client.workflows(stage.name, [two]).drain() == 2
        proxy.shutdown()
    assert (stage.status().state, stage.calls) == ("completed", ["first", "second"])
    assert [route for route, _ in proxy.requests if route not in ("commit", "receive")] == ["defer"]


def test_a_large_map_with_a_failed_child(stage: Stage) -> None:
    @workflow("invert")
    def invert(run: Run) -> float:
        if not run.data:
            raise FinalError("zero")
        return run.step("divide", lambda: 1 / int(run.data))

    @workflow("parent")
    def parent(run: Run) -> object:
        try:
            return run.map("all", invert, range(1100))
        except ChildError as error:
            return [error.results[0].state, *error.results[1:]]

    flows = stage.begin(parent, invert)
    with flows.start(concurrency=64):
        assert flows.result("r", timeout="60s") == ["failed", *(1 / n for n in range(1, 1100))]


def test_bad_input(stage: Stage) -> None:
    bodies: dict[str, Callable[[Run], object]] = {
        "is repeated": lambda run: [run.step("a", int), run.step("a", int)],
        "with a unit": lambda run: run.sleep("a", "5"),
        "give 1 to 255 bytes": lambda run: run.step("", int),
        "unknown option": lambda run: run.step("a", int, compensates=1),  # type: ignore[call-arg]
        "timeout is 0": lambda run: run.step("a", int, timeout="0s"),
        "give a number from 1": lambda run: run.step("a", int, attempts=0),
        "write wait.'paid', 'paid', timeout='1h'": lambda run: run.wait("paid", "1h"),
        "outside a step": lambda run: run.attempt,
        "names no signal": lambda run: run.wait("a", []),
        "give a list": lambda run: run.map("a", notify, "ann"),
        "the limit is 1024": lambda run: run.progress("x" * 1024),
        "result is not JSON": lambda _: {1},
    }
    flows = stage.begin(notify, *(workflow(text)(body) for text, body in bodies.items()))
    for text in [*bodies, "lacks the workflow"]:
        flows.add(text)
        with pytest.raises(InvalidError, match=text):
            flows.drain()
    requests: dict[str, Callable[[], object]] = {
        "data is not JSON": lambda: flows.add(notify, {1}),
        "only the ID of a child": lambda: flows.add(notify, id="~1"),
        "id is empty": lambda: flows.signal("", "paid"),
        "unknown option": lambda: flows.declare(ordered=True),  # type: ignore[call-arg]
        "rename one": lambda: stage.server.client.workflows("q", [notify, workflow("notify")(id)]),
        "needs workflows": stage.server.client.workflows(stage.name).drain,
    }
    for text, request in requests.items():
        with pytest.raises(InvalidError, match=text):
            request()
    assert flows.get("absent") is None
    with pytest.raises(NotFoundError, match="absent"):
        flows.cancel("absent")
    with pytest.raises(NotFoundError):
        flows.result("absent", timeout="0s")


def test_a_caught_misuse_fails_the_attempt(stage: Stage) -> None:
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
            run.step("refund", partial(stage.calls.append, "refund"))

    flows = stage.begin(notify, careless)
    flows.drain()
    for text in bodies:
        flows.add(careless, text, id=text)
        with pytest.raises(InvalidError, match=text):
            flows.drain()
    assert "refund" not in stage.calls
    bodies.update(dict.fromkeys(bodies, lambda run: run.step("a", int)))
    stage.server.advance("1h", drain=flows)
    assert ("refund" not in stage.calls, stage.status("do not nest").state) == (True, "completed")


def test_result_waits_for_a_start(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    def read_and_start(id: str, **_: str) -> object:
        try:
            return read(id)
        finally:
            flows.add(notify, id=id)
            flows.drain()

    flows = stage.begin(notify)
    read = flows._read
    monkeypatch.setattr(flows, "_read", read_and_start)
    assert flows.result("late", timeout="30s") is None


@pytest.mark.parametrize(
    ("function", "text"),
    [
        (set, "is not JSON"),
        (lambda: "x" * (1 << 20), "the limit is 1048576"),
        (partial(asyncio.sleep, 0), "an async def"),
    ],
)
def test_a_bug_in_a_step_stalls(stage: Stage, function: Callable[[], object], text: str) -> None:
    flows = stage.begin(workflow("buggy")(lambda run: run.step("call", function)))
    flows.drain()
    until(lambda: stage.status().state == "stalled")
    assert text in str(stage.status().failure)
    flows.retry("r")
    fixed = workflow("buggy")(lambda run: run.step("call", list))
    stage.server.client.workflows(stage.name, [fixed]).drain()
    assert stage.status().result == []


def test_with_tx_a_call_inserts_a_row_that_the_server_takes(stage: Stage) -> None:
    @workflow("echo")
    def echo(run: Run) -> object:
        return [run.data, *(s and s.data for s in (run.wait(n, "go", timeout="1m") for n in "ab"))]

    flows, tx = stage.server.client.workflows(stage.name, [echo]), Connection()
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
            f"{stage.server.url}/v1/queues/{queue}/records",
            {"Content-Type": "application/json"},
        )
        urllib.request.urlopen(urllib.request.Request(url, row.encode(), headers)).close()
    stage.server.advance("2h", drain=flows)
    assert [flows.result(id, timeout="0s") for id in "rs"] == [["text", 7, None]] * 2
    with pytest.raises(RunFailed, match="was cancelled"):
        flows.result("cancelled", timeout="0s")


def test_concurrent_calls_share_a_request(stage: Stage) -> None:
    async def main(url: str) -> list[Any]:
        async with AsyncClient(url) as client:
            flows = client.workflows(stage.name)
            requests = flows.add(notify, id="r"), flows.signal("r", "go"), flows.cancel("absent")
            return list(await asyncio.gather(*requests, return_exceptions=True))

    absent = stage.server.client.workflows(stage.name, [notify])
    for call in partial(absent.add, notify), partial(absent.get, "r"):
        with pytest.raises(NotFoundError, match=r"^[^;]*; check the name[^;]*$"):
            call()
    stage.begin(notify)
    with Proxy(stage.server.url) as proxy:
        added, signalled, cancelled = asyncio.run(main(proxy.url))
        proxy.shutdown()
    assert (added.duplicate, signalled, type(cancelled)) == (True, "done", NotFoundError)
    assert len(proxy.requests) == 1


def test_a_renamed_wait_stalls_a_run_that_has_its_signal(stage: Stage) -> None:
    names = ["payment"]

    @workflow("order")
    def order(run: Run) -> object:
        paid = run.wait(names[0], "paid", timeout="1h")
        run.sleep("cool off", "1d")
        return paid and paid.data

    flows = stage.begin(order)
    flows.signal("r", "paid", 9)
    flows.drain()
    names[0] = "renamed"
    flows.add(order, id="new")
    stage.server.advance("2d", drain=flows)
    until(lambda: stage.status().state == "stalled")
    assert 'wait "payment" has consumed the signal "paid"' in str(stage.status().failure)
    assert stage.status("new").state == "completed"
    names[0] = "payment"
    flows.retry("r")
    flows.drain()
    assert flows.result("r", timeout="0s") == 9


def test_a_failed_turn_shows_before_the_stall(stage: Stage) -> None:
    flows = stage.deploy(notify)
    flows.declare(backoff="1h")
    flows.add("typo", id="r")
    with pytest.raises(InvalidError):
        flows.drain()
    assert stage.status().state == "active"
    assert "lacks the workflow typo" in str(stage.status().failure)
    fixed = stage.server.client.workflows(
        stage.name, [workflow("typo")(lambda run: run.sleep("s", "9d"))]
    )
    stage.server.advance("2h", drain=fixed)
    assert (stage.status().state, stage.status().failure) == ("waiting", None)
    flows.cancel("r", "withdrawn")
    fixed.drain()
    with pytest.raises(RunFailed, match="was cancelled: withdrawn"):
        flows.result("r", timeout="0s")


def test_retries(stage: Stage) -> None:
    errors = [Defer("10m"), Outage("down"), RetryError("busy", "5m")]

    @workflow("flaky")
    def flaky(run: Run) -> object:
        def call() -> str:
            stage.calls.append(run.attempt)
            if errors:
                raise errors.pop(0)
            return "ok"

        pair: Any = run.step("pair", lambda: (1, 2))
        pair.append(run.step("call", call, attempts=3))
        run.sleep("replay", "0s")
        return pair

    stage.begin(flaky)
    for by, tries in ("9m", 1), ("1m", 2), ("59m", 2), ("1m", 3), ("4m", 3), ("1m", 4):
        stage.settle(by)
        assert len(stage.calls) == tries
        if tries == 2:
            assert stage.status().failure == 'step "call" has failed: Outage: down'
    assert (stage.status().result, stage.status().failure) == ([1, 2, "ok"], None)
    assert stage.calls == [1, 1, 2, 3]


def test_an_advance_drains_at_each_due_time_of_all_partitions(stage: Stage) -> None:
    naps = workflow("naps")(lambda run: [run.sleep(f"{n}", by) for n, by in enumerate(run.data)])
    flows = stage.deploy(naps)
    flows.declare(partitions=4)
    for n in range(8):
        flows.add(naps, ["30d"], id=f"long-{n}")
    for n in range(4):
        flows.add(naps, ["1d", "1d"], id=f"short-{n}")
        stage.server.advance("50h", drain=flows)
        assert stage.status(f"short-{n}").state == "completed"


def test_an_advance_goes_through_an_outage_and_then_raises_its_first_exception(
    stage: Stage, caplog: pytest.LogCaptureFixture
) -> None:
    def ship(run: Run) -> None:
        raise Outage(run.attempt)

    flows = stage.begin(workflow("o")(lambda run: run.step("ship", lambda: ship(run), attempts=3)))
    before = stage.server.now()
    with pytest.raises(Outage, match="1"):
        stage.server.advance("6h", drain=flows)
    assert (stage.server.now() - before).total_seconds() >= 6 * 3600
    stage.assert_stalls("Outage: 3")
    assert 'attempt 3 of step "ship" of run r has failed' in caplog.text


def test_drain_raises_the_exception_of_a_step_at_its_end(stage: Stage) -> None:
    flows = stage.begin(workflow("broken")(lambda run: run.step("call", down)))
    flows.add("broken")
    with pytest.raises(Outage):
        flows.drain()
    assert (stage.status().state, flows.drain()) == ("waiting", 0)


def test_a_final_error_counts_in_a_group_and_from_another_copy(stage: Stage) -> None:
    class Foreign(Exception):
        _chronosdb_verdict = "final"

    def refuse(*_: object) -> None:
        raise ExceptionGroup("both", [RetryError("busy", "1m"), Foreign("stolen")])

    stage.begin(workflow("order")(lambda run: run.step("charge", refuse)))
    assert stage.settle() == "failed"
    assert "caused by Foreign: stolen" in str(stage.status().failure)
    jobs = stage.server.client.queue(f"{stage.name}-jobs")
    jobs.declare(partitions=1)
    jobs.add(1, id="a")
    jobs.drain(refuse)
    until(lambda: (job := jobs.get("a")) and job.state == "dead")


def test_an_undo_may_return_anything_but_a_coroutine(stage: Stage) -> None:
    refunds: list[Callable[[], object]] = [partial(asyncio.sleep, 0)]

    @workflow("order")
    def order(run: Run) -> None:
        run.undo("refund", refunds[0])
        raise FinalError("no stock")

    stage.begin(order)
    stage.assert_stalls('step "refund" is async')
    refunds[0] = object
    assert stage.retry() == "failed"


def test_a_misused_undo_or_restart_stalls_at_once(stage: Stage) -> None:
    wrong: Any = lambda: None  # noqa: E731
    unary: Any = lambda result: result  # noqa: E731
    bodies: dict[str, Callable[[Run], object]] = {
        "that takes the result": lambda run: run.step("a", down, undo=wrong),
        "without parameters": lambda run: run.undo("a", unary),
        "leaves no room": lambda run: run.step("a" * 251, down, undo=id),
        "begins with ~": lambda run: run.step("~end", down),
        "follows restart": lambda run: [run.restart(), run.step("a", down)],
    }
    flows = stage.begin(notify, *(workflow(text)(body) for text, body in bodies.items()))
    for text in bodies:
        flows.add(text, id=text)
        with pytest.raises(InvalidError, match=f'^run "{text}": .*{text}'):
            flows.drain()
        stage.assert_stalls(text, id=text)


@pytest.mark.parametrize("refund", [{"value": None}, {"error": "down"}, {"cancelled": True}])
def test_a_refund_of_the_last_release_is_neither_repeated_nor_skipped(
    stage: Stage, refund: dict[str, object]
) -> None:
    @workflow("order")
    def order(run: Run) -> None:
        run.step("charge", down)
        run.undo(names[0], stage.act("refund"))
        run.undo("tell", stage.act("tell"))
        run.step("ship", down)

    names = ["renamed" if "value" in refund else "refund"]
    stage.begin(order)
    stage.cancel()
    outcomes = {"charge": {"value": 1}, "ship": {"cancelled": True}, "refund": refund, "tell": {}}
    stage.store(*(("outcome", "step", name, data) for name, data in outcomes.items()))
    if "value" in refund:
        stage.assert_stalls('has not reached the stored step "refund"')
        names[0] = "refund"
        stage.flows.retry("r")
    assert (stage.settle(), stage.calls) == ("cancelled", [] if "value" in refund else ["refund"])


def test_a_wait_gets_a_payment_that_its_turn_has_not_seen(stage: Stage) -> None:
    @workflow("order")
    def order(run: Run) -> None:
        run.step("invoice", lambda: [flows.signal("r", "paid"), stage.cancel()])
        run.wait("payment", "paid")
        run.undo("refund", stage.act("refund"))
        run.step("ship", stage.act("ship"))

    flows = stage.begin(order)
    assert (stage.settle(), stage.calls) == ("cancelled", ["refund"])


@pytest.mark.parametrize("end", ["cancel", "stop"])
def test_an_endless_loop_of_restarts_ends(stage: Stage, end: str) -> None:
    @workflow("loop")
    def loop(run: Run) -> Restart:
        run.undo("close", stage.act("close"))
        return run.restart()

    with stage.begin(loop).start():
        until(lambda: stage.status().round > 2)
        if end == "cancel":
            stage.cancel()
            until(lambda: stage.status().state == "cancelled")
    assert stage.calls == (["close"] if end == "cancel" else [])
    assert stage.status().failure is None


def test_a_server_without_restarts_stalls_only_that_run(stage: Stage) -> None:
    @workflow("loop")
    def loop(run: Run) -> Restart | None:
        run.step("book", stage.act(run.id))
        return run.restart(True) if run.id == "r" and not run.data else None

    def intercept(route: str, forward: Forward) -> Response | None:
        if route == "commit" and any(
            "restart" in one for one in proxy.bodies(route)[-1]["commits"]
        ):
            problem = {"type": "urn:chronosdb:problem:invalid", "detail": "unknown field"}
            return 400, json.dumps(problem).encode()
        return forward()

    flows, ids = stage.begin(loop), [f"other-{n}" for n in range(7)]
    for id in ids:
        flows.add(loop, id=id)
    with Proxy(stage.server.url) as proxy, Client(proxy.url) as client:
        proxy.intercept = intercept
        others = client.workflows(stage.name, [loop])
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda _: others.drain(), range(8)))
        proxy.shutdown()
    stage.assert_stalls("chronos cluster upgrade")
    assert {stage.status(id).state for id in ids} == {"completed"}
    assert (stage.retry(), stage.calls.count("r")) == ("completed", 2)  # once in each round


@pytest.mark.parametrize("is_async", [False, True])
def test_a_time_limit_fails_one_attempt_and_the_hook_wraps_the_turn(
    stage: Stage, is_async: bool
) -> None:
    @workflow("slow")
    def blocking(run: Run) -> None:
        run.step("hang", lambda: until(run.check), timeout="50ms")

    @workflow("slow")
    async def awaiting(run: AsyncRun) -> None:
        await run.step("hang", asyncio.Event().wait, timeout="50ms")

    @contextmanager
    def around(job: Job) -> Iterator[None]:
        yield
        stage.calls.append((job.id, job.stop_reason))

    with pytest.raises(TimeoutError):
        stage.begin(awaiting if is_async else blocking).drain(around=around)
    assert (stage.calls, stage.settle("1h")) == ([("r", None)], "stalled")
    assert 'step "hang" has failed: TimeoutError: ' in str(stage.status().failure)


def test_commits_keep_the_limit_of_the_job_from_a_longer_step(stage: Stage) -> None:
    def slow() -> None:
        began = time.monotonic()
        until(lambda: time.monotonic() > began + 1.3 and len(proxy.bodies("commit")) > 2)

    long = workflow("long")(lambda run: run.step("slow", slow, timeout="1m"))
    stage.begin(long).declare(timeout="1s")
    with Proxy(stage.server.url) as proxy, Client(proxy.url) as client:
        client.workflows(stage.name, [long]).drain()
        proxy.shutdown()
    assert stage.status().state == "completed"


def test_a_stuck_step_ends_its_worker_and_its_attempt_counts(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("chronosdb._group._STUCK_AFTER", 0.05)
    monkeypatch.setattr("chronosdb._worker._UNWIND", 0.05)
    is_over = threading.Event()

    @workflow("order")
    def order(run: Run) -> object:
        def hang() -> None:
            stage.calls.append(run.attempt)
            is_over.wait(WAIT)

        try:
            return run.step("charge", hang, attempts=1, timeout="50ms")
        except StepError as error:
            return error.error

    with pytest.raises(StuckError, match='step "charge" ignores its time limit'):
        stage.begin(order).start().wait()
    assert (stage.settle(), stage.calls) == ("completed", [1])
    is_over.set()
    assert stage.status().result.startswith("TimeoutError: ")
