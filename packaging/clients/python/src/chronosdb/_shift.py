"""What the threads of one worker share."""

import math
import threading

from ._handlers import Caller
from ._http import Http


class Shift:
    """`lock` guards all of a worker's state. No thread holds it during a request or a handler."""

    def __init__(self, http: Http, caller: Caller, *, drains: bool) -> None:
        self.http, self.caller, self.drains = http, caller, drains
        self.lock = threading.RLock()
        self.changed = threading.Condition(self.lock)  # Only the supervisor waits for it.
        self.alarm = math.inf  # when the supervisor wakes by itself
        self.is_stopping = False
        self.is_hurried = False  # The grace period is over.
        self.has_ended = False  # `close` has returned, but some handlers may still run.
        self.error: BaseException | None = None  # what has ended the worker
        self.step_error: BaseException | None = None  # A drain raises it at its end.
        self.count = 0  # of the attempts that a handler has got

    def stop(self, error: BaseException | None = None, *, hurries: bool = False) -> None:
        with self.lock:
            self.is_stopping = True
            self.is_hurried |= hurries
            if self.error is None:
                self.error = error
            self.changed.notify()

    def wake_by(self, time: float) -> None:
        """Most jobs end before their first renewal, so this rarely has to wake the supervisor."""
        if time < self.alarm:
            self.alarm = time
            self.changed.notify()
