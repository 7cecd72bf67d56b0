package run

import (
	"encoding/json"
)

// Op is the operation of a request. The texts are part of the API.
type Op string

// Only the server sends OpStall and OpSweep.
const (
	OpStart     Op = "start"
	OpSignal    Op = "signal"
	OpCancel    Op = "cancel"
	OpRetry     Op = "retry"
	OpTerminate Op = "terminate"
	OpDelete    Op = "delete"
	OpCommit    Op = "commit"
	// OpStall says that the job of Turn has failed for good. If its worker may have missed the
	// cancellation, the run gets a new turn instead.
	OpStall Op = "stall"
	// OpSweep says that no job is left of the wake-ups that were due before At. It also forgets an
	// expired run, like every other request. With a Key, it forgets that consumed key instead, if it
	// has expired.
	OpSweep Op = "sweep"
)

// Request asks for a change of one run.
type Request struct {
	Op Op     `json:"op"`
	ID string `json:"id"`
	// Name is that of the workflow to start, or of the signal.
	Name string          `json:"name,omitempty"`
	Data json.RawMessage `json:"data,omitempty"`
	// Key is a signal's idempotency key. It is required.
	Key    string `json:"key,omitempty"`
	Reason string `json:"reason,omitempty"`
	// A start waits for DelayMs, and until At.
	DelayMs int64   `json:"delay_ms,omitempty"`
	At      UnixMs  `json:"at,omitempty"`
	Turn    Stamp   `json:"turn,omitzero"`
	Commit  *Commit `json:"commit,omitempty"`
	// Source is set if a producer has been promised the effect, so that no limit may refuse it.
	Source *Source `json:"source,omitempty"`
}

// Source is the record of a forwarded request. The requests of a partition arrive in their order.
type Source struct {
	Partition int32 `json:"partition"`
	Position  Stamp `json:"position"`
}

// Commit is what a worker stores during a turn. Its fields take effect in their order.
type Commit struct {
	// Revision is that of the job, or of the worker's last commit. Inputs is that of the job.
	Revision Stamp `json:"revision"`
	Inputs   int64 `json:"inputs"`
	// Version is that of the worker's workflow. The first commit stores it, or else 1. So does a
	// restart.
	Version  int32           `json:"version,omitempty"`
	Values   []NewValue      `json:"values,omitempty"`
	Progress json.RawMessage `json:"progress,omitempty"`
	Children []Children      `json:"children,omitempty"`
	// CancelsChildren cancels all open children.
	CancelsChildren bool `json:"cancel_children,omitempty"`
	// Either of these ends the turn.
	Suspend *Suspension `json:"suspend,omitempty"`
	End     *End        `json:"end,omitempty"`
	// Failure says why the worker is about to fail or defer the job. The commit may have no more.
	Failure string `json:"failure,omitempty"`
	// Restart goes only with Version and Progress. The turn goes on.
	Restart *Restart `json:"restart,omitempty"`
}

// Restart begins a run's next round. The sender must know that the cluster has the feature level.
type Restart struct {
	Data json.RawMessage `json:"data,omitempty"`
	// Consumed has the signals that the round has consumed. All others stay.
	Consumed []SignalLabel `json:"consumed,omitempty"`
}

// SignalLabel identifies a signal within its run.
type SignalLabel struct {
	Name string `json:"name"`
	Key  string `json:"key"`
}

func (s SignalLabel) label() Label { return Label{Kind: KindSignal, Name: s.Name, Key: s.Key} }

// NewValue is the outcome of a call, the failure of a step's attempt, the beginning of a wait, or
// the declaration of a step.
type NewValue struct {
	Kind  Kind            `json:"kind"`
	Call  Call            `json:"call"`
	Name  string          `json:"name"`
	Index int32           `json:"index,omitempty"`
	Data  json.RawMessage `json:"data,omitempty"`
}

func (v *NewValue) label() Label {
	return Label{Kind: v.Kind, Call: v.Call, Name: v.Name, Index: v.Index}
}

// Children starts a child for each element of Data. They are those of a call from Index on.
type Children struct {
	Name     string            `json:"name"`
	Index    int32             `json:"index,omitempty"`
	Workflow string            `json:"workflow"`
	Data     []json.RawMessage `json:"data"`
}

func (c *Children) label() Label {
	return Label{Kind: KindChildren, Call: CallMap, Name: c.Name, Index: c.Index}
}

// Suspension lasts until the next input, or until the earliest of its timers.
type Suspension struct {
	Timers []Timer `json:"timers,omitempty"`
}

// Timer is a deadline. AfterMs counts only the first time that a run gets the timer.
type Timer struct {
	Call    Call   `json:"call"`
	Name    string `json:"name"`
	Index   int32  `json:"index,omitempty"`
	AfterMs int64  `json:"after_ms"`
}

func (t *Timer) label() Label {
	return Label{Kind: KindDeadline, Call: t.Call, Name: t.Name, Index: t.Index}
}

// End ends a run as Completed, Failed or Cancelled.
type End struct {
	State State           `json:"state"`
	Data  json.RawMessage `json:"data,omitempty"`
}

// Outcome says what a request has done. The texts are part of the API.
type Outcome string

// Only Done, and Full for a commit, mean that the request has changed something.
const (
	Done      Outcome = "done"
	Duplicate Outcome = "duplicate" // an earlier request has had the effect
	Ended     Outcome = "ended"
	Unknown   Outcome = "unknown" // no such run has started
	Lost      Outcome = "lost"    // the commit is not that of the current turn and revision
	// Full means that a limit is reached. A commit is stored, and has stalled its run.
	Full    Outcome = "full"
	Refused Outcome = "refused" // the run's state does not allow the operation
	Invalid Outcome = "invalid"
)

// Result is the response to a request.
type Result struct {
	Outcome Outcome `json:"result"`
	Detail  string  `json:"detail,omitempty"`
	// Only a stored commit has these.
	Revision    Stamp `json:"revision,omitzero"`
	IsCancelled bool  `json:"cancelled,omitempty"`
	EndsTurn    bool  `json:"turn_ended,omitempty"`
}
