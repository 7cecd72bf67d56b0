# page queues/workflows.md
from chronosdb import Run, workflow
from chronosdb.testing import Server

payments: dict[str, int] = {}  # stands for the bank
parcels: list[str] = []


def charge(key: str, cents: int) -> None:
    payments.setdefault(key, cents)  # A repeated key charges only once.


def refund(key: str) -> None:
    payments.pop(key, None)  # An unknown key has nothing to refund.


@workflow("order")
def order(run: Run) -> None:
    key = run.step_key("charge")
    run.step("charge", lambda: charge(key, run.data), undo=lambda _: refund(key))
    run.sleep("cool off", "1d")
    run.step("ship", lambda: parcels.append(run.id))


def test_a_cancelled_order_is_refunded(chronos: Server) -> None:
    shop = chronos.client.workflows("shop", [order])
    shop.declare()
    shop.add(order, 900, id="order-7")
    shop.add(order, 500, id="order-8")
    shop.drain()  # does the work that is due; in production, a worker calls shop.work()
    assert sorted(payments.values()) == [500, 900]
    shop.cancel("order-8")
    chronos.advance("1d", drain=shop)  # moves the test server's clock
    assert list(payments.values()) == [900]
    assert parcels == ["order-7"]


# end

import asyncio  # noqa: E402
from functools import partial  # noqa: E402
from unittest.mock import Mock  # noqa: E402

import pytest  # noqa: E402
from flowing import Stage  # noqa: E402

from chronosdb import AsyncRun, Client, FinalError, Restart, StepError, Workflows  # noqa: E402

effects: list[object] = []
mail = suspend = book = close = ship = audit = effects.append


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
    run.map("remind", notify, run.data["contacts"])  # starts children, and waits for them
    if run.wait("last call", "paid", timeout="7d"):
        return "paid late"
    run.step("suspend", lambda: suspend(run.id))
    return "suspended"


# end


def test_a_late_payment(stage: Stage) -> None:
    effects.clear()
    billing = stage.begin(dunning, notify, data={"contacts": ["ann", "bob"]})
    billing.add(dunning, {"contacts": []}, id="unpaid")
    stage.server.advance("18d", drain=billing)
    assert (stage.status().progress, sorted(map(str, effects))) == ("reminding", ["ann", "bob"])
    billing.signal("r", "paid", {"cents": 900})
    stage.server.advance("6d", drain=billing)
    assert [billing.result(id, timeout="0s") for id in ("r", "unpaid")] == [
        "paid late",
        "suspended",
    ]
    assert effects[2:] == ["unpaid"]


# page queues/workflows.md
@workflow("prepaid order")
def prepaid_order(run: Run) -> None:
    payment = run.wait("payment", "paid")
    assert payment  # Without a timeout, it is never None.
    run.undo("refund", lambda: refund(payment.data))
    run.step("ship", lambda: ship(run.id))
    run.keep()  # The parcel has left, so the money stays.
    run.sleep("delivery", "3d")
    run.step("survey", lambda: mail(run.id))


# end


def test_a_payment_is_refunded_until_the_parcel_has_left(stage: Stage) -> None:
    shop = stage.begin(prepaid_order)
    shop.add(prepaid_order, id="early")
    for id in "r", "early":
        charge(id, 1)
        shop.signal(id, "paid", id)
    shop.cancel("early")
    shop.drain()
    stage.cancel()
    assert (stage.settle(), stage.settle(id="early")) == ("cancelled", "cancelled")
    assert ("r" in payments, "early" in payments) == (True, False)
    refund("r")


def test_a_workflow_gives_up(stage: Stage) -> None:
    ship = stage.remote("ship")

    @workflow("order")
    def order(run: Run) -> None:
        run.undo("refund", stage.act("refund"))
        # page queues/workflows.md
        try:
            run.step("ship", lambda: ship(run.id), attempts=3, backoff="1m", timeout="30s")
        except StepError as error:
            raise FinalError("no carrier takes the parcel") from error
        # end

    stage.is_down = True
    stage.begin(order)
    assert (stage.settle("2m", "4m"), stage.calls) == ("failed", ["refund"])
    assert stage.status().failure == (
        "FinalError: no carrier takes the parcel; caused by "
        'StepError: step "ship" has failed: Outage: down'
    )


# page queues/workflows.md
@workflow("account")
def account(run: Run) -> Restart:
    run.undo("close", lambda: close(run.id))
    entry = run.wait("entry", "entry")
    assert entry
    run.step("book", lambda: book(entry.data))
    run.progress(balance := run.data + entry.data)
    return run.restart(balance)


# end


def test_an_account_books_each_entry(stage: Stage) -> None:
    effects.clear()
    bank = stage.begin(account, data=0)
    for cents in 5, 7, 9:
        bank.signal("r", "entry", cents)
    assert (stage.settle(), stage.status().progress, stage.status().round) == ("waiting", 21, 3)
    stage.cancel()
    assert (stage.settle(), effects) == ("cancelled", [5, 7, 9, "r"])


def test_older_runs_skip_a_new_step(stage: Stage) -> None:
    effects.clear()
    stage.begin(workflow("order")(lambda run: run.sleep("cool off", "1d"))).drain()

    # page queues/workflows.md
    @workflow("order", version=2)
    def order(run: Run) -> None:
        if run.version >= 2:  # Runs that began with version 1 skip the new step.
            run.step("audit", lambda: audit(run.id))
        run.sleep("cool off", "1d")

    # end
    stage.deploy(order).add(order, id="new")
    assert (stage.settle("1d"), effects) == ("completed", ["new"])


# page queues/workflows.md
def main() -> None:
    shop = Client("http://127.0.0.1:8080").workflows("shop", [order])
    shop.declare()
    shop.work(concurrency=8)  # until SIGTERM or Ctrl-C


# end


def test_a_worker_plays_the_order(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(globals(), "Client", lambda _: stage.server.client)
    monkeypatch.setattr(Workflows, "work", Workflows.drain)  # It ends without a signal.
    main()
    shop = stage.server.client.workflows("shop")
    shop.add(order, 123, id="worked")
    main()
    assert 123 in payments.values()
    shop.terminate("worked")
    payments.clear()


# page queues/workflows.md
def test_an_outage_stalls_the_run(chronos: Server) -> None:
    carrier = Mock(side_effect=ConnectionError)
    send = workflow("send")(lambda run: run.step("ship", carrier, attempts=3, backoff="1h"))
    post = chronos.client.workflows("post", [send])
    post.declare()
    post.add(send, id="parcel-1")
    with pytest.raises(ConnectionError):
        chronos.advance("6h", drain=post)
    assert carrier.call_count == 3


# end


async def deliver(parcel: str) -> None:
    effects.append(parcel)


# page queues/workflows.md
@workflow("parcels")
async def ship_parcels(run: AsyncRun) -> None:
    await asyncio.gather(*(run.step(f"ship {one}", partial(deliver, one)) for one in run.data))


# end


def test_each_parcel_is_shipped(stage: Stage) -> None:
    effects.clear()
    stage.begin(ship_parcels, data=["a", "b"])
    assert (stage.settle(), sorted(map(str, effects))) == ("completed", ["a", "b"])


# page queues/workflows.md
@workflow("subscription")
def subscription(run: Run) -> Restart:
    key = run.step_key("charge")
    run.step("charge", lambda: charge(key, run.data), undo=lambda _: refund(key))
    run.keep()  # Without this, a cancellation would refund the present month.
    run.sleep("month", "30d")
    return run.restart(run.data)


# end


def test_a_cancelled_subscription_keeps_its_months(stage: Stage) -> None:
    payments.clear()
    stage.server.advance("65d", drain=stage.begin(subscription, data=900))
    stage.cancel()
    assert (stage.settle(), list(payments.values())) == ("cancelled", [900] * 3)
    payments.clear()


def test_a_renamed_step_charges_once(stage: Stage) -> None:
    def order(run: Run) -> None:
        # page queues/workflows.md
        name = "take payment" if run.version >= 2 else "charge"  # Older runs keep the old name.
        key = run.step_key(name)
        run.step(name, lambda: charge(key, run.data), undo=lambda _: refund(key))
        # end
        run.sleep("cool off", "1d")

    payments.clear()
    stage.begin(workflow("order")(order), data=900).drain()
    stage.deploy(workflow("order", version=2)(order)).add("order", 500, id="new")
    assert (stage.settle("1d"), sorted(payments.values())) == ("completed", [500, 900])
    payments.clear()
