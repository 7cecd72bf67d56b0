"""Retries over days, which outlast the history of their job."""

from datetime import timedelta
from typing import Any

import pytest
from support import failed, status, until

from chronosdb import FinalError, InvalidError, Job, Queue
from chronosdb.testing import Server


def decline(job: Job) -> None:
    raise ValueError(f"declined {job.attempt}")


@pytest.mark.parametrize("exists", [False, True])
def test_the_waits_grow_and_the_status_lasts(chronos: Server, exists: bool) -> None:
    charges = chronos.client.queue("charges")
    if exists:
        charges.declare()
    charges.declare(attempts=4, backoff="1d", backoff_jitter=0)
    charges.add(7, id="a")
    assert status(charges, "a").attempts == 0
    for attempt, days in enumerate([1, 3, 9], 1):
        failed(charges, decline)
        job = status(charges, "a")
        assert (job.state, job.attempts) == ("retrying", attempt)
        assert str(job.failure).startswith(f"ValueError: declined {attempt}\n")
        assert job.due
        assert abs(job.due - chronos.now() - timedelta(days=days)) < timedelta(minutes=1)
        chronos.advance(timedelta(days=days, hours=-1))
        later = status(charges, "a")
        assert (later.due, later.attempts) == (job.due, attempt)
        assert f"waits for a retry after {attempt} failed" in later.summary
        assert later.failure
        chronos.advance("61m")
    failed(charges, decline)
    letters = chronos.client.queue("dlq.charges", group="readers")
    letters.declare()
    until(lambda: letters.drain(lambda _: None) == 1)
    for _ in range(2):
        job = status(charges, "a")
        assert (job.state, job.attempts, job.due) == ("dead", 4, None)
        assert "dead after 4 failed attempts, because it had no attempt left" in job.summary
        assert str(job.failure).startswith("ValueError: declined 4\n")
        chronos.advance("8d")


def test_a_final_error_outlasts_the_history(chronos: Server) -> None:
    def refuse(_: Job) -> None:
        raise FinalError("no such card")

    charges = chronos.client.queue("charges")
    letters = chronos.client.queue("dlq.charges", group="readers")
    charges.declare()
    letters.declare()
    charges.add(7, id="a")
    charges.drain(refuse)
    until(lambda: letters.drain(lambda _: None) == 1)
    chronos.advance("8d")
    job = status(charges, "a")
    assert "dead after 1 failed attempt, because a worker rejected it" in job.summary
    assert "FinalError: no such card" in str(job.failure).splitlines()[0]


def test_a_syntax_error_has_its_type_in_the_first_line(queue: Queue) -> None:
    queue.add(7, id="a")
    failed(queue, lambda _: compile("1 +", "template", "eval"))
    assert str(status(queue, "a").failure).startswith("SyntaxError: invalid syntax\n")


def test_a_list_of_waits_is_explained(queue: Queue) -> None:
    waits: Any = [timedelta(days=1), "3d"]
    with pytest.raises(InvalidError, match=r"backoff_factor.*RetryError"):
        queue.declare(backoff=waits)
