package consumer

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
)

// In this model test, clients send requests in random order while topics are created, grown and
// deleted. The disk is slow, rejects writes and loses power, and responses may be lost. Some
// clients use the classic protocol, with eager or cooperative rebalancing. An oracle that sees only
// the responses checks these properties:
//
//   - No two clients own the same partition, unless one was removed and has not noticed yet.
//   - Member epochs never decrease, and neither does the group epoch across restarts.
//   - A replay rebuilds the group's state.
//   - At the end, all partitions of the subscribed topics are assigned.
//   - After each accepted heartbeat, current targets satisfy the assignor that the group reports.

const (
	modelSteps   = 600
	modelSeeds   = 100
	modelClients = 6
)

func TestModel(t *testing.T) {
	var all counts
	coordinatortest.Histories(t, modelSeeds, func(t *testing.T, seed uint64) {
		all.add(play(t, seed))
	})
	t.Logf("%+v", all)
	if all.synced == 0 || all.crashes == 0 || all.removed == 0 || all.lost == 0 || all.passed == 0 || all.replaced == 0 {
		t.Errorf("some events never occurred: %+v", all)
	}
}

func TestSeedsThatHaveFailed(t *testing.T) {
	for _, seed := range []uint64{1000050, 1000088} { // A replay found stale targets in a current epoch.
		play(t, seed)
	}
}

func play(t *testing.T, seed uint64) *counts {
	m := newModel(t, seed)
	for m.step = range modelSteps {
		m.act()
		m.check()
	}
	m.converge()
	return &m.counts
}

// counts tracks events, so that the test can check its own coverage.
type counts struct{ responses, synced, crashes, removed, lost, passed, replaced int }

func (c *counts) add(o *counts) {
	c.responses += o.responses
	c.synced += o.synced
	c.crashes += o.crashes
	c.removed += o.removed
	c.lost += o.lost
	c.passed += o.passed
	c.replaced += o.replaced
}

// actor is a client together with the oracle's state for it.
type actor struct {
	*client
	awaiting *write // the write that its response waits for
	full     bool   // the next heartbeat must have all fields
	// removedAt is the log length at which the client was removed from the group, or 0. The oracle
	// ignores the partitions of a removed client.
	removedAt int
	// A classic client sends JoinGroup, then SyncGroup, and then heartbeats.
	classic, eager, joined, synced bool
}

// write is an in-flight append and the response that waits for it.
type write struct {
	end    int // log length after the append
	failed bool
	stored bool // the write has records
	// after is the earlier write that a response without records waits for, or nil.
	after *write
	to    *actor // nil if no client is waiting
	// respond delivers the response. It is not called if the write fails.
	respond func()
}

type model struct {
	counts
	w            *harness
	rng          *rand.Rand
	seed         uint64
	step         int
	actors       []*actor
	made         int // members ever made
	writes       []*write
	durable      int   // how much of the log survives a crash
	full         bool  // the disk refuses writes
	maxEpochSeen int32 // highest epoch in any response
	owners       map[partition]string
}

func newModel(t *testing.T, seed uint64) *model {
	m := &model{w: newHarness(t), rng: rand.New(rand.NewPCG(seed, 1)), seed: seed}
	m.w.o.MaxSize = modelClients + 1
	m.owners = make(map[partition]string)
	for range modelClients {
		m.actors = append(m.actors, &actor{client: m.w.client("", "orders")})
	}
	for i, a := range m.actors {
		if i%3 == 2 {
			a.instance = new(fmt.Sprint("i", i))
		}
		m.restartClient(a)
	}
	return m
}

func (m *model) fail(format string, args ...any) {
	m.w.t.Helper()
	m.w.t.Fatalf("-random.seed=%d, step %d: %s", m.seed, m.step, fmt.Sprintf(format, args...))
}

// restartClient simulates a process restart, which gives the client a new member ID.
func (m *model) restartClient(a *actor) {
	m.made++
	a.id = fmt.Sprint("m", m.made)
	a.awaiting, a.removedAt = nil, 0
	a.classic, a.eager = m.rng.IntN(3) == 0, m.rng.IntN(2) == 0
	a.assignor = []*string{nil, new(assignor.NameUniform), new(assignor.NameRange)}[m.rng.IntN(3)]
	a.reset()
}

// reset makes a client rejoin without partitions.
func (a *actor) reset() {
	a.epoch, a.owned, a.wanted, a.full = JoinEpoch, nil, nil, true
	a.joined, a.synced = false, false
}

// act performs one random operation.
func (m *model) act() {
	a := m.actors[m.rng.IntN(len(m.actors))]
	switch n := m.rng.IntN(100); {
	case n < 47:
		m.beat(a)
	case n < 50:
		a.assignor = new(m.w.o.Assignors[m.rng.IntN(len(m.w.o.Assignors))])
	case n < 62:
		a.revokeSome(m.rng)
	case n < 80:
		m.sync(1 + m.rng.IntN(3))
	case n < 86:
		m.tick(time.Duration(m.rng.IntN(8000)) * time.Millisecond)
	case n < 88:
		a.awaiting, a.full = nil, true // the request times out
	case n < 90:
		m.subscribe(a)
	case n < 92:
		m.leave(a)
	case n < 93:
		m.restartClient(a)
	case n < 95:
		name := []string{"orders", "payments", "returns"}[m.rng.IntN(3)]
		m.w.topics.set(name, int32(m.rng.IntN(7)))
	case n < 97:
		m.full = m.rng.IntN(3) == 0
	case n < 98:
		m.compareReplay()
	default:
		m.crash()
	}
}

// revokeSome revokes a random subset of the partitions that the client must give up.
func (a *actor) revokeSome(rng *rand.Rand) {
	a.owned = a.owned.Filter(func(topic assignor.TopicID, p int32) bool {
		one := assignor.Assignment{{Topic: topic, Partitions: []int32{p}}}
		return len(one.Minus(a.wanted)) == 0 || rng.IntN(3) == 0
	})
}

func (m *model) subscribe(a *actor) {
	a.topics, a.regex = []string{}, new("")
	switch m.rng.IntN(4) {
	case 0:
		a.regex = new("(orders|returns)")
	case 1:
		a.topics = []string{"payments", "orders"}
	default:
		a.topics = []string{"orders"}
	}
	a.full = true
}

// beat sends a full or an incremental heartbeat.
func (m *model) beat(a *actor) {
	if a.awaiting != nil {
		return
	}
	if a.classic {
		m.beatClassic(a)
		return
	}
	r := a.request()
	if !a.full {
		r.RebalanceTimeout, r.TopicNames, r.TopicRegex = -1, nil, nil
		if m.rng.IntN(2) == 0 {
			r.Owned = nil
		}
	}
	m.send(a, r)
}

func (m *model) leave(a *actor) {
	if a.epoch <= 0 || a.awaiting != nil {
		return
	}
	if a.classic {
		m.leaveClassic(a)
		return
	}
	r := a.request()
	r.MemberEpoch = LeaveEpoch
	if a.instance != nil && m.rng.IntN(3) > 0 {
		r.MemberEpoch = StaticLeaveEpoch
		m.replaced++
	}
	a.owned = nil // a client revokes before it leaves
	m.send(a, r)
	m.restartClient(a)
}

func (m *model) send(a *actor, r HeartbeatRequest) {
	if err := r.Validate(&m.w.o); err != nil {
		m.fail("%v", err)
	}
	if m.rng.IntN(10) == 0 {
		m.w.g.Search(m.w.moment(), &r) // a concurrent heartbeat whose search never finishes
	}
	resp, records := m.w.heartbeat(&r)
	if resp.Err == nil && r.MemberEpoch >= JoinEpoch && m.w.g.topicsVersion == m.w.topics.version {
		m.checkTargets()
	}
	m.await(a, records, func() { m.handleResponse(a, &resp) })
}

// await makes the client wait until the records are stored.
func (m *model) await(a *actor, records []Record, respond func()) {
	a.awaiting = m.append(records)
	a.awaiting.respond, a.awaiting.to = respond, a
}

// append writes to the log, unless the disk is full.
func (m *model) append(records []Record) *write {
	w := &write{stored: len(records) > 0, failed: m.full && len(records) > 0}
	if w.failed {
		m.lost++
	} else {
		m.w.log = append(m.w.log, records...)
	}
	w.end = len(m.w.log)
	if n := len(m.writes); !w.stored && n > 0 {
		w.after = m.writes[n-1]
		if !w.after.stored {
			w.after = w.after.after
		}
	}
	m.writes = append(m.writes, w)
	return w
}

// sync completes the next n writes and delivers their responses.
func (m *model) sync(n int) {
	for _, w := range m.writes[:min(n, len(m.writes))] {
		m.writes = m.writes[1:]
		if w.stored && w.failed {
			m.w.g.CompleteWrite(errors.New("no space"))
		} else if w.stored {
			w.failed = !m.w.g.CompleteWrite(nil)
		} else if w.after != nil {
			w.failed = w.after.failed
		}
		m.durable = max(m.durable, w.end)
		if w.to != nil && w.to.awaiting == w {
			w.to.awaiting = nil
			if w.failed { // COORDINATOR_NOT_AVAILABLE; the client retries
				w.to.full = true
			} else {
				w.respond()
			}
		}
	}
}

func (m *model) handleResponse(a *actor, r *HeartbeatResponse) {
	switch {
	case errors.Is(r.Err, ErrUnreleasedInstanceID), errors.Is(r.Err, ErrGroupMaxSizeReached):
		return
	case errors.Is(r.Err, ErrFencedInstanceID):
		m.restartClient(a)
		return
	case errors.Is(r.Err, ErrUnknownMember), errors.Is(r.Err, ErrFencedMemberEpoch):
		a.removedAt = 0 // the client has noticed its removal
		a.reset()
		return
	case r.Err != nil:
		m.fail("%s: %v", a.id, r.Err)
	}
	m.responses++
	if r.MemberEpoch < a.epoch {
		m.fail("%s goes from epoch %d back to %d", a.id, a.epoch, r.MemberEpoch)
	}
	m.maxEpochSeen = max(m.maxEpochSeen, r.MemberEpoch)
	a.epoch, a.full = r.MemberEpoch, false
	if r.HasAssignment {
		a.wanted = r.Assignment
		a.owned = a.owned.Union(r.Assignment)
	}
}

// tick advances the time and removes the members that time out.
func (m *model) tick(d time.Duration) {
	m.w.now = m.w.now.Add(d)
	removed, records := m.w.g.Tick(m.w.now)
	end := m.append(records).end
	for _, a := range m.actors {
		if slices.ContainsFunc(removed, func(r Removal) bool { return r.MemberID == a.id }) {
			m.removed++
			a.removedAt = max(end, 1)
		}
	}
}

// crash loses a random suffix of the unsynced records, and all pending responses.
func (m *model) crash() {
	m.crashes++
	m.durable += m.rng.IntN(len(m.w.log) - m.durable + 1)
	m.w.log = m.w.log[:m.durable]
	m.writes = nil
	m.w.restart()
	for _, a := range m.actors {
		if a.awaiting != nil {
			a.awaiting, a.full = nil, true
		}
		a.removedAt = 0
		if m.w.g.members[a.id] == nil {
			a.removedAt = 1
		}
	}
	if m.w.g.epoch < m.maxEpochSeen {
		m.fail("the group is in epoch %d, but a client has seen epoch %d", m.w.g.epoch, m.maxEpochSeen)
	}
}

// check verifies the memory sums and that no partition has two owners.
func (m *model) check() {
	m.w.checkBytes()
	owners := make(map[partition]string)
	for _, a := range m.actors {
		if a.removedAt > 0 {
			continue
		}
		for topic, p := range a.owned.All() {
			if _, exists := m.w.topics.Name(topic); !exists {
				continue // a regular expression may briefly still match a deleted topic
			}
			at := partition{topic, p}
			if other, taken := owners[at]; taken {
				m.fail("%s and %s have partition %d of topic %d", other, a.id, p, topic[15])
			}
			owners[at] = a.id
			if was := m.owners[at]; was != "" && was != a.id {
				m.passed++
			}
			m.owners[at] = a.id
		}
	}
}

func (m *model) compareReplay() {
	m.full = false
	m.sync(len(m.writes))
	_, records := m.w.g.Tick(m.w.now)
	m.append(records)
	m.sync(1)
	if !m.w.g.IsDurable() {
		m.fail("all writes completed, but IsDurable is false")
	}
	again := replay(m.w.t, m.w.log, &m.w.o, m.w.now)
	if !sameRecords(again.snapshot(), m.w.g.snapshot()) {
		m.fail("a replay finds %+v\nthe group is %+v", again.Describe(), m.w.g.Describe())
	}
}

// converge runs the clients until the group is stable, and checks the final assignment.
func (m *model) converge() {
	m.full = false
	m.w.now = m.w.now.Add(regexRefreshInterval)
	for range 12 * modelClients {
		for _, a := range m.actors {
			a.owned = a.owned.Intersect(a.wanted)
			m.beat(a)
			m.sync(len(m.writes))
		}
		m.tick(time.Second)
		m.sync(len(m.writes))
	}
	m.check()
	m.compareReplay()
	d := m.w.g.Describe()
	if d.State != StateStable || len(d.Members) != modelClients {
		m.fail("the group did not converge: %+v", d)
	}
	assigned := 0
	for _, a := range m.actors {
		own := m.w.g.members[a.id]
		if own == nil || !own.assigned.Equal(a.owned) || a.epoch != d.Epoch {
			m.fail("%s in epoch %d has %v, the group says %+v", a.id, a.epoch, a.owned, d)
		}
		assigned += a.owned.Count()
	}
	for _, topic := range m.w.g.subscribedTopics() {
		assigned -= int(topic.Partitions)
	}
	if assigned != 0 {
		m.fail("%d partitions too many are assigned", assigned)
	}
	m.checkTargets()
}

// checkTargets requires that the reported assignor would change no target.
func (m *model) checkTargets() {
	d := m.w.g.Describe()
	var members []assignor.Member
	for _, one := range d.Members {
		members = append(members, assignor.Member{
			ID: one.MemberID, InstanceID: one.InstanceID, Assigned: one.TargetAssignment,
			Topics: m.w.g.members[one.MemberID].subscription.ids,
		})
	}
	for i, want := range assignor.ByName(d.Assignor)(members, m.w.g.subscribedTopics()) {
		if !want.Equal(members[i].Assigned) {
			m.fail("%s has the target %v, but %s gives it %v", members[i].ID, members[i].Assigned, d.Assignor, want)
		}
	}
}
