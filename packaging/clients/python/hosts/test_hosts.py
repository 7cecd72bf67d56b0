"""Runs the library where applications run. `.ci/test hosts` installs what these tests need."""

import contextlib
import os
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from chronosdb import Job
from chronosdb.testing import Server

WAIT = 60  # seconds
HERE, PROGRAMS = Path(__file__).parent, Path(sys.executable).parent


@contextlib.contextmanager
def serving(chronos: Server, line: str) -> Iterator[Callable[[str], str]]:
    """Runs a web server on the socket FD, and yields a function that requests a path."""

    def get(path: str) -> str:
        with opener.open(f"http://127.0.0.1:{listener.getsockname()[1]}{path}", None, WAIT) as page:
            return str(page.read().decode())

    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        program, *arguments = line.replace("FD", str(listener.fileno())).split()
        with subprocess.Popen(
            [PROGRAMS / program, *arguments],
            cwd=HERE,
            env=os.environ | {"URL": chronos.url},
            pass_fds=[listener.fileno()],
        ) as process:
            try:
                yield get
                process.terminate()
                process.wait(WAIT)
            finally:
                process.kill()


def state(chronos: Server, id: str) -> str | None:
    status = chronos.client.queue("jobs").get(id)
    return status.state if status else None


UWSGI = f"uwsgi --http-socket fd://FD --virtualenv {sys.prefix} --module wsgi_app --die-on-term"
GUNICORN = "gunicorn --bind fd://FD --workers 2 --preload --no-control-socket wsgi_app"


@pytest.mark.parametrize(
    "line",
    [
        pytest.param(f"{UWSGI} --master --processes 2 --threads 2", id="uwsgi"),
        pytest.param(f"{GUNICORN} --threads 2", id="gunicorn"),
        pytest.param(f"{GUNICORN} --worker-class gevent", id="gunicorn-gevent"),
    ],
)
def test_a_forking_server(chronos: Server, line: str) -> None:
    paths = [f"/{number:02}" for number in range(20)]
    with serving(chronos, line) as get, ThreadPoolExecutor(4) as browsers:
        assert set(browsers.map(get, paths)) == {"added"}
    jobs: list[Job] = []
    chronos.client.queue("jobs").drain(jobs.append)
    assert sorted(job.data for job in jobs) == paths


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_fastapi_finishes_its_job_at_a_shutdown(chronos: Server, loop: str) -> None:
    with serving(chronos, f"uvicorn --fd FD --loop {loop} fastapi_app:app") as get:
        assert loop in get("/a")
        assert state(chronos, "a") == "running"
    assert state(chronos, "a") == "completed"


def test_gevent_with_django(chronos: Server, tmp_path: Path) -> None:
    command = [sys.executable, str(HERE / "gevent_app.py")]
    environment = os.environ | {"URL": chronos.url}
    output = subprocess.check_output(command, cwd=tmp_path, env=environment, timeout=WAIT)
    assert output == b"[0, 1, 2, 3, 4, 5, 6, 7]\n"
    assert {state(chronos, str(number)) for number in range(8)} == {"completed"}
