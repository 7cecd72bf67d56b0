"""A server for an application's tests. With pytest, the fixture `chronos` provides one."""

import os
import re
import shutil
import subprocess
import tempfile
from datetime import datetime
from typing import Self
from urllib.parse import urlencode

from ._errors import ChronosError, ConfigError, InvalidError
from ._proxy import direct_urls
from ._records import Duration, Json, duration_text, milliseconds_of
from ._sync import Client, Workflows
from ._values import encode

_STOP_TIMEOUT = 10  # seconds
_ADVANCE_TIMEOUT = 600.0


def _environment() -> dict[str, str]:
    """The settings of a developer's own server must not reach this one."""
    return {k: v for k, v in os.environ.items() if not k.startswith("CHRONOS_")}


class Server:
    """Runs `chronos serve --dev` on free ports. `flags` are further flags of that command."""

    def __init__(self, *flags: str) -> None:
        program = shutil.which("chronos")
        if program is None:
            raise ConfigError(
                "the test server needs the program chronos on the PATH; install ChronosDB's "
                "package, or run CGO_ENABLED=0 go install ./cmd/chronos in a clone"
            )
        self._program, env = program, _environment()
        # A flag overrides a variable, but not an earlier flag.
        env["CHRONOS_KAFKA_ADDR"] = env["CHRONOS_HTTP_ADDR"] = "127.0.0.1:0"
        with tempfile.TemporaryFile("w+") as errors:
            self._process = subprocess.Popen(
                [program, "serve", "--dev", *flags],
                env=env,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
            )
            try:
                addresses_found = self._read_banner()
                if addresses_found is None:
                    errors.seek(0)
                    raise ConfigError(f"the test server has not started: {errors.read().strip()}")
            except BaseException:
                self._stop()
                raise
        self.bootstrap, self.url = addresses_found
        """The address for Kafka clients, and the URL for `Client` and `AsyncClient`."""
        direct_urls.add(self.url)
        self.client = Client(self.url)

    def advance(self, by: Duration, *, drain: Workflows | None = None) -> None:
        """Moves the server's clock forward, and returns when the jobs that are due are ready.

        It drains the queue `drain` at the start, at each of its due times, and at the end. Only
        then does it raise the first unexpected exception of a step.
        """
        if drain is None:
            self._request("clock/advance", {"by": duration_text("by", by)})
            return
        if not isinstance(drain, Workflows):
            raise InvalidError("drain must come from workflows() of a blocking client")
        left, reached = milliseconds_of("by", by), None
        path = "schedules?" + urlencode({"topic": drain.name, "order": "due", "limit": 1})
        first = drain._drain_to_end()
        while left:
            step, pending = left, self._request(path, None)["schedules"]
            if pending and pending[0]["due_ms"] != reached:  # A paused wake-up stays pending.
                reached = pending[0]["due_ms"]
                step = min(left, max(1, reached - self._request("clock", None)["now_ms"]))
            self.advance(f"{step}ms")
            left -= step
            error = drain._drain_to_end()
            first = error if first is None else first
        if first is not None:
            raise first

    def now(self) -> datetime:
        """Returns the server's time, from which a test should compute `at` and `deadline`."""
        return datetime.fromisoformat(self._request("clock", None)["now"])

    def forward_outbox(self, database_url: str) -> None:
        """Forwards the committed rows of PostgreSQL's outbox to this server, as `chronos outbox`.

        It creates the table if that is missing, so call it before the first `add` with `tx` too.
        """
        flags = ["--create-table", "--once", "--bootstrap", self.bootstrap]
        result = subprocess.run(
            [self._program, "outbox", *flags, "--", database_url],
            env=_environment(),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,  # Its error would quote the URL's password.
        )
        if result.returncode:
            raise ChronosError(f"cannot forward the outbox: {result.stderr.strip()}")

    def close(self) -> None:
        self.client.close()
        direct_urls.discard(self.url)
        self._stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _request(self, path: str, body: Json | None) -> Json:
        """Tries only once, because a repeated advance would count twice."""
        http = self.client._state().http
        return http.attempt(path, encode(body) if body else None, _ADVANCE_TIMEOUT, http.backoff())

    def _read_banner(self) -> tuple[str, str] | None:
        banner = ""
        for line in self._process.stdout or ():
            banner += line
            if found := re.search(r"Kafka clients: (\S+).*console: (\S+)/\n", banner, re.DOTALL):
                return found[1], found[2]
        return None

    def _stop(self) -> None:
        self._process.terminate()
        try:
            self._process.communicate(timeout=_STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.communicate()
