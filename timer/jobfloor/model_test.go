package jobfloor

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// testBudget is either ample, or too small for any filter.
type testBudget struct {
	isTight bool
	held    int
}

func (b *testBudget) Limit() int {
	if b.isTight {
		return 1
	}
	return 1 << 20
}

func (b *testBudget) Hold(bytes int) { b.held = bytes }

// promisedHold is how long the design says that a claim holds the floor.
const promisedHold = 30 * time.Second

type job struct {
	hash   uint64
	offset Offset
}

// claim must hold the floor for promisedHold, and must end after two queries that each follow such a time.
type claim struct {
	from          Offset
	at, waitsFrom time.Duration
	queries       int
}

type query struct {
	term       Term
	leadership int
}

// reading is a rebuild, with the jobs that it has yet to add.
type reading struct {
	Rebuild
	left []job
	// isStale is set once the tracker must ignore it, and isUnwanted once it may.
	isStale, isUnwanted bool
}

// model has the whole partition log. The tracker has some freedom, so the model bounds its floor from both sides.
type model struct {
	t       *testing.T
	seed    uint64
	rng     *rand.Rand
	tracker *Tracker
	budget  testBudget
	seen    map[string]int // how often each rule has applied

	hashes     []uint64 // so few that a filter has no false positive
	jobs       []job
	end        Offset
	now        time.Duration
	held       []job // accepted and undelivered, with their staging offsets
	stagingEnd Offset
	queries    []query
	readings   []*reading
	leadership int
	knowledge
}

// knowledge is the part of the model that ends with a leadership.
type knowledge struct {
	isLeader              bool
	claims                []claim
	floorLeast, floorMost Offset
	floorHighest          Offset // of all values of floorMost
	// forgottenTo is the offset below which the tracker may have forgotten deliveries.
	forgottenTo Offset
	lacksHeld   bool   // it may have forgotten undelivered records
	respondedAt Offset // the end of the log at the last response
	// passes has the IDs that the tracker may still remember, and how often the floor has caught up since.
	passes map[uint64]int
}

// A tracker never denies a job at or above the floor, or a record that will become one.
// It does deny every other ID, unless it is blind or the floor
// has passed that ID only recently.
func TestModel(t *testing.T) {
	seen := map[string]int{}
	for seed := range seeds.Many(400) {
		m := &model{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), seen: seen}
		m.tracker, m.passes = New(&m.budget, ClaimHeldFor), map[uint64]int{}
		for range 12 {
			m.hashes = append(m.hashes, m.rng.Uint64())
		}
		for range 500 {
			m.act()
			m.check()
		}
	}
	for _, rule := range []string{
		"job", "denial", "denial beside jobs", "denial of a finished job", "stale", "overflow", "rebuilt jobs",
		"stale rebuild", "held",
	} {
		if seen[rule] == 0 {
			t.Errorf("no history has the case %q", rule)
		}
	}
}

func (m *model) fail(format string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("seed %d: "+format, append([]any{m.seed}, args...)...)
}

func (m *model) oneIn(n int) bool { return m.rng.IntN(n) == 0 }

// recentOffset returns an offset near the end of the log.
func (m *model) recentOffset() Offset { return max(m.end-Offset(m.rng.IntN(12)), 0) }

func (m *model) act() {
	switch n := m.rng.IntN(125); {
	case n >= 123:
		m.holdOrRelease()
	case n >= 100:
		m.rebuild()
	case n < 25:
		m.deliver()
	case n < 30:
		m.end += Offset(1 + m.rng.IntN(3)) // Plain records have no ID.
	case n < 45:
		m.now += time.Duration(m.rng.IntN(40)) * time.Second
	case n < 65:
		m.beginQuery()
	case n < 90:
		m.finishQuery()
	case n < 92:
		m.claim(m.recentOffset())
	case n < 93:
		m.resign()
	case !m.isLeader:
		m.tracker.Lead(m.end, len(m.held) > 0)
		m.isLeader, m.forgottenTo, m.lacksHeld = true, m.end, len(m.held) > 0
	}
}

func (m *model) deliver() {
	var hashes []uint64
	for range 1 + m.rng.IntN(3) {
		hash := m.hashes[m.rng.IntN(len(m.hashes))]
		hashes, m.jobs = append(hashes, hash), append(m.jobs, job{hash, m.end})
		m.end++
	}
	if !m.isLeader && m.oneIn(2) {
		return // Another broker has delivered them. Otherwise they are redriven during a takeover.
	}
	m.add(hashes)
}

// holdOrRelease accepts an extra run during a pause, or ends the pause.
func (m *model) holdOrRelease() {
	if !m.isLeader {
		return
	}
	if len(m.held) == 0 {
		m.held = []job{{m.hashes[m.rng.IntN(len(m.hashes))], m.stagingEnd}}
		m.stagingEnd++
		m.add([]uint64{m.held[0].hash})
		return
	}
	m.jobs, m.held = append(m.jobs, job{m.held[0].hash, m.end}), nil
	m.end++
	m.add([]uint64{m.jobs[len(m.jobs)-1].hash})
}

// rebuild takes one step of a rebuild, so that anything can happen between two steps.
func (m *model) rebuild() {
	if r, ok := m.tracker.BeginRebuild(); ok {
		left := slices.DeleteFunc(slices.Clone(m.jobs), func(j job) bool { return j.offset < r.From || j.offset >= r.To })
		m.readings = append(m.readings, &reading{Rebuild: r, left: append(left, m.held...)})
		return
	}
	if len(m.readings) == 0 {
		return
	}
	r := m.readings[0]
	if len(r.left) > 0 && !m.oneIn(30) {
		var hashes []uint64
		for n := 1 + m.rng.IntN(len(r.left)); n > 0; n-- {
			hashes, m.passes[r.left[0].hash], r.left = append(hashes, r.left[0].hash), 0, r.left[1:]
		}
		m.budget.isTight = m.oneIn(30)
		r.isUnwanted = !m.tracker.AddRebuilt(r.Rebuild, hashes) || r.isUnwanted
		if m.budget.isTight {
			m.forgottenTo, m.lacksHeld = m.end, true
		}
		return
	}
	m.readings = m.readings[1:]
	isWanted := m.tracker.AddRebuilt(r.Rebuild, nil) && !r.isUnwanted
	m.tracker.FinishRebuild(r.Rebuild, len(r.left) == 0)
	switch {
	case r.isStale && isWanted:
		m.fail("the tracker wants a rebuild from an earlier leadership")
	case r.isStale:
		m.seen["stale rebuild"]++
	case isWanted && len(r.left) == 0:
		m.forgottenTo, m.lacksHeld = r.From, false
		m.seen["rebuilt jobs"] += int(min(r.To-r.From, 1))
	}
}

func (m *model) add(hashes []uint64) {
	hasQueues := !m.oneIn(30)
	m.budget.isTight = m.oneIn(30)
	m.tracker.Add(hashes, m.end, hasQueues)
	for _, hash := range hashes {
		m.passes[hash] = 0
	}
	if !hasQueues || m.budget.isTight || m.floorMost == None {
		m.forgottenTo, m.lacksHeld = m.end, true
	}
	if m.budget.held > m.budget.Limit() {
		m.fail("the filters have %d bytes, want at most %d", m.budget.held, m.budget.Limit())
	}
	if hasQueues && m.budget.isTight && m.floorMost < m.end {
		m.seen["overflow"]++
		if !m.tracker.HasOverflowed() {
			m.fail("the tracker does not report its overflow at %d", m.end)
		}
	}
}

func (m *model) claim(from Offset) {
	m.tracker.Claim(from)
	m.claims = append(m.claims, claim{from: from, at: m.now, waitsFrom: m.now})
	m.floorLeast, m.floorMost = min(m.floorLeast, from), min(m.floorMost, from)
}

// resign ends the leadership. The next leader may truncate the log.
func (m *model) resign() {
	m.tracker.Forget()
	m.leadership++
	for _, r := range m.readings {
		r.isStale = true
	}
	m.knowledge, m.end = knowledge{passes: map[uint64]int{}}, m.recentOffset()
	m.jobs = slices.DeleteFunc(m.jobs, func(j job) bool { return j.offset >= m.end })
}

func (m *model) beginQuery() {
	m.queries = append(m.queries, query{m.tracker.BeginQuery(m.now), m.leadership})
	if first, second := m.tracker.WantQuery(), m.tracker.WantQuery(); !first || second {
		m.fail("two callers must arrange the next query: %v and %v, want only the first", first, second)
	}
	for i := range m.claims {
		if c := &m.claims[i]; m.now-c.waitsFrom >= promisedHold {
			c.waitsFrom = m.now
			c.queries++
		}
	}
	m.claims = slices.DeleteFunc(m.claims, func(c claim) bool { return c.queries == 2 })
}

func (m *model) finishQuery() {
	if len(m.queries) == 0 {
		return
	}
	q, isHeld := m.queries[0], m.oneIn(10)
	m.queries = m.queries[1:]
	floor := [...]Offset{m.end, m.end, m.end, m.recentOffset(), m.recentOffset(), None}[m.rng.IntN(6)]
	now := Moment{Staging: m.stagingEnd - Offset(len(m.held)), StagingEnd: m.stagingEnd, PartitionLog: m.end}
	f := Floor{Offset: floor, Replays: Replays{LogStart: floor}} // Retention follows the groups.
	isIdle := m.tracker.FinishQuery(q.term, f, now, isHeld)
	if q.leadership != m.leadership || !m.isLeader {
		m.seen["stale"]++
		return
	}
	m.floorLeast, m.floorMost = floor, floor
	for _, c := range m.claims {
		m.floorLeast = min(m.floorLeast, c.from)
		if m.now-c.at < promisedHold {
			m.floorMost = min(m.floorMost, c.from)
		}
	}
	if !isHeld {
		m.floorHighest = max(m.floorHighest, m.floorMost)
		m.forgottenTo = max(m.forgottenTo, min(m.floorMost, m.respondedAt))
	}
	if !isHeld && len(m.held)+len(m.readings) == 0 && m.floorLeast >= m.respondedAt {
		for hash := range m.passes {
			m.passes[hash]++
		}
	}
	m.respondedAt = m.end
	// Only records without an ID hold the floor back, so the filters wait for the next delivery.
	awaitsDelivery := floor < m.end && !slices.ContainsFunc(m.jobs, func(j job) bool { return j.offset >= floor })
	if isIdle && m.budget.held > 0 && !awaitsDelivery {
		m.fail("the tracker wants no further query, but holds %d bytes", m.budget.held)
	}
}

func (m *model) check() {
	m.tracker.CheckInvariants(m.isLeader)
	if m.floorMost != None && !m.tracker.MayHaveGroups() {
		m.fail("the tracker denies the group at %d", m.floorMost)
	}
	if settled := m.tracker.Passed().Settled; settled.PartitionLog > m.floorHighest {
		m.fail("the log is settled to %d, but the floor has only reached %d", settled.PartitionLog, m.floorHighest)
	}
	hasJobs := false
	for i := len(m.jobs) - 1; i >= 0 && m.jobs[i].offset >= m.floorMost; i-- {
		hasJobs = true
		if !m.tracker.MayHave(m.jobs[i].hash) {
			m.fail("the tracker denies the job at %d, and the floor is %d", m.jobs[i].offset, m.floorMost)
		}
	}
	if len(m.held) > 0 && m.floorMost != None {
		m.seen["held"]++
		if !m.tracker.MayHave(m.held[0].hash) {
			m.fail("the tracker denies the undelivered record at %d", m.held[0].offset)
		}
	}
	if m.isLeader && m.floorLeast >= m.forgottenTo && (!m.lacksHeld || m.floorLeast == None) {
		m.checkDenials(hasJobs)
	}
}

// checkDenials checks a tracker that must not be blind.
func (m *model) checkDenials(hasJobs bool) {
	if hasJobs {
		m.seen["job"]++
	}
	for _, hash := range m.hashes {
		passes, wasAdded := m.passes[hash]
		if wasAdded && passes < 2 {
			continue
		}
		if m.tracker.MayHave(hash) {
			m.fail("the ID %x counts as a job, but has none from the floor %d on", hash, m.floorLeast)
		}
		m.seen["denial"]++
		if hasJobs {
			m.seen["denial beside jobs"]++
		}
		if wasAdded {
			m.seen["denial of a finished job"]++
		}
	}
}
