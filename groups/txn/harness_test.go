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

// harness is a coordinator with one shard, its log and the data partitions.
type harness struct {
	coordinatortest.Harness[*Coordinator]
	log    *coordinatortest.Log
	parts  *cluster
	nextID batch.ProducerID
	o      Options
}

type response[T any] = coordinatortest.Response[T]

var wantErr = coordinatortest.WantErr

func newHarness(t *testing.T) *harness {
	w := &harness{log: &coordinatortest.Log{}, parts: newCluster(t), nextID: 100}
	w.Harness = coordinatortest.NewHarness(t, func() (*Coordinator, error) { return Open(w.o) })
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

// withHarness runs a test in a synctest bubble, so that WaitIdle can wait for every goroutine.
func withHarness(t *testing.T, change func(o *Options), scenario func(w *harness)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newHarness(t)
		if change != nil {
			change(&w.o)
		}
		w.Open()
		defer w.Close() // no goroutine may outlive a failed test
		scenario(w)
	})
}

// checkMemory compares the memory account with a recount of all transactional IDs.
func (w *harness) checkMemory() {
	w.T.Helper()
	w.WaitIdle()
	want := int64(0)
	w.C.run.Visit(func(t *transaction) {
		want += memory.TransactionalID + memory.Text(len(t.id)) + t.partitions.bytes() + t.staged.bytes()
		if t.storing {
			want += t.inFlightBytes
		}
	})
	if got := w.o.Memory.Metrics().Used.Total(); got != want {
		w.T.Fatalf("the account has %d bytes, the transactional ids take %d", got, want)
	}
}

// last returns the newest durable state of a transactional ID, or nil.
func (w *harness) last(id string) *metadata {
	records, durable := w.log.Records()
	for i := durable - 1; i >= 0; i-- {
		if r, err := decodeRecord(records[i].Key, records[i].Value); err == nil && r.id == id {
			return r.metadata
		}
	}
	return nil
}

const timeout = time.Minute

func (w *harness) init(id string, expected Producer) *response[Response] {
	return coordinatortest.Send(w.T, w.C.Init, InitRequest{TransactionalID: id, Timeout: timeout, Expected: expected})
}

func (w *harness) mustInit(id string) Producer {
	w.T.Helper()
	r := w.init(id, NoProducer).Get()
	wantErr(w.T, r.Err, nil)
	return r.Producer
}

func (w *harness) add(id string, p Producer, all ...TopicPartition) *response[error] {
	r := PartitionsRequest{TransactionalID: id, Producer: p, Partitions: all}
	return coordinatortest.Send(w.T, w.C.AddPartitions, r)
}

func (w *harness) end(id string, p Producer, commit, bump bool) *response[Response] {
	r := EndRequest{TransactionalID: id, Producer: p, Commit: commit, BumpEpoch: bump}
	return coordinatortest.Send(w.T, w.C.End, r)
}

func (w *harness) wantState(id string, want State) {
	w.T.Helper()
	w.WaitIdle()
	d, err := w.C.Describe(id)
	wantErr(w.T, err, nil)
	if d.State != want {
		w.T.Fatalf("%q is %v, want %v", id, d.State, want)
	}
}

func tp(partition int32) TopicPartition { return TopicPartition{"orders", partition} }
