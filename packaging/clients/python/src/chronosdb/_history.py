"""What a run has stored, and how much of it a replay has reached. Nothing here does I/O."""

import json
import math
from collections import defaultdict, deque
from collections.abc import Sequence

from ._records import Json

END = "~end"
LIVE = 1 << 62  # stands for the sequence of what has happened in this turn
CANCELLED = {"cancelled": True}


def title_of(kind: str, name: object) -> str:
    return kind if name is None else f"{kind} {json.dumps(name, ensure_ascii=False, default=repr)}"


class Call:
    """The state of one step, sleep, wait or map."""

    def __init__(self, kind: str, name: str) -> None:
        self.kind, self.name = kind, name
        self.is_reached = False
        self.is_new = True  # Nothing is stored for it.
        self.has_begun = False  # The step may have had its effect.
        self.is_waiting = False  # For a step, this means that it is a declared undo.
        self.outcome: Json | None = None
        self.outcomes = 0  # the index of the next one
        self.ended = LIVE  # its place in the order of ends
        self.last = -1  # the sequence of its latest value
        self.failures: list[Json] = []
        self.forgiven = 0  # the failures up to the run's latest stall, which use no attempt
        self.held: Json | None = None  # the step's last failure, until it is decided what follows
        self.deadlines: dict[int, int] = {}
        self.started = 0  # children
        self.children: dict[int, Json] = {}  # the ended ones

    def __str__(self) -> str:
        return title_of(self.kind, self.name)

    @property
    def is_undo(self) -> bool:
        return self.is_waiting and self.kind == "step"

    @property
    def has_acted(self) -> bool:
        """Tells whether the call may have had an effect. A child has effects like a step."""
        return self.started > 0 or (self.kind == "step" and self.has_begun)

    def load(self, value: Json) -> None:
        kind, data, index = value["kind"], value["data"], value.get("index", 0)
        if kind == "outcome":
            self.outcomes = index + 1
            if data == CANCELLED and not self.is_undo:  # 0.7.0 stored it for a stopped call.
                return
            self.ended = self.ended if self.held else value["sequence"]
            self.outcome, self.held, self.has_begun = data, None, True
        elif kind == "failure":
            self.failures.append(data)
            self.held, self.ended = (data, value["sequence"]) if "last" in data else (None, LIVE)
            self.has_begun = True
        elif kind == "deadline":
            self.deadlines[index] = data
        elif kind == "children":
            self.started += data
        elif kind == "child":
            self.children[index] = value
        elif kind == "waiting":
            self.is_waiting = True
        self.is_new, self.last = False, value["sequence"]


class History:
    """The values of the present round. The signals and the cancellation outlast a restart."""

    end: Json | None  # is stored before the first undo

    def __init__(self, run: Json, version: int) -> None:
        self._begin(None, run.get("round", 0), run.get("version") or version)
        self.cancelled_at: float = math.inf  # a sequence, if the job has brought the cancellation
        signals: dict[int, Json] = {}
        failing: set[Call] = set()  # since the latest stall
        for value in run["values"]:
            kind, name = value["kind"], value.get("name")
            if kind == "data":
                self.data = value["data"]
            elif kind == "signal":
                signals[value["sequence"]] = value
            elif kind == "cancellation":
                self.cancelled_at = value["sequence"]
            elif (kind, value["call"], name) == ("waiting", "step", END):
                self.end = value["data"]
            else:
                call = self.call(value["call"], name)
                was_new = call.is_new
                call.load(value)
                if was_new and not call.is_new and call.kind in ("step", "map"):
                    self._steps.append((value["sequence"], call))
                if kind == "failure":
                    failing.add(call)
                    while failing and "stalled" in value["data"]:
                        step = failing.pop()
                        step.forgiven = len(step.failures)
                if kind == "outcome" and (found := value["data"].get("signal")) is not None:
                    self.consumed[found] = signals.pop(found)
        self._signals: defaultdict[str, deque[Json]] = defaultdict(deque)  # unconsumed, by name
        for signal in signals.values():
            self._signals[signal["name"]].append(signal)

    def _begin(self, data: object, round: int, version: int) -> None:
        self.data, self.round, self.version = data, round, version
        self.end = None
        self.calls: dict[tuple[str, str], Call] = {}
        self.consumed: dict[int, Json] = {}  # signals, by sequence
        self._steps: deque[tuple[int, Call]] = deque()  # and maps, with their first sequences

    def restart(self, data: object, version: int) -> None:
        self._begin(data, self.round + 1, version)

    def call(self, kind: str, name: str) -> Call:
        return self.calls.get((kind, name)) or self.calls.setdefault((kind, name), Call(kind, name))

    def oldest_signal(self, names: Sequence[str]) -> Json | None:
        heads = [self._signals[name][0] for name in names if self._signals.get(name)]
        return min(heads, key=lambda signal: signal["sequence"], default=None)

    def consume(self, signal: Json) -> None:
        self.consumed[signal["sequence"]] = self._signals[signal["name"]].popleft()

    def lacks_step_before(self, sequence: float) -> bool:
        """Tells whether the replay has still to reach a step that was called before a value."""
        while self._steps and self._steps[0][1].is_reached:
            self._steps.popleft()
        return bool(self._steps) and self._steps[0][0] < sequence

    def open_map(self) -> Call | None:
        return next((one for one in self.calls.values() if len(one.children) < one.started), None)

    def missed_step(self) -> Call | None:
        """Returns a step or a map that shows that the replay may lack the right undos."""
        if not self.lacks_step_before(math.inf):
            return None
        is_short = self._has_missed_last_call()
        for _, step in self._steps:
            # A map stores its undos only when it is joined.
            has_undos = step.is_undo or (step.kind == "map" and step.outcome is None)
            # A step after the cancellation may be the refund in a handler of 0.7.0.
            if not step.is_reached and (is_short or has_undos or step.last > self.cancelled_at):
                return step
        return None

    def former_wait(self, names: Sequence[str]) -> tuple[Call, str] | None:
        """Returns the wait, and its signal's name, of which a new wait may be the new name."""
        for call in self.calls.values() if self.consumed else ():
            if call.kind == "wait" and not call.is_reached and "signal" in (call.outcome or ()):
                assert call.outcome
                if (name := self.consumed[call.outcome["signal"]]["name"]) in names:
                    return (call, name) if self._has_missed_last_call() else None
        return None

    def _has_missed_last_call(self) -> bool:
        # A deploy may have added an undo far behind the run's position.
        stored = (one for one in self.calls.values() if not one.is_new and not one.is_undo)
        last = max(stored, key=lambda one: one.last, default=None)
        return last is not None and not last.is_reached
