"""The worker's loop: polls, locks, settlements and the shutdown. DESIGN.md has its rules."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Coroutine
from datetime import timedelta
from typing import Any, Self

from ._errors import AuthError, ChronosError, InvalidError, NotFoundError, UnavailableError
from ._handlers import Attempt, Handler, Threads, settlement_of
from ._http import ATTEMPT_TIMEOUT, Backoff, Http, queue_path
from ._job import Defer
from ._records import Json, encode, seconds_of
from ._settings import Settings, log

# All times are seconds.
GRACE = 20.0  # With the next two, it fits into Kubernetes' 30 seconds.
_UNWIND = 1.0  # for a handler to notice the end of the grace period
_LAST_REPORTS = 5.0  # for the settlements after that
_HANG_UP = 2.0  # for a broker to end a poll
_IDLE_WAIT = 20
_BUSY_WAIT = 1  # of a poll with completions, whose results come only when it ends
_POLL_MARGIN = 5
_RENEWAL_MAX = 5.0  # A renewal also reports cancellations, so it comes at least this often.
_JOBS_MAX = 1000  # the server's limit for the jobs or receipts of a request


class AsyncWorker:
    """Runs a queue's jobs from its creation until it is closed."""

    def __init__(
        self,
        settings: Settings,
        group: str,
        handler: Handler,
        concurrency: int,
        grace: float | timedelta,
        *,
        drains: bool = False,
        threads: Threads | None = None,
    ) -> None:
        if not callable(handler):
            raise InvalidError("the handler must be a function that takes a job")
        if not isinstance(concurrency, int) or concurrency < 1:
            raise InvalidError(f"concurrency is {concurrency!r}; give a number from 1")
        self._grace = seconds_of("grace", grace)
        self._group, self._handler, self._concurrency = group, handler, concurrency
        self._drains, self._threads = drains, threads or Threads(concurrency)
        self._loop = asyncio.get_running_loop()
        # Polls have a pool of their own, so that hanging up ends no other request.
        self._polls, self._http = Http(settings), Http(settings)

        self._slots: set[Attempt] = set()  # the jobs that run, or whose failure is being reported
        self._running: set[Attempt] = set()
        self._completed: list[Attempt] = []  # waiting for a request
        self._tasks: set[asyncio.Task[None]] = set()
        self._changed = asyncio.Event()  # wakes _until
        self._stopping = asyncio.Event()
        self._is_polling = self._is_completing = self._has_polled = self._is_hurried = False
        self._trouble: type[ChronosError] | None = None  # what the last warning was about
        self._count = 0
        self._is_awaited = False
        self._main = asyncio.create_task(self._run())

    def stop(self) -> None:
        """Begins the shutdown. It may be called from any thread, and from a handler."""
        with contextlib.suppress(RuntimeError):  # The event loop has ended.
            self._loop.call_soon_threadsafe(self._stopping.set)

    async def wait(self) -> None:
        """Waits for the worker's end, and raises the error that has ended it, if any."""
        self._is_awaited = True
        await asyncio.shield(self._main)

    async def close(self) -> None:
        """Stops polling, lets the jobs run for the grace period, and returns the rest."""
        self.stop()
        await self.wait()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _interrupt(self) -> None:
        """Handles a signal. The second one ends the grace period."""
        self._is_hurried = self._stopping.is_set()
        self._stopping.set()
        self._changed.set()

    async def _run(self) -> None:
        poller = asyncio.create_task(self._poll_until_stopped())
        poller.add_done_callback(lambda _: self._stopping.set())
        try:
            await self._stopping.wait()
            await self._shut_down(poller)
        finally:  # Jobs are still running only if the event loop is being closed.
            while self._running:
                self._running.pop().stop("shutdown")
            for task in (poller, *self._tasks):
                task.cancel()
            self._threads.close()
            await self._polls.close()
            await self._http.close()
        if not poller.cancelled() and (error := poller.exception()):
            if not self._is_awaited:  # The application may not call close() for days.
                log.error("%s: the worker has ended: %s", self._group, error)
            raise error

    async def _shut_down(self, poller: asyncio.Task[None]) -> None:
        grace_end = time.monotonic() + self._grace
        if self._polls.hang_up():
            await asyncio.wait([poller], timeout=_HANG_UP)
        poller.cancel()
        await asyncio.wait([poller])
        self._send_completions()
        grace = grace_end - time.monotonic()
        await self._until(lambda: not self._running or self._is_hurried, grace)
        for attempt in self._running:
            attempt.stop("shutdown")
        await self._until(lambda: not self._running, _UNWIND)
        for attempt in list(self._running):
            log.warning(
                "%r is returned while its handler runs; call job.check() there", attempt.job
            )
            self._finish(attempt, None)
        await self._until(lambda: not self._slots and not self._is_completing, _LAST_REPORTS)
        if self._slots or self._is_completing:
            log.warning("%s: some results are not reported, so their jobs run again", self._group)

    async def _until(self, condition: Callable[[], bool], seconds: float | None = None) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not condition():
                    self._changed.clear()
                    await self._changed.wait()

    async def _poll_until_stopped(self) -> None:
        backoff = Backoff()
        while not self._stopping.is_set():
            try:
                if not await self._poll() and self._drains:
                    return
                backoff = Backoff()
            except ChronosError as error:
                if self._stopping.is_set():
                    return
                self._endure(error)
                await asyncio.sleep(backoff.after(error))
            if not self._stopping.is_set():
                await self._until(lambda: len(self._slots) < self._concurrency)

    def _endure(self, error: ChronosError) -> None:
        """Raises an error that only a person can cure, and warns once of any other."""
        is_missing = isinstance(error, NotFoundError) or error.status == 409  # or half created
        may_pass = self._has_polled or is_missing or isinstance(error, UnavailableError)
        if self._drains or isinstance(error, AuthError) or not may_pass:
            raise error
        if self._trouble is not type(error):
            log.warning("%s: %s; the worker keeps trying", self._group, error)
        self._trouble = type(error)

    async def _poll(self) -> bool:
        """Asks for jobs, and reports whether the request has moved any."""
        carried = self._take_completed()
        body: Json = {"max": min(self._concurrency - len(self._slots), _JOBS_MAX)}
        if carried:
            body["complete"] = [attempt.receipt for attempt in carried]
        path, sent = queue_path(self._group, "receive"), time.monotonic()
        self._is_polling = True
        try:
            if self._drains:
                response = await self._polls.call(path, body)
            else:
                wait = _BUSY_WAIT if carried else _IDLE_WAIT
                encoded = encode(body | {"wait": f"{wait}s"})
                response = await self._polls.attempt(path, encoded, wait + _POLL_MARGIN)
        except BaseException:
            self._completed += carried
            self._send_completions()
            raise
        finally:
            self._is_polling = False
        if self._trouble:
            log.info("%s: the worker gets jobs again", self._group)
        self._has_polled, self._trouble = True, None
        _warn_of_lost(carried, response)
        batch = [Attempt(fields) for fields in response["jobs"]]
        self._slots.update(batch)
        self._running.update(batch)
        if self._stopping.is_set():
            for attempt in batch:
                attempt.stop("shutdown")
                self._finish(attempt, None)
        elif batch:
            self._spawn(self._run_batch(batch, sent, response["lock_ms"] / 1000))
        if len(self._slots) >= self._concurrency:
            self._send_completions()  # No poll is about to carry them.
        return bool(batch or carried)

    async def _run_batch(self, batch: list[Attempt], sent: float, lock: float) -> None:
        """Runs the jobs of one poll, and keeps their locks until all have ended."""
        expiry = sent + lock
        if time.monotonic() - sent > lock / 3:
            # The locks began at some time during the poll. If this process was frozen since,
            # another worker may have finished the jobs.
            expiry, lock = await self._renew(batch, time.monotonic() + lock, lock)
        keeper = asyncio.create_task(self._keep_locks(batch, expiry, lock))
        try:
            await asyncio.gather(*(self._run_job(attempt, expiry) for attempt in batch))
        finally:
            keeper.cancel()

    async def _run_job(self, attempt: Attempt, expiry: float) -> None:
        if time.monotonic() > expiry:
            _lose(attempt, "an earlier handler has blocked the event loop")
        self._count += not attempt.job.stop_reason
        error = await attempt.run(self._handler, self._threads)
        if attempt in self._running:
            self._finish(attempt, error)

    async def _keep_locks(self, batch: list[Attempt], expiry: float, lock: float) -> None:
        while any(attempt.is_locked for attempt in batch):
            now = time.monotonic()
            due = min(max(expiry - lock * 2 / 3, now), now + _RENEWAL_MAX)
            try:
                await asyncio.sleep(due - now)
            finally:  # A handler that has blocked the loop may be the last of its batch.
                if (late := time.monotonic() - due) > lock / 3:
                    log.warning(
                        "%s: no lock was renewed for %.1f s, because the event loop was blocked or "
                        "the process was suspended; if %s makes blocking calls, define it without "
                        "async, so that it runs in a thread",
                        *(self._group, late, getattr(self._handler, "__name__", "the handler")),
                    )
            expiry, lock = await self._renew(batch, expiry, lock)

    async def _renew(self, batch: list[Attempt], expiry: float, lock: float) -> tuple[float, float]:
        """Renews locks or stops their jobs. It returns the locks' new end and duration."""
        backoff, cause = Backoff(), "it was not renewed in time"
        while (sent := time.monotonic()) < expiry:
            held = [attempt for attempt in batch if attempt.is_locked]
            body = encode({"receipts": [attempt.receipt for attempt in held]})
            seconds = min(ATTEMPT_TIMEOUT, lock / 3, expiry - sent)
            try:
                response = await self._http.attempt(
                    queue_path(self._group, "extend"), body, seconds
                )
            except ChronosError as error:
                cause = f"it was not renewed in time: {error}"
                await asyncio.sleep(min(backoff.after(error), lock / 6, expiry - time.monotonic()))
                continue
            for attempt, settled in zip(held, response["results"], strict=True):
                self._note_renewal(attempt, settled, expiry)
            lock = response.get("lock_ms", 0) / 1000 or lock
            return sent + lock, lock
        for attempt in batch:
            _lose(attempt, cause)
        return expiry, lock

    def _note_renewal(self, attempt: Attempt, settled: Json, expiry: float) -> None:
        if settled["result"] == "not_renewable":  # The lock holds until its end.
            cause = "the group's config share.renew.acknowledge.enable is off"
            self._loop.call_later(expiry - time.monotonic(), _lose, attempt, cause)
        elif settled["result"] != "done":
            _lose(attempt, "the server has refused its renewal")
        elif settled.get("cancelled"):
            attempt.stop("cancelled")

    def _finish(self, attempt: Attempt, error: BaseException | None) -> None:
        """Reports the end of a handler."""
        was_locked, attempt.is_locked = attempt.is_locked, False
        self._running.remove(attempt)
        self._changed.set()
        if not was_locked:
            self._free(attempt)
        elif attempt.job.stop_reason:  # The handler may have returned with half of its work done.
            self._spawn(self._settle(attempt, "defer", {}))
        elif error:
            if not isinstance(error, Defer):
                log.warning("%r has failed", attempt.job, exc_info=error)
            self._spawn(self._settle(attempt, *settlement_of(error)))
        else:
            self._completed.append(attempt)
            self._free(attempt)
            if self._is_polling or self._trouble or self._stopping.is_set():
                self._send_completions()

    def _free(self, attempt: Attempt) -> None:
        self._slots.remove(attempt)
        self._changed.set()

    async def _settle(self, attempt: Attempt, route: str, fields: Json) -> None:
        try:
            await self._report([attempt], route, fields)
        except InvalidError as error:  # The handler has asked for a delay that is not allowed.
            reason = f"{error}\n{fields.get('reason', '')}"
            log.warning("%r has failed: %s", attempt.job, error)
            await self._report([attempt], "fail", {"reason": reason})
        finally:
            self._free(attempt)

    def _take_completed(self) -> list[Attempt]:
        taken, self._completed = self._completed[:_JOBS_MAX], self._completed[_JOBS_MAX:]
        return taken

    def _send_completions(self) -> None:
        async def send() -> None:
            try:
                while taken := self._take_completed():
                    await self._report(taken, "complete", {})
            finally:
                self._is_completing = False
                self._changed.set()

        if self._completed and not self._is_completing:
            self._is_completing = True
            self._spawn(send())

    async def _report(self, attempts: list[Attempt], route: str, fields: Json) -> None:
        """Sends a settlement until it has a result, or until the worker ends."""
        body = fields | {"receipts": [attempt.receipt for attempt in attempts]}
        path = queue_path(self._group, route)
        try:
            _warn_of_lost(attempts, await self._http.call(path, body, forever=not self._drains))
        except ChronosError as error:
            if isinstance(error, InvalidError) and fields.keys() & {"in", "retry_in"}:
                raise
            log.warning("%s: %s has failed, so its jobs run again: %s", self._group, route, error)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.remove)


def _lose(attempt: Attempt, cause: str) -> None:
    if attempt.is_locked:
        log.warning("%r has lost its lock, and must stop: %s", attempt.job, cause)
        attempt.is_locked = False
        attempt.stop("lost")


def _warn_of_lost(attempts: list[Attempt], response: Json) -> None:
    for attempt, settled in zip(attempts, response.get("results", ()), strict=True):
        if settled["result"] == "lost":
            log.warning("%r has ended after its lock, so it may run again", attempt.job)
