package run

import (
	"encoding/json"
	"slices"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// UnixMs is a point in time in Unix milliseconds.
type UnixMs = clock.UnixMs

// State is the state of a run. The texts are part of the API.
type State string

// A head stores Open, which users see as Waiting or Active.
const (
	Unstarted  State = "unstarted" // it has only signals, or a cancellation
	Open       State = "open"
	Waiting    State = "waiting"
	Active     State = "active"
	Stalled    State = "stalled"
	Completed  State = "completed"
	Failed     State = "failed"
	Cancelled  State = "cancelled"
	Terminated State = "terminated"
)

// States lists the stored states. Their places are their codes in facts.
var States = [...]State{Unstarted, Open, Stalled, Completed, Failed, Cancelled, Terminated}

// HasEnded reports whether a run in this state has its result.
func (s State) HasEnded() bool {
	return s == Completed || s == Failed || s == Cancelled || s == Terminated
}

func (s State) expires() bool { return s == Unstarted || s.HasEnded() }

// IsShown reports whether users can see a run in this state.
func (s State) IsShown() bool {
	return s == Waiting || s == Active || s != Open && slices.Contains(States[:], s)
}

// Stamp identifies one decision of a partition, also across crashes. The zero value is none.
type Stamp entry.Position

// MarshalText implements encoding.TextMarshaler.
func (s Stamp) MarshalText() ([]byte, error) { return entry.Position(s).AppendText(nil), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Stamp) UnmarshalText(text []byte) error {
	p, err := entry.ParsePosition(text)
	*s = Stamp(p)
	return err
}

// Head is the part of a run that changes.
type Head struct {
	ID       string `json:"id"`
	Workflow string `json:"workflow"`
	Version  int32  `json:"version"` // 0 until the first commit
	State    State  `json:"state"`   // empty if there is no such run
	// A child is the one at Index in the call of its parent that is named Call.
	Parent       string `json:"parent,omitempty"`
	Call         string `json:"call,omitempty"`
	Index        int32  `json:"index,omitempty"`
	OpenChildren int32  `json:"open_children,omitempty"`
	// Due is the time of an open run's wake-up, or else the run's expiry. It may be entry.Never.
	Due       UnixMs `json:"due"`
	StartedAt UnixMs `json:"started_at"`
	ChangedAt UnixMs `json:"changed_at"`
	// Birth tells a run from an earlier one with its ID. Turn is in its only valid wake-up, if it has
	// one. Revision changes with each turn and each commit.
	Birth    Stamp `json:"birth"`
	Turn     Stamp `json:"turn"`
	Revision Stamp `json:"revision"`
	// Inputs counts the values that end a suspension: signals, the cancellation, and each result that
	// has left no child open.
	Inputs int64 `json:"inputs"`
	// Count is the number of stored values, and Bytes is their size.
	Count       int32           `json:"count"`
	Bytes       int64           `json:"bytes"`
	IsCancelled bool            `json:"cancelled,omitempty"`
	IsDelayed   bool            `json:"delayed,omitempty"` // Due is the time of the start
	Progress    json.RawMessage `json:"progress,omitempty"`
	Reason      string          `json:"reason,omitempty"` // for a stall, a retry or a failure
	// Round counts the restarts, and dropped the values that they have forgotten.
	Round   int64 `json:"round,omitempty"`
	dropped int64
	shelves shelves
	// isCancellationUntold means that the cancellation has come during the present turn, and that no
	// worker is known to have learned of it. It excludes IsDelayed.
	isCancellationUntold bool
}

// StateAt returns the state that users see.
func (h *Head) StateAt(now UnixMs) State {
	switch {
	case h.State != Open:
		return h.State
	case h.Due <= now:
		return Active
	}
	return Waiting
}

func (h *Head) exists() bool { return h.State != "" }

func (h *Head) isExpired(now UnixMs) bool { return h.State.expires() && h.Due <= now }

func (h *Head) nextSequence() int64 { return int64(h.Count) + h.dropped }

func (h *Head) isOverfull() bool { return h.Count > ValuesMax || h.Bytes > BytesMax }

// Kind says what a value is. The texts are part of the API.
type Kind string

// Workers store only the kinds KindOutcome, KindFailure and KindWaiting.
const (
	KindData         Kind = "data"     // the run's argument
	KindOutcome      Kind = "outcome"  // of a call
	KindFailure      Kind = "failure"  // of the attempt of a step at Index
	KindDeadline     Kind = "deadline" // of a call, or of the backoff after the attempt at Index
	KindChildren     Kind = "children" // the number of children that were started from Index on
	KindChild        Kind = "child"    // the result of the child at Index
	KindSignal       Kind = "signal"
	KindCancellation Kind = "cancellation"
	KindResult       Kind = "result"
	KindWaiting      Kind = "waiting" // a wait without a deadline, or a declared step
)

// belongsToRound reports whether each restart forgets the values of this kind.
func (k Kind) belongsToRound() bool {
	return k != KindSignal && k != KindCancellation && k != KindResult
}

// Call is a kind of call that a workflow makes. The texts are part of the API.
type Call string

// A value that belongs to no call has the empty Call.
const (
	CallStep  Call = "step"
	CallSleep Call = "sleep"
	CallWait  Call = "wait"
	CallMap   Call = "map"
)

// EndName is that of the step as which the libraries store a run's end before its undos.
const EndName = "~end"

// The places in these lists are the codes in facts.
var (
	kinds = []Kind{
		KindData, KindOutcome, KindFailure, KindDeadline, KindChildren, KindChild, KindSignal,
		KindCancellation, KindResult, KindWaiting,
	}
	calls = []Call{"", CallStep, CallSleep, CallWait, CallMap}
)

// Label identifies a value within its run.
type Label struct {
	Kind  Kind   `json:"kind"`
	Call  Call   `json:"call,omitempty"`
	Name  string `json:"name,omitempty"` // of the call or the signal
	Index int32  `json:"index,omitempty"`
	Key   string `json:"key,omitempty"` // tells the signals with one name apart
}

// Value is written once.
type Value struct {
	Label
	Sequence int64           `json:"sequence"` // counts a run's values from 0, across its rounds
	At       UnixMs          `json:"at_ms"`
	State    State           `json:"state,omitempty"` // of a child
	Data     json.RawMessage `json:"data"`
	// round is the one in the value's key.
	round int64
	// isForwarded is set for a forwarded signal that has come after a restart.
	isForwarded bool
}

// Run is a head with some of its values, in the order of their sequence.
type Run struct {
	Head   Head    `json:"head"`
	Values []Value `json:"values"`
	// IsCut means that the run is so far above its limits that some values are left out.
	IsCut bool `json:"cut,omitempty"`
}

// valueOverhead is about the size of a value's other fields in a response.
const valueOverhead = 100

// Size estimates the size of a response that has the run.
func (r *Run) Size() (bytes int64) {
	for i := range r.Values {
		bytes += valueOverhead + r.Values[i].size()
	}
	return bytes + int64(len(r.Head.Progress))
}

// Counts has the number of runs in each of States. It includes expired runs until their sweep.
type Counts [len(States)]int64

// Add adds other to c.
func (c *Counts) Add(other Counts) {
	for i := range c {
		c[i] += other[i]
	}
}

// Of returns the count of one of States.
func (c *Counts) Of(s State) int64 { return c[slices.Index(States[:], s)] }
