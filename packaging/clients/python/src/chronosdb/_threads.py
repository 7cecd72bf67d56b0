"""The library's threads. All are daemons, so a stuck one cannot delay an exit."""

import asyncio
import math
import os
import queue
import threading
from collections.abc import Callable
from concurrent.futures import Future


class PerProcess[T]:
    """Makes a value at its first use in each process. It needs no hook, which uWSGI would skip."""

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._by_pid: dict[int, T] = {}

    def get(self) -> T:
        pid = os.getpid()
        if pid not in self._by_pid:
            for other in set(self._by_pid) - {pid}:  # A descendant may get that number again.
                self._by_pid.pop(other, None)
            self._by_pid.setdefault(pid, self._make())
        return self._by_pid[pid]


class Threads:
    """Runs calls in up to `limit` threads. One ends after `linger` idle seconds, or at `close`."""

    def __init__(self, name: str, *, limit: float = math.inf, linger: float | None) -> None:
        self._name, self._limit, self._linger = f"chronosdb-{name}", limit, linger
        self._calls: queue.SimpleQueue[Callable[[], object] | None] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._count = 0
        self._spare = 0  # idle threads, less waiting calls

    def run(self, call: Callable[[], object]) -> None:
        """Starts a call that raises nothing."""
        with self._lock:
            if self._spare <= 0 and self._count < self._limit:
                threading.Thread(target=self._serve, name=self._name, daemon=True).start()
                self._count += 1
            else:
                self._spare -= 1
            self._calls.put(call)

    def submit[T](self, call: Callable[[], T]) -> Future[T]:
        def run() -> None:
            if result.set_running_or_notify_cancel():
                try:
                    result.set_result(call())
                except BaseException as error:
                    result.set_exception(error)

        result: Future[T] = Future()
        self.run(run)
        return result

    def call[T](self, call: Callable[[], T], seconds: float) -> T:
        """Gives a time limit to a call that has none."""
        result = self.submit(call)
        try:
            return result.result(seconds)
        finally:
            result.cancel()

    def close(self) -> None:
        self._calls.put(None)

    def _serve(self) -> None:
        while True:
            try:
                call = self._calls.get(timeout=self._linger)
            except queue.Empty:
                with self._lock:
                    if self._spare > 0:
                        self._spare, self._count = self._spare - 1, self._count - 1
                        return
                continue
            if call is None:
                self.close()  # Each thread passes the end on to the next.
                return
            call()
            del call  # An idle thread must not keep a client alive.
            with self._lock:
                self._spare += 1


def _start_loop() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, name="chronosdb-loop", daemon=True).start()
    return loop


spare_loop = PerProcess(_start_loop)
"""Runs the coroutines that an application gives to the blocking client, and nothing else."""
