"""Passes SIGTERM and SIGINT to the workers for which the main thread waits in `work`."""

import _thread
import contextlib
import os
import signal
import threading
from collections.abc import Iterator
from typing import Any

from ._errors import InvalidError
from ._worker import Supervisor

# Any thread may get a signal, but only the main one runs its handler, and nothing wakes it for
# that. So it never waits for more than these seconds.
SIGNAL_CHECK = 0.5

_workers: set[Supervisor] = set()
_previous: dict[int, Any] = {}  # the application's handlers


def require_main_thread() -> None:
    if threading.current_thread() is not threading.main_thread():
        raise InvalidError("work() waits for signals, which only the main thread gets; use start()")


@contextlib.contextmanager
def stopping_at_signals(worker: Supervisor) -> Iterator[None]:
    if not _workers:
        for number in signal.SIGTERM, signal.SIGINT:
            _previous[number] = signal.signal(number, _interrupt)
    _workers.add(worker)
    try:
        yield
    finally:
        _workers.discard(worker)
        if not _workers:
            _restore()


def _interrupt(*_: object) -> None:
    # This runs between any two statements, even those that hold a lock, so it takes none.
    for worker in _workers:
        _thread.start_new_thread(worker.interrupt, ())


def _restore() -> None:
    for number, handler in _previous.items():
        signal.signal(number, signal.SIG_DFL if handler is None else handler)
    _previous.clear()
    _workers.clear()


if hasattr(os, "register_at_fork"):  # A handler's child process must still end at SIGTERM.
    os.register_at_fork(after_in_child=_restore)
