package runoracle

import (
	"encoding/json"
	"time"
)

// History is all that has been seen of one queue.
type History struct {
	Requests []Request
	Views    []*View
	Commits  []Commit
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
	Kind  string          `json:"kind"`
	Call  string          `json:"call"`
	Name  string          `json:"name"`
	Index int             `json:"index,omitempty"`
	AtMs  int64           `json:"at_ms,omitempty"`
	State string          `json:"state,omitempty"`
	Data  json.RawMessage `json:"data"`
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

// Request is a start, signal, cancel or retry, including its repetitions. The Op fail is a worker's
// final failure of a job.
type Request struct {
	Op, ID         string
	Data           string // JSON
	Verdict        Verdict
	Sent, Answered time.Time
	DelayMs        int64 // of a start
}

// View is a response to a reader, or a job.
type View struct {
	Run
	Asked, Got time.Time
	IsJob      bool
	Offset     int64 // of a job
	Steps      []Step
}

// Step is an attempt that a worker has begun. The failures and the backoffs have its Index.
type Step struct {
	Name           string
	Index          int
	IsCompensation bool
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
	Job                       *View
	Values                    []Value
	Timers                    []Timer
	Suspends, CancelsChildren bool
	IsAcknowledged            bool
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
		if v.Call == "wait" && string(v.Data) != "null" {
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
