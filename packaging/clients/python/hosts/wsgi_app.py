"""Uses its client before the server forks, as the manual's applications do."""

import os
from collections.abc import Callable

from chronosdb import Client

jobs = Client(os.environ["URL"], timeout=5).queue("jobs")
jobs.declare()
jobs.add("digest", id="digest", cron="0 9 29 2 *")


def application(request: dict[str, str], respond: Callable[..., object]) -> list[bytes]:
    jobs.add(request["PATH_INFO"])
    respond("200 OK", [])
    return [b"added"]
