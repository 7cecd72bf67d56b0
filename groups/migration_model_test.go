package groups

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
)

// Members of both protocols join and leave one group, which is upgraded and downgraded repeatedly.
// The disk is slow, fills up or loses power. If two members believe that they own a partition, at
// most one may commit. At the end, every partition must have one owner and the group must have the
// right type.

const (
	migrationSteps = 400
	migrationSeeds = 60
)

func TestMembersOfBothProtocols(t *testing.T) {
	types := make(map[string]int)
	coordinatortest.Histories(t, migrationSeeds, func(t *testing.T, seed uint64) {
		withHarness(t, withTopics, func(w *harness) {
			m := &migrationModel{w: w, rng: rand.New(rand.NewPCG(seed, 1))}
			for range 4 {
				m.all = append(m.all, &migrationClient{})
			}
			for range migrationSteps {
				m.act()
			}
			types[m.converge()]++
		})
	})
	if types["classic"] == 0 || types["consumer"] == 0 {
		t.Errorf("the groups ended as %v", types)
	}
}

// migrationClient is a simulated client. A classic client revokes all its partitions when it joins.
type migrationClient struct {
	modern         bool
	id             string
	gen            int32
	joined, synced bool
	owned          map[int32]bool
	lead           []JoinMember
	poll           func() bool // handles the awaited response if it has arrived; nil if none is awaited
}

type migrationModel struct {
	w    *harness
	rng  *rand.Rand
	made int
	all  []*migrationClient
	// classicOnly means that no new client uses the consumer protocol.
	classicOnly bool
}

func (m *migrationModel) act() {
	c := m.all[m.rng.IntN(len(m.all))]
	switch n := m.rng.IntN(100); {
	case n < 70:
		m.step(c)
	case n < 80:
		m.w.Clock.Advance(time.Duration(m.rng.IntN(3000)) * time.Millisecond)
	case n < 84:
		m.leave(c)
	case n < 86:
		m.w.log.Hold()
	case n < 95:
		m.w.log.Heal()
	case n < 96:
		m.w.log.Reject(errors.New("no space"))
	case n < 98:
		m.check()
	default:
		m.restart()
	}
	m.w.checkMemory()
}

// step handles the client's response or sends its next request.
func (m *migrationModel) step(c *migrationClient) {
	if c.poll == nil {
		switch {
		case c.id == "":
			m.made++
			*c = migrationClient{modern: !m.classicOnly && m.rng.IntN(2) == 0, id: fmt.Sprint("m", m.made)}
			if !c.modern {
				c.id = ""
			}
			fallthrough
		case !c.joined, c.modern:
			m.join(c)
		case !c.synced:
			m.sync(c)
		default:
			c.handleError(m.w.C.Heartbeat(HeartbeatRequest{GroupID: "g", MemberID: c.id, Generation: c.gen}))
			return
		}
		m.w.WaitIdle()
	}
	if c.poll != nil && c.poll() {
		c.poll = nil
	}
}

// handleError reacts to an error as a real client would. It reports whether err is nil.
func (c *migrationClient) handleError(err error) bool {
	switch {
	case err == nil:
		return true
	case errors.Is(err, ErrRebalanceInProgress), errors.Is(err, ErrIllegalGeneration):
		c.joined, c.synced = false, false
	case errors.Is(err, ErrUnknownMember), errors.Is(err, ErrFencedMemberEpoch):
		*c = migrationClient{}
	}
	return false
}

func (m *migrationModel) join(c *migrationClient) {
	if c.modern {
		r := consumerBeat(c.id, c.gen)
		r.RebalanceTimeout, r.TopicNames = rebalance, []string{"orders"}
		r.Owned = []assignor.TopicPartitions{{Topic: orders.ID}}
		for p := range c.owned {
			r.Owned[0].Partitions = append(r.Owned[0].Partitions, p)
		}
		if c.gen == consumer.JoinEpoch {
			r.Owned = r.Owned[:0]
		}
		resp := coordinatortest.NewResponse[consumer.HeartbeatResponse](m.w.T)
		m.w.C.ConsumerHeartbeat("g", r, resp.Reply)
		c.poll = func() bool {
			if resp.HasArrived() && c.handleError(resp.Get().Err) {
				c.gen, c.owned = resp.Get().MemberEpoch, make(map[int32]bool)
				for _, p := range resp.Get().Assignment.All() {
					c.owned[p] = true
				}
			}
			return resp.HasArrived()
		}
		return
	}
	c.owned = nil
	r := joinRequest("g", c.id)
	r.SessionTimeout = 30 * time.Second
	s := kmsg.NewConsumerMemberMetadata()
	s.Topics = []string{"orders"}
	r.Protocols = []Protocol{{"range", s.AppendTo(nil)}}
	resp := coordinatortest.NewResponse[JoinResponse](m.w.T)
	m.w.C.Join(r, resp.Reply)
	c.poll = func() bool {
		if resp.HasArrived() && c.handleError(resp.Get().Err) {
			c.id, c.gen, c.joined = resp.Get().MemberID, resp.Get().Generation, true
			c.lead = resp.Get().Members
		}
		return resp.HasArrived()
	}
}

func (m *migrationModel) sync(c *migrationClient) {
	r := SyncRequest{GroupID: "g", MemberID: c.id, Generation: c.gen}
	for i, member := range c.lead {
		var own []int32
		for p := int32(i); p < orders.Partitions; p += int32(len(c.lead)) {
			own = append(own, p)
		}
		r.Assignments = append(r.Assignments, Assignment{member.MemberID, assignmentOf(own...)})
	}
	resp := coordinatortest.NewResponse[SyncResponse](m.w.T)
	m.w.C.Sync(r, resp.Reply)
	c.poll = func() bool {
		if resp.HasArrived() && c.handleError(resp.Get().Err) {
			a := kmsg.NewConsumerMemberAssignment()
			if err := a.ReadFrom(resp.Get().Assignment); err != nil {
				m.w.T.Fatal(err)
			}
			c.synced, c.owned = true, make(map[int32]bool)
			for _, t := range a.Topics {
				for _, p := range t.Partitions {
					c.owned[p] = true
				}
			}
		}
		return resp.HasArrived()
	}
}

func (m *migrationModel) leave(c *migrationClient) {
	if c.poll != nil || c.id == "" {
		return
	}
	if c.modern {
		m.w.C.ConsumerHeartbeat("g", consumerBeat(c.id, consumer.LeaveEpoch), func(consumer.HeartbeatResponse) {})
	} else {
		m.w.C.Leave(LeaveRequest{GroupID: "g", Members: []LeaveMember{{MemberID: c.id}}}, func(LeaveResponse) {})
	}
	*c = migrationClient{}
}

// restart restarts the coordinator after a clean shutdown or a power loss.
func (m *migrationModel) restart() {
	isCrash := m.rng.IntN(2) == 0
	if !isCrash {
		m.w.log.Heal()
		m.w.WaitIdle()
	}
	m.w.Close()
	if isCrash {
		m.w.log.Crash(m.rng)
	}
	for _, c := range m.all {
		if c.poll != nil && c.poll() {
			c.poll = nil
		}
	}
	m.w.Open()
}

// check verifies that at most one member can commit for each partition.
func (m *migrationModel) check() {
	m.w.log.Heal()
	m.w.WaitIdle()
	owners := make(map[int32]*migrationClient)
	for _, c := range m.all {
		for p := range c.owned {
			if other := owners[p]; other != nil && m.mayCommit(c) && m.mayCommit(other) {
				m.w.T.Fatalf("%+v and %+v have partition %d", c, other, p)
			}
			owners[p] = c
		}
	}
}

func (m *migrationModel) mayCommit(c *migrationClient) bool {
	r := commitRequest("g", 1)
	r.MemberID, r.Generation = c.id, c.gen
	return m.w.commit(r).Get().Err == nil
}

// converge runs the clients until the group is stable, and returns the group's type.
func (m *migrationModel) converge() string {
	m.w.log.Heal()
	m.w.WaitIdle()
	if m.rng.IntN(2) == 0 { // otherwise few runs would end with only classic members
		m.classicOnly = true
		for _, c := range m.all {
			if c.modern && c.poll != nil && c.poll() {
				c.poll = nil
			}
			if c.modern {
				m.leave(c)
			}
		}
	}
	for range 60 {
		for _, c := range m.all {
			m.step(c)
		}
		m.w.Advance(time.Second)
	}
	m.check()
	owned, want := 0, "classic"
	for _, c := range m.all {
		owned += len(c.owned)
		if c.modern {
			want = "consumer"
		}
	}
	if owned != int(orders.Partitions) {
		m.w.T.Errorf("%d partitions have an owner: %+v %+v %+v %+v",
			owned, m.all[0], m.all[1], m.all[2], m.all[3])
	}
	m.w.wantListed("g", "Stable", want)
	m.w.Restart()
	m.w.wantListed("g", "Stable", want)
	return want
}
