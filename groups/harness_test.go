package groups

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/batch"
)

// memLog is an offsets partition in memory.
type memLog struct{ coordinatortest.Log }

func (l *memLog) AppendInTransaction(
	r *TxnCommitRequest, records []coordinator.Record,
) (coordinator.Pending, error) {
	return l.AppendTagged(records, Entry{ProducerID: r.ProducerID})
}

func (l *memLog) EndTransaction(m Marker) (coordinator.Pending, error) {
	return l.AppendTagged(make([]coordinator.Record, 1), Entry{ProducerID: m.ProducerID, Marker: &m})
}

func (l *memLog) ReplayEntries(fn func(e *Entry) error) error {
	return l.ReplayTagged(func(r coordinatortest.Stored) error {
		e, ok := r.Tag.(Entry)
		if !ok {
			e.ProducerID = batch.NoProducerID
		}
		e.Key, e.Value = r.Key, r.Value
		return fn(&e)
	})
}

// size returns the number of records, durable or not.
func (l *memLog) size() int {
	records, _ := l.Records()
	return len(records)
}

// harness is a coordinator with one shard and its log.
type harness struct {
	coordinatortest.Harness[*Coordinator]
	log *memLog
	o   Options
}

type response[T any] = coordinatortest.Response[T]

var wantErr = coordinatortest.WantErr

func newHarness(t *testing.T) *harness {
	w := &harness{log: &memLog{}}
	w.Harness = coordinatortest.NewHarness(t, func() (*Coordinator, error) { return Open(w.o) })
	w.o = Options{
		Partitions: 1, Clock: w.Clock, Memory: memory.NewAccount(0, nil),
		OpenLog: func(int32) (coordinator.Log, error) { return w.log, nil },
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
		defer w.closeEmpty() // no goroutine may outlive a failed test
		scenario(w)
		if w.o.Memory.Metrics().Used.Total() > 0 { // 0 if the test has closed the coordinator
			w.checkMemory()
		}
	})
}

// closeEmpty closes the coordinator and checks that it has released all its memory.
func (w *harness) closeEmpty() {
	w.Close()
	if used := w.o.Memory.Metrics().Used.Total(); used != 0 {
		w.T.Errorf("a closed coordinator has %d bytes in the account", used)
	}
}

// group returns the live group, or fails.
func (w *harness) group(id string) *group {
	w.T.Helper()
	g := w.groups()[id]
	if g == nil {
		w.T.Fatalf("no group %q", id)
	}
	return g
}

// groups returns the loaded groups by ID.
func (w *harness) groups() map[string]*group {
	all := make(map[string]*group)
	w.C.run.Visit(func(g *group) { all[g.id] = g })
	return all
}

func (w *harness) wantState(id string, want State) {
	w.T.Helper()
	if g := w.group(id); g.state != want {
		w.T.Fatalf("group %q is %v, want %v", id, g.state, want)
	}
}

const (
	session   = 10 * time.Second
	rebalance = 20 * time.Second
)

// subscription is a version 0 consumer subscription.
func subscription(topics ...string) []byte {
	b := []byte{0, 0, 0, 0, 0, byte(len(topics))}
	for _, t := range topics {
		b = append(b, 0, byte(len(t)))
		b = append(b, t...)
	}
	return append(b, 0xff, 0xff, 0xff, 0xff)
}

func joinRequest(group, id string) JoinRequest {
	return JoinRequest{
		GroupID: group, MemberID: id, ClientID: "client", ClientHost: "/127.0.0.1",
		ProtocolType:   "consumer",
		Protocols:      []Protocol{{"range", subscription("orders")}},
		SessionTimeout: session, RebalanceTimeout: rebalance,
	}
}

func (w *harness) join(r JoinRequest) *response[JoinResponse] {
	return coordinatortest.Send(w.T, w.C.Join, r)
}

func (w *harness) sync(r SyncRequest) *response[SyncResponse] {
	return coordinatortest.Send(w.T, w.C.Sync, r)
}

func (w *harness) leave(r LeaveRequest) *response[LeaveResponse] {
	return coordinatortest.Send(w.T, w.C.Leave, r)
}

func (w *harness) commit(r CommitRequest) *response[CommitResponse] {
	return coordinatortest.Send(w.T, w.C.Commit, r)
}

// stable builds a group of n members and brings it to Stable; the first one leads.
func (w *harness) stable(group string, n int) []JoinResponse {
	w.T.Helper()
	calls := make([]*response[JoinResponse], n)
	for i := range calls {
		calls[i] = w.join(joinRequest(group, ""))
	}
	for range 8 {
		if calls[0].HasArrived() {
			break
		}
		w.Advance(3 * time.Second)
	}
	members := make([]JoinResponse, n)
	for i, c := range calls {
		members[i] = c.Get()
		if members[i].Err != nil {
			w.T.Fatalf("member %d: %v", i, members[i].Err)
		}
	}
	w.syncAll(group, members)
	w.wantState(group, Stable)
	return members
}

// syncAll sends SyncGroup for all members. Each member's assignment is its own ID.
func (w *harness) syncAll(group string, members []JoinResponse) {
	w.T.Helper()
	syncs := make([]*response[SyncResponse], len(members))
	for i, m := range members {
		r := SyncRequest{GroupID: group, MemberID: m.MemberID, Generation: m.Generation}
		if m.MemberID == m.Leader {
			for _, o := range members {
				r.Assignments = append(r.Assignments, Assignment{o.MemberID, []byte(o.MemberID)})
			}
		}
		syncs[i] = w.sync(r)
	}
	for i, c := range syncs {
		r := c.Get()
		if r.Err != nil || string(r.Assignment) != members[i].MemberID {
			w.T.Fatalf("member %d got %q, %v", i, r.Assignment, r.Err)
		}
	}
}

func (w *harness) heartbeat(group string, m JoinResponse) error {
	return w.C.Heartbeat(HeartbeatRequest{
		GroupID: group, MemberID: m.MemberID, Generation: m.Generation,
	})
}
