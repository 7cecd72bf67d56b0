package txn

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/batch"
)

// world is a coordinator with one shard, its log, and the partitions.
type world struct {
	coordinatortest.World[*Coordinator]
	log    *coordinatortest.Log
	parts  *cluster
	nextID batch.ProducerID
	o      Options
}

type answer[T any] = coordinatortest.Answer[T]

var wantErr = coordinatortest.WantErr

func newWorld(t *testing.T) *world {
	w := &world{log: &coordinatortest.Log{}, parts: newCluster(t), nextID: 100}
	w.World = coordinatortest.NewWorld(t, func() (*Coordinator, error) { return Open(w.o) })
	w.o = Options{
		Partitions: 1, Clock: w.Clock, Markers: w.parts, Memory: memory.NewAccount(0, nil),
		OpenLog: func(int32) (coordinator.Log, error) { return w.log, nil },
		NewProducerID: func() (batch.ProducerID, error) {
			w.nextID++
			return w.nextID, nil
		},
		GroupPartition: func(string) TopicPartition { return TopicPartition{"offsets", 7} },
	}
	return w
}

// inWorld runs a story in a bubble, so that Settle can wait for every goroutine.
func inWorld(t *testing.T, change func(o *Options), story func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		if change != nil {
			change(&w.o)
		}
		w.Open()
		defer w.Close() // also when the story fails: no goroutine may be left
		story(w)
	})
}

// checkMemory compares the account with a sum over all that the coordinator keeps.
func (w *world) checkMemory() {
	w.T.Helper()
	w.Settle()
	want := int64(0)
	w.C.run.Visit(func(t *transaction) {
		want += memory.TransactionalID + memory.Text(len(t.id)) + t.partitions.bytes() + t.staged.bytes()
		if t.storing {
			want += t.coming
		}
	})
	if got := w.o.Memory.Metrics().Used.Total(); got != want {
		w.T.Fatalf("the account has %d bytes, the transactional ids take %d", got, want)
	}
}

// last is the newest durable state of a transactional id, nil if there is none.
func (w *world) last(id string) *metadata {
	records, durable := w.log.Records()
	for i := durable - 1; i >= 0; i-- {
		if r, err := decodeRecord(records[i].Key, records[i].Value); err == nil && r.id == id {
			return r.metadata
		}
	}
	return nil
}

const timeout = time.Minute

func (w *world) init(id string, expected Producer) *answer[Response] {
	return coordinatortest.Ask(w.T, w.C.Init, InitRequest{TransactionalID: id, Timeout: timeout, Expected: expected})
}

func (w *world) mustInit(id string) Producer {
	w.T.Helper()
	r := w.init(id, NoProducer).Get()
	wantErr(w.T, r.Err, nil)
	return r.Producer
}

func (w *world) add(id string, p Producer, all ...TopicPartition) *answer[error] {
	r := PartitionsRequest{TransactionalID: id, Producer: p, Partitions: all}
	return coordinatortest.Ask(w.T, w.C.AddPartitions, r)
}

func (w *world) end(id string, p Producer, commit, bump bool) *answer[Response] {
	r := EndRequest{TransactionalID: id, Producer: p, Commit: commit, BumpEpoch: bump}
	return coordinatortest.Ask(w.T, w.C.End, r)
}

func (w *world) wantState(id string, want State) {
	w.T.Helper()
	w.Settle()
	d, err := w.C.Describe(id)
	wantErr(w.T, err, nil)
	if d.State != want {
		w.T.Fatalf("%q is %v, want %v", id, d.State, want)
	}
}

func tp(partition int32) TopicPartition { return TopicPartition{"orders", partition} }
