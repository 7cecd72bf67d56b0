from datetime import timedelta

from chronosdb.testing import Server
from reminders import open_mails, send


def test_a_reminder_comes_after_14_days(chronos: Server) -> None:  # a server of its own
    mails = open_mails(chronos.client)
    mails.cancel("digest")
    mails.add({"to": "ann@example.org"}, delay=timedelta(days=14))
    chronos.advance(timedelta(days=13))
    assert mails.drain(send) == 0  # runs the jobs that are ready, and counts them
    chronos.advance(timedelta(days=1))
    assert mails.drain(send) == 1
