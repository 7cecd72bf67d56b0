package coordinatortest

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// Log is a partition of an internal topic in memory. Normally a write is durable at once.
type Log struct {
	mu struct {
		sync.Mutex
		epoch   int32
		records []Stored
		durable int // how many of records
		waiting []*Write
		hold    bool
		refuse  error
		lose    error
		create  func() error // not nil while there is no topic
	}
}

// Stored is a record in a Log.
type Stored struct {
	coordinator.Record
	// Mark is what the writer said of it, for logs that keep more than records.
	Mark any
}

// Write is a write whose outcome is known once somebody decides it. It is a coordinator.Pending.
type Write struct {
	done chan struct{}
	end  int // what is durable with it
	err  error
}

// NewWrite returns a write that is not decided; with it all is durable up to end.
func NewWrite(end int) *Write { return &Write{done: make(chan struct{}), end: end} }

// Done implements coordinator.Pending.
func (w *Write) Done() <-chan struct{} { return w.done }

// Err implements coordinator.Pending.
func (w *Write) Err() error { return w.err }

// Decide ends the write, and returns how much is durable: no less than before.
func (w *Write) Decide(err error, durable int) int {
	if w.err = err; err == nil {
		durable = max(durable, w.end)
	}
	close(w.done)
	return durable
}

// Append implements coordinator.Log.
func (l *Log) Append(records []coordinator.Record) (coordinator.Pending, error) {
	return l.AppendMarked(records, nil)
}

// AppendMarked is Append for records that have a mark.
func (l *Log) AppendMarked(records []coordinator.Record, mark any) (coordinator.Pending, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.create != nil {
		return nil, errors.New("there is no topic")
	}
	if l.mu.refuse != nil {
		return nil, l.mu.refuse
	}
	if len(records) == 0 {
		return nil, errors.New("append of nothing")
	}
	for _, r := range records {
		l.mu.records = append(l.mu.records, Stored{r, mark})
	}
	w := NewWrite(len(l.mu.records))
	l.mu.waiting = append(l.mu.waiting, w)
	if !l.mu.hold {
		l.releaseLocked()
	}
	return w, nil
}

func (l *Log) releaseLocked() {
	for _, w := range l.mu.waiting {
		l.mu.durable = w.Decide(l.mu.lose, l.mu.durable)
	}
	l.mu.waiting = nil
}

// Missing takes the topic away. Create calls create to make it again.
func (l *Log) Missing(create func() error) {
	l.mu.Lock()
	l.mu.create = create
	l.mu.Unlock()
}

// Exists implements coordinator.Log.
func (l *Log) Exists() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.create == nil
}

// Create implements coordinator.Log.
func (l *Log) Create() error {
	l.mu.Lock()
	create := l.mu.create
	l.mu.Unlock()
	if create == nil {
		return nil
	}
	if err := create(); err != nil {
		return err
	}
	l.Missing(nil)
	return nil
}

// Hold makes writes wait for the disk.
func (l *Log) Hold() {
	l.mu.Lock()
	l.mu.hold = true
	l.mu.Unlock()
}

// Refuse makes Append fail. What waits for the disk, waits on.
func (l *Log) Refuse(err error) {
	l.mu.Lock()
	l.mu.refuse = err
	l.mu.Unlock()
}

// Lose makes writes fail after they were accepted, also those that wait.
func (l *Log) Lose(err error) { l.release(err) }

// Free ends whatever was wrong. What waits is durable.
func (l *Log) Free() { l.release(nil) }

func (l *Log) release(lose error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.hold, l.mu.refuse, l.mu.lose = false, nil, lose
	l.releaseLocked()
}

// Epoch implements coordinator.Log: it counts crashes.
func (l *Log) Epoch() int32 { return l.mu.epoch }

// Replay implements coordinator.Log.
func (l *Log) Replay(fn func(key, value []byte) error) error {
	return l.ReplayMarked(func(r Stored) error { return fn(r.Key, r.Value) })
}

// ReplayMarked is Replay with marks.
func (l *Log) ReplayMarked(fn func(r Stored) error) error {
	l.mu.Lock()
	records := slices.Clone(l.mu.records)
	l.mu.Unlock()
	for _, r := range records {
		r.Key, r.Value = slices.Clone(r.Key), slices.Clone(r.Value)
		if err := fn(r); err != nil {
			return err
		}
		clear(r.Key) // only valid during the call
		clear(r.Value)
	}
	return nil
}

// Records returns all records, and how many of them are durable.
func (l *Log) Records() (records []Stored, durable int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.mu.records), l.mu.durable
}

// Fill makes the log have these records, all durable, in place of its own.
func (l *Log) Fill(records ...coordinator.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.records = nil
	for _, r := range records {
		l.mu.records = append(l.mu.records, Stored{Record: r})
	}
	l.mu.durable = len(records)
}

// Crash leaves what a restart finds: everything durable, and some of what was not. The coordinator
// has to be closed.
func (l *Log) Crash(rng *rand.Rand) {
	l.crash(func() int { return l.mu.durable + rng.IntN(len(l.mu.records)-l.mu.durable+1) })
}

// CrashBetweenAppends is Crash in a log that keeps each append whole or not at all, as a real one
// does.
func (l *Log) CrashBetweenAppends(rng *rand.Rand) {
	l.crash(func() int {
		if i := rng.IntN(len(l.mu.waiting) + 1); i > 0 {
			return l.mu.waiting[i-1].end
		}
		return l.mu.durable
	})
}

func (l *Log) crash(kept func() int) {
	l.mu.Lock()
	keep := kept()
	l.mu.records, l.mu.durable, l.mu.waiting = l.mu.records[:keep:keep], keep, nil
	l.mu.epoch++
	l.mu.Unlock()
	l.Free()
}
