"""Runs the Python that opens the manual's pages. node/test/manual.test.mts runs their TypeScript.

A test has its page's block between the comments "page" and "end", and checks what the page says.
"""

import contextlib
import os
import re
import signal
import subprocess
import textwrap
import time
from datetime import timedelta
from pathlib import Path

import pytest

from chronosdb import FinalError, Job, Queue
from chronosdb.testing import Server

ROOT = Path(__file__).parents[4]
TESTS = [
    Path(__file__),
    Path(__file__).with_name("test_workflows_page.py"),
    ROOT / "packaging/clients/node/test/manual.test.mts",
    ROOT / "packaging/clients/node/test/workflows-page.test.mts",
]
SHOWN = re.compile(r"^ *```(?:python|ts|js)\n(.+?)^ *```", re.DOTALL | re.MULTILINE)
TESTED = re.compile(r"(?:#|//) page (\S+)\n(.+?)^ *(?:#|//) end\n", re.DOTALL | re.MULTILINE)
PAGES = sorted([*ROOT.glob("docs/schedules/*.md"), *ROOT.glob("docs/queues/*.md")])


@pytest.mark.parametrize("page", PAGES, ids=lambda page: f"{page.parent.name}/{page.name}")
def test_a_page_opens_with_application_code(page: Path) -> None:
    # integration/examples runs the Java.
    assert page.read_text().partition("```")[2].startswith(("python\n", "ts\n", "java\n"))


def test_the_pages_show_the_code_that_is_tested() -> None:
    shown = {
        (page.relative_to(ROOT / "docs").as_posix(), textwrap.dedent(block).strip())
        for page in PAGES
        for block in SHOWN.findall(page.read_text())
    }
    tested = {
        (page, textwrap.dedent(block).strip())
        for test in TESTS
        for page, block in TESTED.findall(test.read_text())
    }
    # The libraries' page quotes whole programs, which have tests beside them.
    programs = [path.read_text() for path in ROOT.glob("docs/examples/*/*reminders*.*")]
    programs += [re.sub(r"(?m)^    ", "", text) for text in programs]  # parts of functions
    quoted = {(page, block) for page, block in shown if any(block in text for text in programs)}
    assert tested
    assert shown - quoted == tested


def drained(queue: Queue) -> list[Job]:
    jobs: list[Job] = []
    queue.drain(jobs.append)
    return jobs


def state(queue: Queue, id: str) -> str | None:
    status = queue.get(id)
    return status.state if status else None


def test_a_reminder_comes_a_week_later(chronos: Server) -> None:
    client = chronos.client
    # page schedules/manage.md
    mails = client.queue("mails")

    def postpone(invoice: str) -> None:
        job = mails.get(invoice)
        if job and job.due:  # It still waits.
            mails.add(invoice, id=invoice, at=job.due + timedelta(days=7))

    # end
    mails.declare()
    mails.add("invoice-7", id="invoice-7", delay="14d")
    postpone("invoice-7")
    postpone("invoice-8")
    chronos.advance("20d23h")
    assert drained(mails) == []
    chronos.advance("1h")
    assert [job.data for job in drained(mails)] == ["invoice-7"]
    postpone("invoice-7")
    assert state(mails, "invoice-7") == "completed"


def test_a_repeated_webhook_gives_one_job(chronos: Server) -> None:
    client = chronos.client
    # page schedules/message-ids.md
    shipments = client.queue("shipments")

    def on_paid(order: str) -> None:
        shipments.add(order, idempotency_key=f"paid-{order}")

    # end
    shipments.declare()
    on_paid("1017")
    on_paid("1017")
    assert [job.headers["chronos-message-id"] for job in drained(shipments)] == ["paid-1017"]
    chronos.advance("6d")
    on_paid("1017")
    on_paid("1018")
    assert [job.data for job in drained(shipments)] == ["1018"]


def test_a_mail_gets_four_attempts(chronos: Server) -> None:
    client, before = chronos.client, signal.getsignal(signal.SIGTERM)
    attempts: list[str] = []

    def deliver(to: str) -> None:
        attempts.append(to)
        if len(attempts) == 1:  # Ends `work`, once that listens for the signal.
            while signal.getsignal(signal.SIGTERM) is before:
                time.sleep(0)
            os.kill(os.getpid(), signal.SIGTERM)
        raise ConnectionError("the mail server is down")

    # page queues/queues.md
    def send(job: Job) -> None:
        deliver(job.data)  # An exception fails the attempt.

    mails = client.queue("mails")
    mails.declare(attempts=4, backoff="1m")
    mails.add("ann@example.org", id="receipt-7")
    mails.work(send)  # until SIGTERM
    # end
    assert mails.drain(send) == 0
    for _ in range(3):
        assert state(mails, "receipt-7") == "retrying"
        chronos.advance("1h")
        with pytest.raises(ConnectionError):
            mails.drain(send)
    chronos.advance("1d")
    assert mails.drain(send) == 0
    assert attempts == ["ann@example.org"] * 4
    letters = client.queue("dlq.mails", group="readers")
    letters.declare()
    assert [job.data for job in drained(letters)] == ["ann@example.org"]


@pytest.mark.parametrize("error", [ValueError, FinalError])
def test_a_failing_job_is_replaced(
    chronos: Server, capsys: pytest.CaptureFixture[str], error: type[Exception]
) -> None:
    def refuse(job: Job) -> None:
        raise error(f"{job.data} is no address")

    client = chronos.client
    client.queue("mails").declare(backoff="1h")
    client.queue("mails").add("ann", id="invoice-7")
    with contextlib.suppress(ValueError):
        client.queue("mails").drain(refuse)
    # page queues/manage.md
    mails = client.queue("mails")
    job = mails.get("invoice-7")
    if job and job.state in ("retrying", "dead"):
        print(job.failure)  # the traceback
        mails.cancel("invoice-7")
        mails.add("ann@example.org", id="invoice-7")
    # end
    assert re.search("Traceback.*ann is no address", capsys.readouterr().out, re.DOTALL)
    chronos.advance("1d")
    assert [job.data for job in drained(mails)] == ["ann@example.org"]


def test_a_charge_is_retried_over_days(chronos: Server) -> None:
    charges = chronos.client.queue("charges")

    def charge(_: Job) -> None:
        raise ConnectionError("declined")

    # page queues/libraries.md
    charges.declare(attempts=4, backoff="1d", backoff_jitter=0)  # waits for 1, 3 and 9 days
    charges.add({"invoice": 7}, id="charge-7")
    for wait in "0s", "25h", "73h", "217h":  # the test
        chronos.advance(wait)
        with pytest.raises(ConnectionError):  # the handler's exception
            charges.drain(charge)
    # end
    assert state(charges, "charge-7") == "dead"


def test_a_script_gets_the_job(chronos: Server) -> None:
    client = chronos.client
    # page queues/workers.md
    mails = client.queue("mails")
    mails.declare(attempts=5)
    mails.add(b"ann@example.org", headers={"language": "en"})  # Bytes are sent unchanged.
    # end
    worker = ["chronos", "queue", "work", "mails", "--bootstrap", chronos.bootstrap, "--count", "1"]
    script = 'echo "to $(cat) in $CHRONOS_JOB_HEADER_LANGUAGE"'
    output = subprocess.check_output([*worker, "--", "sh", "-c", script], text=True, timeout=60)
    assert output == "to ann@example.org in en\n"
    chronos.advance("1d")
    assert drained(mails) == []
