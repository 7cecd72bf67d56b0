package dispatch_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// TestQueueHistories checks the rules from 14 on under the faults of TestHistories. Its model takes the
// workers' view: a job runs from the response that delivers it until its worker sends an
// acknowledgement or the lock time is over, whatever happens to the connection or the leader.
func TestQueueHistories(t *testing.T) {
	seen := map[string]int{}
	played := coordinatortest.Histories(t, *histories, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 1))
		s, limits := defaults(), flow.Limits{}
		s.Lock, s.DeliveryLimit, s.LocksMax = 5*time.Second, int16(3+rng.IntN(3)), 10+rng.IntN(60)
		s.WritesDeadLetters, s.ReadsCommitted, s.OrdersByKey = rng.IntN(2) == 0, true, rng.IntN(3) > 0
		if rng.IntN(4) > 0 {
			s.Backoff = ledger.Backoff{FirstMs: 2000, MaxMs: 8000, Factor: 2}
		}
		s.LimitsConcurrency = rng.IntN(4) == 0
		if s.LimitsConcurrency {
			limits.Concurrency = 1 + rng.IntN(8)
		}
		if rng.IntN(4) == 0 {
			limits.Rate = []float64{0.5, 2, 20}[rng.IntN(3)]
		}
		limits.HasNoBurst, s.IsExact = rng.IntN(3) == 0, rng.IntN(3) == 0
		s.Keys = randomKeyRules(rng, limits.HasNoBurst)
		s.IsUnique = seed%3 == 0
		withHarness(t, s, func(w *harness) {
			w.policy.Limits = limits
			if rng.IntN(4) == 0 {
				w.prioritize(0, 0)
			}
			newQueueHistory(w, rng, seen).play()
		})
	})
	t.Logf("%d histories: %v", played, seen)
	for _, what := range []string{
		"accepted", "after its key", "expired", "skipped", "dropped", "cancelled", "retried now", "refused commands",
		"at the concurrency limit", "refused starts", "priority probes", "pauses", "leader changes",
		"turn probes", "at the limit of a key", "starts under the rate of a key", "adopted", "stale receipts",
		"settled at a new leader", "put off", "cancelled in the backlog", "duplicates", "after its ID",
		"after a redriven job",
	} {
		if played >= 100 && seen[what] == 0 {
			t.Errorf("no history has %q", what)
		}
	}
}

// queueJob is the model of one job.
type queueJob struct {
	jobSpec
	part       int32
	offset     batch.Offset
	appendedAt time.Time

	deliveries int
	count      int16
	claims     int // of its partition when it was last delivered
	worker     *member
	lockEnd    time.Time
	hasSession bool // its worker has kept its connection

	// mayHaveEnded means that something has happened that could have finished the job.
	mayHaveEnded bool
	// isGone means that the job's end was confirmed. A fetch that begins afterwards must not get it.
	isGone    bool
	notBefore time.Time // confirmed by an acknowledgement with Failure.RetryAfter
	isPutOff  bool      // confirmed, since its last delivery
	retries   int       // RetryJob commands that were sent
	// skippedAt is the number of claims at which the job is known to overlap an earlier run, or 0.
	skippedAt int
	// mayBeCancelled means that a cancellation was sent, and isCancelled that it was confirmed.
	mayBeCancelled, isCancelled bool
	mayBeDuplicate              bool
}

func (j *queueJob) isRunning() bool { return j.worker != nil && time.Now().Before(j.lockEnd) }

func (j *queueJob) isExpired(at time.Time) bool {
	return !j.deadline.IsZero() && at.UnixMilli() > j.deadline.UnixMilli()
}

type queueHistory struct {
	*harness
	rng      *rand.Rand
	seen     map[string]int
	jobs     [2][]*queueJob // by offset; nil for markers and aborted records
	claims   [2]int         // counts every event that may have replaced a partition's queue
	members  []*member
	starts   []start
	receipts []receipt
	pauses   int // changes of the pause
	commands int // in progress
	trace    []string
}

func newQueueHistory(w *harness, rng *rand.Rand, seen map[string]int) *queueHistory {
	h := &queueHistory{harness: w, rng: rng, seen: seen}
	for i := range 6 {
		h.members = append(h.members, w.member(fmt.Sprint("member ", i), w.nodes[i%2]))
	}
	h.members[4].lease, h.members[5].lease = ledger.NewLease(1), ledger.NewLease(1)
	w.lead(w.parts[1], w.nodes[1])
	w.nodes[0].leads[1] = 0
	w.onExchange = func(_ *node, q *share.Exchange) func(share.ExchangeResponse) {
		for _, c := range q.Claims {
			h.claims[c.Partition.Index]++
		}
		return func(a share.ExchangeResponse) {
			if a.Flow != nil && a.Flow.IsRefused {
				seen["refused starts"]++
			}
		}
	}
	w.onLetter = func(l letter) {
		if j := h.jobs[l.Partition][l.Offset]; !h.mayBeFinished(j) || l.Reason != "" && l.Reason != "failed" {
			h.fail(j, "unexpected dead letter %+v", l)
		}
	}
	return h
}

func (h *queueHistory) tracef(format string, args ...any) {
	h.trace = append(h.trace, fmt.Sprintf("%v ", time.Since(h.clock.began))+fmt.Sprintf(format, args...))
}

func (h *queueHistory) fail(j *queueJob, format string, args ...any) {
	h.t.Helper()
	h.t.Fatalf("%s\n%s\n%+v\n%+v\n%+v", strings.Join(h.trace[max(len(h.trace)-150, 0):], "\n"),
		fmt.Sprintf(format, args...), j, h.settings, h.policy)
}

// all returns the jobs of both partitions that pick selects.
func (h *queueHistory) all(pick func(*queueJob) bool) []*queueJob {
	return slices.DeleteFunc(slices.Concat(h.jobs[0], h.jobs[1]), func(j *queueJob) bool { return j == nil || !pick(j) })
}

func (h *queueHistory) play() {
	faults := h.rng.IntN(12) // percentage of steps
	for _, m := range h.members[:2] {
		h.fetch(m, request{limits: exactly(1)}, true) // Initialize the group's state.
	}
	for range 340 {
		m := h.members[h.rng.IntN(len(h.members))]
		switch n := h.rng.IntN(114); {
		case n >= 106:
			h.report()
		case n >= 100:
			h.receive(h.parts[h.rng.IntN(2)])
		case n < faults:
			h.fault(m)
		case n < 18:
			h.produce(h.parts[h.rng.IntN(2)])
		case n < 25:
			h.operate(m)
		case n < 62 && !m.isCalling:
			h.work(m)
		case n < 66:
			h.wait(time.Duration(1+h.rng.IntN(3000)) * time.Millisecond)
		case n < 72:
			h.advance(time.Duration(1+h.rng.IntN(300)) * time.Millisecond)
		case n < 85 && len(h.network) > 0:
			h.deliver(h.rng.IntN(len(h.network)))
		default:
			for i := 0; i < len(h.network); i++ { // Timed-out messages stay in the network and arrive late.
				if h.network[i].response != nil {
					h.deliver(i)
					i = -1
				}
			}
		}
	}
	h.finish()
}

func (h *queueHistory) produce(p *partition) {
	if h.rng.IntN(8) == 0 {
		p.transact(1+h.rng.IntN(3), false)
		h.append(p)
		return
	}
	specs, isRedrive := make([]jobSpec, 1+h.rng.IntN(8)), h.rng.IntN(8) == 0
	for i := range specs {
		s := &specs[i]
		s.isRedriven = isRedrive
		s.key = []string{"", "a", "a", "b", "c", fmt.Sprint("key ", h.rng.IntN(20))}[h.rng.IntN(6)]
		kind := h.rng.IntN(12)
		switch kind {
		case 0, 7:
			s.deadline = time.Now().Add(time.Duration(h.rng.IntN(8000)) * time.Millisecond)
			if kind == 7 {
				s.name = fmt.Sprint("id ", h.rng.IntN(3))
			}
		case 1:
			s.overlap = batch.OverlapWait
		case 2:
			s.overlap = batch.OverlapSkip
		case 3, 4, 5, 6:
			s.name = fmt.Sprint("id ", h.rng.IntN(3))
		}
	}
	h.append(p, specs...)
}

// append delivers the jobs, if there are any, and adds the partition's new offsets to the model.
func (h *queueHistory) append(p *partition, specs ...jobSpec) {
	jobs := &h.jobs[p.key.Index]
	for i, s := range specs {
		j := &queueJob{jobSpec: s, part: p.key.Index, offset: p.end + batch.Offset(i), appendedAt: time.Now()}
		j.mayBeDuplicate = h.mayBeDuplicate(j)
		*jobs = append(*jobs, j)
	}
	if len(specs) > 0 {
		h.tracef("partition %d gets %v at %d", p.key.Index, specs, p.end)
		p.deliver(specs...)
	}
	*jobs = append(*jobs, make([]*queueJob, int(p.end)-len(*jobs))...)
	h.waitIdle()
}

func (h *queueHistory) fault(m *member) {
	p, n := h.parts[h.rng.IntN(2)], h.nodes[h.rng.IntN(2)]
	switch kind := h.rng.IntN(12); {
	case kind < 2:
		h.tracef("%s loses its connection", m.id)
		h.disconnect(m)
	case kind < 4:
		h.tracef("%s leads partition %d", n.name, p.key.Index)
		h.seen["leader changes"]++
		if old := p.leader; h.rng.IntN(2) == 0 {
			old.leads[p.key.Index] = 0
		}
		h.claims[p.key.Index]++
		h.lead(p, n)
	case kind == 4:
		h.tracef("%s crashes", n.name)
		h.claims[0], h.claims[1] = h.claims[0]+1, h.claims[1]+1
		n.crash()
		for _, m := range h.members {
			if m.n == n {
				h.disconnect(m)
			}
		}
	case kind == 5:
		h.tracef("the coordinator crashes")
		h.crashCoordinator(h.rng)
	case kind == 6:
		h.log.Hold()
	case kind == 7:
		h.log.Heal()
		h.waitIdle()
	case len(h.network) > 0:
		i := h.rng.IntN(len(h.network))
		h.timeOut(i)
		if kind == 8 {
			h.network = slices.Delete(h.network, i, i+1)
		} else if kind > 9 {
			h.deliver(i)
		}
	}
}

func (h *queueHistory) disconnect(m *member) {
	h.endSession(m)
	m.disconnect()
}

// work sends a request that acknowledges some of the member's jobs, and usually fetches more.
func (h *queueHistory) work(m *member) {
	var a request
	if m.epoch == 0 || h.rng.IntN(3) > 0 {
		a.limits = dispatch.Limits{Records: 1 + h.rng.IntN(10), IsExact: h.rng.IntN(2) == 0, MaxBytes: 1 << 20}
		a.wait = time.Duration(h.rng.IntN(3)) * 400 * time.Millisecond
	}
	a.closes = a.limits.Records == 0 && h.rng.IntN(10) == 0
	for _, j := range h.all(func(j *queueJob) bool { return m.isWorkerOf(j) && j.isRunning() && j.hasSession }) {
		if j.worker != m && (m.epoch == 0 || m.n != h.parts[j.part].leader) {
			continue
		}
		ack := ledger.Ack{First: j.offset, Last: j.offset, Types: []ledger.AckType{ledger.Accept}}
		switch kind := h.rng.IntN(12); {
		case kind < 2 && !a.closes:
			continue
		case kind < 5:
			ack.Types[0] = ledger.Release
		case kind == 5:
			ack.Types[0], ack.Failure = ledger.Release, &ledger.Failure{Reason: "failed", RetryAfter: 20 * time.Second}
		case kind == 6:
			ack.Types[0], ack.Failure = ledger.Reject, &ledger.Failure{Reason: "failed"}
		}
		a.acks[j.part] = append(a.acks[j.part], ack)
	}
	h.fetch(m, a, false)
}

// fetch sends a request, applies it and its response to the model, and returns the jobs if it waits.
func (h *queueHistory) fetch(m *member, a request, waits bool) (got []*queueJob) {
	h.tracef("%s sends %+v", m.id, a)
	deliver, mustAdopt := h.expect(), [2]bool{}
	var confirms [2][]func()
	for i, acks := range a.acks {
		mustAdopt[i] = len(acks) > 0 && m.lease != 0 && m.n == h.parts[i].leader
		for _, ack := range acks {
			confirms[i] = append(confirms[i], h.acknowledge(h.jobs[i][ack.First], ack, a.closes))
		}
	}
	if a.closes {
		h.closeSession(m)
	}
	then := func(r result) {
		h.tracef("%s receives %+v", m.id, r)
		for i := 0; i < len(confirms) && r.err == nil; i++ {
			for k := 0; k < len(confirms[i]) && r.ackErrs[i] == nil; k++ {
				confirms[i][k]()
			}
			if mustAdopt[i] {
				h.checkAdopted(m, h.jobs[i][a.acks[i][0].First], r.ackErrs[i])
			}
		}
		if got = deliver(m, r.deliveries); h.settings.IsExact && len(got) > a.limits.Records {
			h.fail(got[0], "%d jobs exceed the limit of the fetch", len(got))
		}
	}
	if waits {
		then(m.do(a))
	} else {
		m.begin(a, then)
	}
	return got
}

// expect is called when a request is sent. The returned function applies the deliveries of its response.
func (h *queueHistory) expect() func(*member, []delivery) []*queueJob {
	began, pauses, wasPaused, claims := time.Now(), h.pauses, h.settings.IsPaused, h.claims
	gone := h.all(func(j *queueJob) bool { return j.isGone })
	return func(m *member, deliveries []delivery) (got []*queueJob) {
		for _, d := range deliveries {
			j := h.jobs[d.part][d.offset]
			switch {
			case j == nil:
				h.fail(j, "offset %d is not a job", d.offset)
			case wasPaused && pauses == h.pauses:
				h.fail(j, "the group is paused")
			case slices.Contains(gone, j):
				h.fail(j, "the job had ended before the fetch")
			case j.isExpired(began):
				h.fail(j, "the job had expired before the fetch")
			}
			h.delivered(m, j, d.count)
			got = append(got, j)
			h.starts = append(h.starts, start{j, began, time.Now(), [2]int{claims[j.part], h.claims[j.part]}})
		}
		return got
	}
}

// fetchAndAccept runs up to the given number of jobs.
func (h *queueHistory) fetchAndAccept(m *member, records int) []*queueJob {
	var acks request
	got := h.fetch(m, request{limits: exactly(records), wait: time.Second}, true)
	for _, j := range got {
		acks.acks[j.part] = append(acks.acks[j.part],
			ledger.Ack{First: j.offset, Last: j.offset, Types: []ledger.AckType{ledger.Accept}})
	}
	h.fetch(m, acks, true)
	return got
}

// acknowledge ends a run. The returned function applies the confirmation.
func (h *queueHistory) acknowledge(j *queueJob, a ledger.Ack, closes bool) func() {
	began, claims, deliveries, retries := time.Now(), h.claims[j.part], j.deliveries, j.retries
	isCertain, later := claims == j.claims, h.jobs[j.part][j.offset+1:]
	j.worker, j.mayHaveEnded = nil, j.mayHaveEnded || a.Types[0] != ledger.Release
	return func() {
		switch {
		case !isCertain:
		case a.Types[0] != ledger.Release:
			j.isGone = true
			for _, next := range later {
				if next != nil && h.excludes(j, next) && !h.mayHaveFreedID(j) &&
					!(h.isUnique(j) && j.isExpired(time.Now())) {
					next.skippedAt = claims
				}
			}
		case a.Failure != nil && !closes && j.deliveries == deliveries && j.retries == retries && h.commands == 0:
			j.notBefore = began.Add(a.Failure.RetryAfter)
		}
	}
}

// sharesKey reports whether two jobs of a partition must run in order.
func (h *queueHistory) sharesKey(a, b *queueJob) bool {
	return h.settings.OrdersByKey && a.key != "" && a.key == b.key ||
		a.overlap == batch.OverlapWait && b.overlap == batch.OverlapWait
}

func (h *queueHistory) mayBeFinished(j *queueJob) bool {
	return j.mayHaveEnded || j.count >= h.settings.DeliveryLimit || j.isExpired(time.Now()) || h.mayBeSkipped(j) ||
		j.mayBeDuplicate && j.deliveries == 0
}

func (h *queueHistory) mayBeSkipped(j *queueJob) bool {
	return j.overlap == batch.OverlapSkip && j.deliveries == 0 && slices.ContainsFunc(h.jobs[j.part][:j.offset],
		func(old *queueJob) bool { return old != nil && h.excludes(old, j) })
}

func (h *queueHistory) delivered(m *member, j *queueJob, count int16) {
	h.checkLease(j, count)
	h.checkKeyConcurrency(j)
	for _, other := range h.all(func(other *queueJob) bool { return other.part == j.part }) {
		isRun := h.sharesSeries(other, j) && !(other.offset < j.offset && h.mayHaveFreedID(other))
		switch {
		case !isRun && !h.sharesKey(j, other):
		case other.isRunning():
			h.fail(j, "offset %d is running", other.offset)
		case other.offset > j.offset && other.deliveries > 0:
			h.fail(j, "offset %d has overtaken the job", other.offset)
		case other.offset < j.offset && !h.mayBeFinished(other):
			h.fail(j, "offset %d is unfinished", other.offset)
		case other.offset < j.offset && other.deliveries > 0 && other.isRedriven && isRun:
			h.seen["after a redriven job"]++
		case other.offset < j.offset && other.deliveries > 0 && h.isUnique(j) && isRun:
			h.seen["after its ID"]++
		case other.offset < j.offset && other.deliveries > 0:
			h.seen["after its key"]++
		}
	}
	running, limit := len(h.all((*queueJob).isRunning))+1, h.policy.Concurrency
	switch {
	case limit > 0 && (running > limit || j.isRunning()):
		h.fail(j, "%d jobs are running", running)
	case time.Now().Before(j.notBefore):
		h.fail(j, "the retry is %v early", time.Until(j.notBefore))
	case j.skippedAt == h.claims[j.part]:
		h.fail(j, "the run was appended while the previous one was unfinished")
	case j.deliveries == 0 && count > 2: // A leader may have crashed before it could send the job.
		h.fail(j, "waiting has counted as %d attempts", count-1)
	case running == limit:
		h.seen["at the concurrency limit"]++
	}
	j.deliveries, j.count, j.claims = j.deliveries+1, count, h.claims[j.part]
	j.worker, j.lockEnd, j.hasSession = m, time.Now().Add(h.settings.Lock), m.epoch > 0
}

// settle ends all faults, and lets the requests in progress finish.
func (h *queueHistory) settle() {
	h.log.Heal()
	for _, p := range h.parts {
		for _, n := range h.nodes {
			if n != p.leader {
				n.leads[p.key.Index] = 0
			}
		}
	}
	h.advance(time.Second)
	for h.commands > 0 || slices.ContainsFunc(h.members, func(m *member) bool { return m.isCalling }) {
		h.advance(time.Second)
	}
}

// probePriority checks that no broker delivers the second topic while the first has a ready job.
func (h *queueHistory) probePriority(m *member) {
	h.settle()
	urgent := h.members[slices.Index(h.nodes[:], h.parts[0].leader)]
	for range 3 { // The leader needs a session and a current fencing token.
		h.fetch(urgent, request{limits: exactly(1)}, true)
	}
	if h.parts[0].start > 0 { // A locked job whose record is deleted may suspend the partition.
		h.advance(h.settings.Lock + 2*time.Second)
	}
	h.append(h.parts[0], jobSpec{})
	h.append(h.parts[1], jobSpec{})
	h.advance(300 * time.Millisecond)
	for _, j := range h.fetch(m, request{limits: exactly(1), wait: time.Second}, true) {
		if j.part == 1 {
			h.fail(j, "the job has overtaken the urgent topic, whose state is %v", h.state(h.parts[0]))
		}
	}
	h.seen["priority probes"]++
}

// finish accepts all remaining jobs, and checks that none is lost and that the rate limit has held.
func (h *queueHistory) finish() {
	h.setPaused(false)
	h.settle()
	for rounds := 0; !h.isDone(h.parts[0]) || !h.isDone(h.parts[1]); rounds++ {
		if rounds == 2000 {
			h.fail(nil, "the group is stuck at %v and %v", h.state(h.parts[0]), h.state(h.parts[1]))
		}
		for _, m := range h.members[:2] {
			h.fetchAndAccept(m, 100)
		}
		h.advance(10 * time.Millisecond)
	}
	for _, j := range h.all(func(*queueJob) bool { return true }) {
		switch {
		case !h.mayBeFinished(j):
			h.fail(j, "the job was lost")
		case j.isGone && j.deliveries > 0:
			h.seen["accepted"]++
		case j.mayHaveEnded:
		case j.isExpired(time.Now()):
			h.seen["expired"]++
		case h.mayBeSkipped(j):
			h.seen["skipped"]++
		case j.mayBeDuplicate:
			h.seen["duplicates"]++
		}
	}
	h.checkRates()
	h.checkJobHistories()
}

func (h *queueHistory) isDone(p *partition) bool {
	got := h.progress(p)
	t := got.Totals
	if sum := t.Accepted + t.DeadLettered + t.Dropped + t.Skipped + got.State.Len(); sum != int64(got.State.Next) {
		h.fail(nil, "the totals %+v do not account for the state %v", t, got.State)
	}
	return got.State.Len() == 0 && got.State.Next == p.end
}
