package runoracle

import (
	"bytes"
	"encoding/json"
	"reflect"
	"time"
)

// History is all that has been seen of one queue.
type History struct {
	Workflows map[string]Workflow
	Requests  []Request
	Views     []*View
	Commits   []Commit
	// Final has each run that was named in a request or a view, as it was after the faults.
	Final     map[string]*Run
	Restores  []Restore // in their order
	HasFaults bool
}

// Restore is a return to a backup. No client or worker may be active At its time.
type Restore struct {
	BackupBegan, BackupEnded, At time.Time
}

// Run is a run as the HTTP API shows it. Its state is empty if it does not exist.
type Run struct {
	ID           string          `json:"id"`
	Workflow     string          `json:"workflow"`
	Version      int             `json:"version"`
	Round        int             `json:"round"`
	StartedMs    int64           `json:"started_ms"`
	State        string          `json:"state"`
	Parent       string          `json:"parent"`
	OpenChildren int             `json:"open_children"`
	DueMs        int64           `json:"due_ms"`
	IsCancelled  bool            `json:"cancelled"`
	Reason       string          `json:"reason"`
	Result       json.RawMessage `json:"result"`
	Revision     string          `json:"revision"`
	Inputs       int             `json:"inputs"`
	Values       []Value         `json:"values"`
}

// Value is a stored value, or one in a commit.
type Value struct {
	Kind     string          `json:"kind"`
	Call     string          `json:"call"`
	Name     string          `json:"name"`
	Index    int             `json:"index,omitempty"`
	Key      string          `json:"key,omitempty"`
	Sequence int             `json:"sequence,omitempty"`
	AtMs     int64           `json:"at_ms,omitempty"`
	State    string          `json:"state,omitempty"`
	Data     json.RawMessage `json:"data"`
}

// Verdict is what a client knows about its request.
type Verdict int

// A transaction is Committed, and takes effect a little later. Void requests must have no effect.
const (
	Unknown Verdict = iota
	Acknowledged
	Committed
	Void
)

// Request is a start, signal, cancel, retry or terminate, including its retries. The Op fail is a
// worker's final failure of a job.
type Request struct {
	Op, ID         string
	Data           string // JSON
	Verdict        Verdict
	Sent, Answered time.Time
	DelayMs        int64  // of a start
	Result         string // Only HTTP has one.
}

// View is a response to a reader, or a job.
type View struct {
	Run
	Asked, Got time.Time
	IsJob      bool
	// Only a job has the other fields.
	Offset int64
	Worker int // the version of its worker's code
	Steps  []Step
	// IsFailed means that the worker has failed the job, although the workflow's code has no bug.
	IsFailed, IsFinal bool
	Failure           string // the reason for that
}

// Fate is what the function of a step has done.
type Fate string

// A step has no fate if its worker has ended first.
const (
	Succeeds Fate = "succeeds"
	Fails    Fate = "fails"
	Exhausts Fate = "fails its last attempt"
	Refuses  Fate = "raises FinalError"
)

// Step is an attempt that a worker has begun. The failures and the backoffs have its Index.
type Step struct {
	Name         string
	Round, Index int
	At           time.Time       // not before its beginning, and before its end
	Argument     json.RawMessage // of an undo
	Fate         Fate
}

// Timer is a deadline that a worker has asked for.
type Timer struct {
	Call    string `json:"call"`
	Name    string `json:"name"`
	Index   int    `json:"index,omitempty"`
	AfterMs int64  `json:"after_ms"`
}

// Commit is one attempt to commit. It may have been stored without an acknowledgement.
type Commit struct {
	Job                                 *View
	Round                               int             // in which it was sent
	End                                 string          // a state
	Restart                             json.RawMessage // the data
	Values                              []Value
	Timers                              []Timer
	Suspends, CancelsChildren           bool
	IsAcknowledged, ReportsCancellation bool
	// Revision is the one that was sent, and NewRevision is that of the acknowledgement.
	Revision, NewRevision string
	Sent, Answered        time.Time
}

// All returns the values of one kind, in their order.
func (r *Run) All(kind string) (all []Value) {
	for _, v := range r.Values {
		if v.Kind == kind {
			all = append(all, v)
		}
	}
	return all
}

// Find is FindAt with the index 0.
func (r *Run) Find(kind, name string) *Value { return r.FindAt(kind, name, 0) }

// FindAt returns the first value with a kind, a name and an index, or nil.
func (r *Run) FindAt(kind, name string, index int) *Value {
	for i, v := range r.Values {
		if v.Kind == kind && v.Name == name && v.Index == index {
			return &r.Values[i]
		}
	}
	return nil
}

// Consumed returns the number of signals that waits have returned.
func (r *Run) Consumed() (n int) {
	for _, v := range r.All("outcome") {
		if v.Call == "wait" && v.Field("signal") != nil {
			n++
		}
	}
	return n
}

// Int returns the data of a deadline, or of a group of children.
func (v *Value) Int() (n int64) {
	_ = json.Unmarshal(v.Data, &n) // Other data gives 0, which the rules reject.
	return n
}

// Field returns a field of the value's data, or nil. The value may be nil too.
func (v *Value) Field(name string) json.RawMessage {
	var fields map[string]json.RawMessage
	if v != nil {
		_ = json.Unmarshal(v.Data, &fields) // Other data has no fields.
	}
	return fields[name]
}

// Past returns the data of the run's start, and of the signals that its earlier rounds have
// consumed. It is empty if the run has not started.
func (r *Run) Past() (all []json.RawMessage) {
	data := r.Find("data", "")
	switch {
	case data == nil:
		return nil
	case r.Round == 0:
		return []json.RawMessage{data.Data}
	}
	_ = json.Unmarshal(data.Data, &all) // The rules reject a run without the data of its start.
	return all
}

// signals returns the data of the signals of all rounds.
func (r *Run) signals() (all []string) {
	for i, data := range r.Past() {
		if i > 0 {
			all = append(all, string(data))
		}
	}
	for _, v := range r.All("signal") {
		all = append(all, string(v.Data))
	}
	return all
}

// hasSucceeded reports whether a call has an outcome with which the function goes on.
func (r *Run) hasSucceeded(name string) bool {
	v := r.Find("outcome", name)
	return v != nil && v.Field("error") == nil && v.Field("cancelled") == nil
}

// isSame ignores how JSON is escaped, and takes absent data for null.
func isSame(a, b json.RawMessage) bool {
	if bytes.Equal(a, b) {
		return true
	}
	var x, y any
	_, _ = json.Unmarshal(a, &x), json.Unmarshal(b, &y) // Only absent data is invalid.
	return reflect.DeepEqual(x, y)
}
