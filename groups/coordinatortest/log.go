package coordinatortest

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// Log is an in-memory partition of an internal topic. By default every write is durable
// immediately.
type Log struct {
	mu struct {
		sync.Mutex
		epoch   int32
		records []Stored
		durable int // length of the durable prefix of records
		waiting []*Write
		hold    bool
		reject  error
		lose    error
		create  func() error // not nil while there is no topic
	}
}

// Stored is a record in a Log.
type Stored struct {
	coordinator.Record
	// Tag is extra data from the writer, such as the record's transaction.
	Tag any
}

// Write is a coordinator.Pending that finishes when Complete is called.
type Write struct {
	done chan struct{}
	end  int // log length after this write
	err  error
}

// NewWrite returns an in-flight write whose success makes the log durable up to end.
func NewWrite(end int) *Write { return &Write{done: make(chan struct{}), end: end} }

// Done implements coordinator.Pending.
func (w *Write) Done() <-chan struct{} { return w.done }

// Err implements coordinator.Pending.
func (w *Write) Err() error { return w.err }

// Complete finishes the write with err. It takes the log's durable length and returns the new one.
func (w *Write) Complete(err error, durable int) int {
	w.err = err
	if err == nil {
		durable = max(durable, w.end)
	}
	close(w.done)
	return durable
}

// Append implements coordinator.Log.
func (l *Log) Append(records []coordinator.Record) (coordinator.Pending, error) {
	return l.AppendTagged(records, nil)
}

// AppendTagged is like Append, and stores a tag with each record.
func (l *Log) AppendTagged(records []coordinator.Record, tag any) (coordinator.Pending, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.create != nil {
		return nil, errors.New("there is no topic")
	}
	if l.mu.reject != nil {
		return nil, l.mu.reject
	}
	if len(records) == 0 {
		return nil, errors.New("empty append")
	}
	for _, r := range records {
		l.mu.records = append(l.mu.records, Stored{r, tag})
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
		l.mu.durable = w.Complete(l.mu.lose, l.mu.durable)
	}
	l.mu.waiting = nil
}

// Missing makes the topic nonexistent until Create, which calls create, succeeds.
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

// Hold keeps writes in flight until Heal or Lose is called.
func (l *Log) Hold() {
	l.mu.Lock()
	l.mu.hold = true
	l.mu.Unlock()
}

// Reject makes Append fail with err. In-flight writes are not affected.
func (l *Log) Reject(err error) {
	l.mu.Lock()
	l.mu.reject = err
	l.mu.Unlock()
}

// Lose makes accepted writes complete with err, including those already in flight.
func (l *Log) Lose(err error) { l.release(err) }

// Heal clears the injected write faults and makes the in-flight writes durable.
func (l *Log) Heal() { l.release(nil) }

func (l *Log) release(lose error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.hold, l.mu.reject, l.mu.lose = false, nil, lose
	l.releaseLocked()
}

// Epoch implements coordinator.Log: it counts crashes.
func (l *Log) Epoch() int32 { return l.mu.epoch }

// Replay implements coordinator.Log.
func (l *Log) Replay(fn func(key, value []byte) error) error {
	return l.ReplayTagged(func(r Stored) error { return fn(r.Key, r.Value) })
}

// ReplayTagged is like Replay, and includes the tags.
func (l *Log) ReplayTagged(fn func(r Stored) error) error {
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

// Fill replaces the log's contents with the given durable records.
func (l *Log) Fill(records ...coordinator.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.records = nil
	for _, r := range records {
		l.mu.records = append(l.mu.records, Stored{Record: r})
	}
	l.mu.durable = len(records)
}

// Crash keeps the durable records and a random prefix of the others. The coordinator must be
// closed.
func (l *Log) Crash(rng *rand.Rand) {
	l.crash(func() int { return l.mu.durable + rng.IntN(len(l.mu.records)-l.mu.durable+1) })
}

// CrashBetweenAppends is like Crash, but keeps appends atomic, as a real log does.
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
	l.Heal()
}
