package groups

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinatortest"
)

// In this model test, a few clients send requests in random order. The disk may be slow, and the
// coordinator restarts or loses power. An oracle that sees only requests and responses checks these
// properties:
//
//   - Every request gets exactly one response.
//   - An acknowledged offset is never rolled back or lost, unless the group is deleted.
//   - A partition has one owner per generation, even across crashes.
//   - Generations only increase, and commits are accepted only in the newest generation.
//   - A replay rebuilds the coordinator's state.

const (
	modelSteps      = 1500
	modelSeeds      = 24
	modelPartitions = 4
)

func TestModel(t *testing.T) {
	coordinatortest.Histories(t, modelSeeds, func(t *testing.T, seed uint64) {
		withHarness(t, func(o *Options) {
			o.GroupMaxSize = 6
			o.OffsetRetentionCheck = 1000 * time.Hour // expiry has its own tests
		}, func(w *harness) {
			m := newModel(w, seed)
			for m.step = range modelSteps {
				m.act()
				m.collectResponses()
				m.w.checkMemory()
			}
			m.finish()
			if m.synced == 0 || m.acked == 0 || m.crashes == 0 {
				t.Errorf("nothing happened: %d syncs, %d commits, %d crashes",
					m.synced, m.acked, m.crashes)
			}
		})
	})
}

// actor is one client. It is a static member if instance is set.
type actor struct {
	group    string
	instance *string
	id       string
	gen      int32
	lead     []JoinMember // the group's members, if this client is the leader
	join     *response[JoinResponse]
	sync     *response[SyncResponse]
	syncGen  int32 // the generation the sync was sent for
}

// owner identifies the client to the oracle. A static member uses its instance ID, because it keeps
// its partitions under a new member ID.
func (a *actor) owner() string {
	if a.instance != nil {
		return "instance " + *a.instance
	}
	return a.id
}

type sentCommit struct {
	group       string
	partition   int32
	offset      int64
	gen         int32 // -1 for a commit without membership
	newest      int32 // newest generation known to any client when the commit was sent
	incarnation int
	call        *response[CommitResponse]
}

type sentDelete struct {
	group       string
	incarnation int
	call        *response[error]
}

// oracle is the expected state of one group.
type oracle struct {
	incarnation int             // counts deletes that may have happened
	floor       map[int32]int64 // acknowledged offset by partition; absent after a delete
	sent        map[int32]map[int64]bool
	newest      int32               // newest generation in a response since the last restart
	durable     int32               // newest generation whose assignment a client has received
	owners      map[[2]int32]string // by generation and partition
}

type model struct {
	w       *harness
	rng     *rand.Rand
	step    int
	actors  []*actor
	commits []sentCommit
	deletes []sentDelete
	oracles map[string]*oracle
	offset  int64 // the next offset to commit: it only grows

	synced, acked, crashes int
}

func newModel(w *harness, seed uint64) *model {
	m := &model{w: w, rng: rand.New(rand.NewPCG(seed, 1)), oracles: make(map[string]*oracle)}
	for i := range 8 {
		a := &actor{group: fmt.Sprint("g", i%2), gen: -1}
		if i%4 == 3 {
			a.instance = new(fmt.Sprint("i", i))
		}
		m.actors = append(m.actors, a)
	}
	for _, g := range []string{"g0", "g1"} {
		m.oracles[g] = &oracle{}
		m.oracles[g].reset()
		m.oracles[g].sent = make(map[int32]map[int64]bool)
	}
	return m
}

// reset discards the expectations that a deletion may have invalidated.
func (tr *oracle) reset() {
	tr.floor = make(map[int32]int64)
	tr.owners = make(map[[2]int32]string)
	tr.newest, tr.durable = 0, 0
	tr.incarnation++
}

// act performs one random operation.
func (m *model) act() {
	a := m.actors[m.rng.IntN(len(m.actors))]
	switch n := m.rng.IntN(100); {
	case n < 30:
		m.joinOrSync(a)
	case n < 45:
		m.commit(a)
	case n < 60:
		m.beat(a)
	case n < 75:
		m.w.Clock.Advance(time.Duration(m.rng.IntN(4000)) * time.Millisecond)
	case n < 78:
		m.leave(a)
	case n < 81:
		*a = actor{group: a.group, instance: a.instance, gen: -1} // the process restarts
	case n < 84:
		m.w.log.Hold()
	case n < 94:
		m.w.log.Heal()
	case n < 95:
		m.w.log.Reject(errors.New("no space"))
	case n < 96:
		m.delete(a.group)
	case n < 98:
		m.fetch(a.group)
	default:
		m.restart()
	}
	m.w.WaitIdle()
}

// joinOrSync sends the client's next request of the rebalance protocol.
func (m *model) joinOrSync(a *actor) {
	switch {
	case a.join != nil || a.sync != nil:
	case a.gen >= 0 && m.rng.IntN(10) > 0:
		r := SyncRequest{
			GroupID: a.group, MemberID: a.id, Generation: a.gen, InstanceID: a.instance,
		}
		for i, p := range m.rng.Perm(modelPartitions) {
			if len(a.lead) == 0 {
				break
			}
			r.Assignments = append(r.Assignments, Assignment{
				MemberID: a.lead[i%len(a.lead)].MemberID, Assignment: []byte{byte(p)},
			})
		}
		r.Assignments = mergeAssignments(r.Assignments)
		a.sync, a.syncGen = coordinatortest.NewResponse[SyncResponse](m.w.T), a.gen
		m.w.C.Sync(r, a.sync.Reply)
	default:
		r := joinRequest(a.group, a.id)
		r.InstanceID = a.instance
		r.RequireKnownMember = m.rng.IntN(4) > 0
		r.CanSkipAssignment = m.rng.IntN(2) == 0
		if m.rng.IntN(5) == 0 {
			r.Protocols[0].Metadata = subscription("orders", "payments")
		}
		a.join = coordinatortest.NewResponse[JoinResponse](m.w.T)
		m.w.C.Join(r, a.join.Reply)
	}
}

// mergeAssignments gives each member one entry with all its partitions.
func mergeAssignments(all []Assignment) []Assignment {
	var merged []Assignment
	at := make(map[string]int)
	for _, a := range all {
		i, ok := at[a.MemberID]
		if !ok {
			i = len(merged)
			at[a.MemberID] = i
			merged = append(merged, Assignment{MemberID: a.MemberID})
		}
		merged[i].Assignment = append(merged[i].Assignment, a.Assignment...)
	}
	return merged
}

func (m *model) commit(a *actor) {
	tr := m.oracles[a.group]
	m.offset++
	p := int32(m.rng.IntN(modelPartitions))
	r := CommitRequest{
		GroupID: a.group, MemberID: a.id, Generation: a.gen, InstanceID: a.instance,
		RetentionMs: -1,
		Topics: []CommitTopic{{
			Topic: "orders", Partitions: []CommitPartition{{Partition: p, Offset: m.offset}},
		}},
	}
	if a.gen < 0 {
		r.MemberID, r.InstanceID = "", nil
	}
	if tr.sent[p] == nil {
		tr.sent[p] = make(map[int64]bool)
	}
	tr.sent[p][m.offset] = true
	c := sentCommit{
		group: a.group, partition: p, offset: m.offset, gen: a.gen, newest: tr.newest,
		incarnation: tr.incarnation, call: coordinatortest.NewResponse[CommitResponse](m.w.T),
	}
	m.commits = append(m.commits, c)
	m.w.C.Commit(r, c.call.Reply)
}

func (m *model) beat(a *actor) {
	if a.gen < 0 {
		return
	}
	err := m.w.C.Heartbeat(HeartbeatRequest{
		GroupID: a.group, MemberID: a.id, Generation: a.gen, InstanceID: a.instance,
	})
	m.handleError(a, err)
}

// handleError reacts to an error as a real client would.
func (m *model) handleError(a *actor, err error) {
	switch {
	case errors.Is(err, ErrUnknownMember), errors.Is(err, ErrFencedInstanceID):
		a.id, a.gen, a.lead = "", -1, nil
	case errors.Is(err, ErrIllegalGeneration), errors.Is(err, ErrRebalanceInProgress):
		a.gen, a.lead = -1, nil
	}
}

func (m *model) leave(a *actor) {
	if a.id == "" || a.join != nil || a.sync != nil {
		return
	}
	m.w.C.Leave(LeaveRequest{GroupID: a.group, Members: []LeaveMember{{MemberID: a.id}}}, func(LeaveResponse) {})
	a.id, a.gen, a.lead = "", -1, nil
}

func (m *model) delete(group string) {
	tr := m.oracles[group]
	c := coordinatortest.NewResponse[error](m.w.T)
	m.w.C.DeleteGroup(group, c.Reply)
	m.w.WaitIdle()
	if c.HasArrived() && c.Get() != nil && !errors.Is(c.Get(), ErrCoordinatorNotAvailable) {
		return // the deletion was rejected, so nothing has changed
	}
	tr.reset()
	m.deletes = append(m.deletes, sentDelete{group: group, incarnation: tr.incarnation, call: c})
}

// restart is a clean stop or a power cut.
func (m *model) restart() {
	crashed := m.rng.IntN(2) == 0
	m.w.WaitIdle()
	if crashed {
		m.crashes++
		m.w.Close()
		m.w.log.Crash(m.rng)
	} else {
		m.w.log.Heal()
		m.w.WaitIdle()
		m.compareReplay()
		m.w.Close()
	}
	m.collectResponses()
	m.w.Open()
	for _, tr := range m.oracles {
		tr.newest = tr.durable // a generation without assignments is not stored
	}
}

// collectResponses handles the responses that have arrived.
func (m *model) collectResponses() {
	for _, a := range m.actors {
		if a.join != nil && a.join.HasArrived() {
			m.joined(a, a.join.Get())
			a.join = nil
		}
		if a.sync != nil && a.sync.HasArrived() {
			m.assigned(a, a.sync.Get())
			a.sync = nil
		}
	}
	open := m.commits[:0]
	for _, c := range m.commits {
		if !c.call.HasArrived() {
			open = append(open, c)
			continue
		}
		m.committed(c)
	}
	m.commits = open
}

func (m *model) joined(a *actor, r JoinResponse) {
	tr := m.oracles[a.group]
	if errors.Is(r.Err, ErrMemberIDRequired) {
		a.id = r.MemberID
		return
	}
	if r.Err != nil {
		m.handleError(a, r.Err)
		return
	}
	if r.Generation < tr.durable {
		m.fail("joined generation %d after generation %d was assigned", r.Generation, tr.durable)
	}
	tr.newest = max(tr.newest, r.Generation)
	a.id, a.gen, a.lead = r.MemberID, r.Generation, nil
	if !r.SkipAssignment {
		a.lead = r.Members
	}
	seen := make(map[string]bool)
	for _, o := range r.Members {
		if seen[o.MemberID] {
			m.fail("the leader sees %s twice", o.MemberID)
		}
		seen[o.MemberID] = true
	}
	if r.Members != nil && !seen[r.MemberID] {
		m.fail("the leader does not see itself")
	}
}

func (m *model) assigned(a *actor, r SyncResponse) {
	if r.Err != nil {
		m.handleError(a, r.Err)
		return
	}
	m.synced++
	tr := m.oracles[a.group]
	tr.durable = max(tr.durable, a.syncGen)
	for _, p := range r.Assignment {
		k := [2]int32{a.syncGen, int32(p)}
		if was, ok := tr.owners[k]; ok && was != a.owner() {
			m.fail("partition %d of generation %d went to %s and to %s",
				p, a.syncGen, was, a.owner())
		}
		tr.owners[k] = a.owner()
	}
}

func (m *model) committed(c sentCommit) {
	r := c.call.Get()
	if r.Err != nil || r.Topics[0].Partitions[0].Err != nil {
		return
	}
	m.acked++
	tr := m.oracles[c.group]
	if c.incarnation != tr.incarnation {
		return
	}
	if c.gen >= 0 && c.gen < c.newest {
		m.fail("commit of generation %d was accepted in generation %d", c.gen, c.newest)
	}
	tr.floor[c.partition] = max(tr.floor[c.partition], c.offset)
}

func (m *model) fetch(group string) {
	tr := m.oracles[group]
	r := m.w.C.Fetch(FetchRequest{GroupID: group})
	if r.Err != nil {
		m.fail("fetch: %v", r.Err)
	}
	got := make(map[int32]int64)
	for _, topic := range r.Topics {
		for _, p := range topic.Partitions {
			got[p.Partition] = p.Offset
			if !tr.sent[p.Partition][p.Offset] {
				m.fail("offset %d was never committed for partition %d", p.Offset, p.Partition)
			}
		}
	}
	for p, floor := range tr.floor {
		if at, ok := got[p]; !ok || at < floor {
			m.fail("partition %d of %s is at %d (found %v), but %d was acknowledged",
				p, group, at, ok, floor)
		}
	}
}

// finish checks the final offsets, closes the coordinator, and checks that every request got a
// response.
func (m *model) finish() {
	m.w.log.Heal()
	m.w.WaitIdle()
	m.collectResponses()
	for g := range m.oracles {
		m.fetch(g)
	}
	m.compareReplay()
	m.w.Restart()
	for g := range m.oracles {
		m.fetch(g)
	}
	m.w.Close()
	m.collectResponses()
	for _, a := range m.actors {
		if a.join != nil || a.sync != nil {
			m.fail("a request got no response")
		}
	}
	if len(m.commits) > 0 {
		m.fail("%d commits got no response", len(m.commits))
	}
	for _, d := range m.deletes {
		_ = d.call.Get()
	}
}

func (m *model) fail(format string, args ...any) {
	m.w.T.Helper()
	m.w.T.Fatalf("step %d: "+format, append([]any{m.step}, args...)...)
}

// durableView is the part of a group that must survive a restart.
type durableView struct {
	Generation            int32
	State, Type, Protocol string
	Leader                string
	Members               []string
	Offsets               map[string]map[int32]committed
	Static                map[string]string
}

func viewOf(g *group) durableView {
	v := durableView{Offsets: g.offsets.byTopic}
	if g.state != Stable && g.state != Empty {
		return v // a rebalance is not stored
	}
	v.Generation, v.State, v.Type = g.generation, g.state.String(), g.protocolType
	v.Protocol, v.Leader = g.protocol, g.leader
	v.Static = make(map[string]string)
	for _, mb := range g.members {
		text, _ := json.Marshal([]any{
			mb.id, mb.instanceID, mb.clientID, mb.clientHost, mb.session, mb.rebalance,
			mb.metadata(g.protocol), string(mb.assignment),
		})
		v.Members = append(v.Members, string(text))
	}
	for i, mb := range g.static {
		v.Static[i] = mb.id
	}
	return v
}

// compareReplay builds the groups from the log and compares them with the live ones.
func (m *model) compareReplay() {
	m.w.T.Helper()
	live := m.w.groups()
	r := replayer{env: m.w.C.env, groups: make(map[string]*group)}
	if err := m.w.log.Replay(r.apply); err != nil {
		m.fail("replay: %v", err)
	}
	for id, g := range live {
		again := r.groups[id]
		if !g.stored && g.offsets.count == 0 {
			continue
		}
		if again == nil {
			m.fail("group %s is not in the log", id)
		}
		want, got := viewOf(g), viewOf(again)
		if want.State == "" || g.saved != g.revision {
			got = durableView{Offsets: got.Offsets}
			want = durableView{Offsets: want.Offsets}
		}
		if !reflect.DeepEqual(got, want) {
			m.fail("group %s after a replay:\n%+v\nbefore:\n%+v", id, got, want)
		}
		delete(r.groups, id)
	}
	for id, g := range r.groups {
		if live[id] == nil {
			m.fail("a replay brings back group %s: %+v", id, viewOf(g))
		}
	}
}
