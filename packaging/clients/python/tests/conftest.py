"""The tests run against the `chronos` on the PATH. Most share one server, with a queue for each."""

import itertools
from collections.abc import Iterator

import pytest
from flowing import Stage
from support import WAIT, Proxy

from chronosdb import Queue
from chronosdb.testing import Server

_numbers = itertools.count()


@pytest.fixture(scope="session")
def server() -> Iterator[Server]:
    with Server("--group-share-min-record-lock-duration", "1s") as running:
        yield running


@pytest.fixture
def queue(server: Server) -> Queue:
    """A queue whose failed jobs stay in the state "retrying"."""
    queue = server.client.queue(f"queue-{next(_numbers)}")
    queue.declare(partitions=1, backoff="1h")
    return queue


@pytest.fixture
def frequent_renewals(monkeypatch: pytest.MonkeyPatch) -> None:
    """Spares a test the short lock that a busy machine could let expire."""
    monkeypatch.setattr("chronosdb._locks._RENEWAL_MAX", 0.2)


@pytest.fixture
def patient_shutdown(monkeypatch: pytest.MonkeyPatch) -> None:
    """Is for a worker whose polls and handlers all end when they are told to."""
    for name in "_HANG_UP", "_UNWIND", "_LAST_REPORTS":
        monkeypatch.setattr(f"chronosdb._worker.{name}", WAIT)


@pytest.fixture
def proxy(server: Server) -> Iterator[Proxy]:
    with Proxy(server.url) as running:
        yield running
        running.shutdown()


@pytest.fixture(scope="session")
def server_of_workflows() -> Iterator[Server]:
    """Is apart from `server`, because the tests move its clock."""
    with Server() as running:
        yield running


@pytest.fixture
def stage(server_of_workflows: Server) -> Stage:
    return Stage(server_of_workflows)
