package ids

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

const (
	// The clients compete for liveIDs at a time. An ID is soon retired, because a later operation excuses the loss
	// of a record: assertion 2 mainly tests an ID's last records.
	liveIDs     = 6
	liveOpsMax  = 6
	totalOpsMax = 9 // including those after the ID was retired
	runInterval = 200 * time.Millisecond
	raceWaitMax = 300 * time.Millisecond
)

// plan chooses the IDs.
type plan struct {
	mu       sync.Mutex
	live     [liveIDs]*name
	retired  []*name
	names    int
	values   int
	declared int // the IDs of deployments
	// successors counts the records that jobs have sent, by ID.
	successors map[string]int
}

type name struct {
	id        string // Two IDs share the prefix that ends with the hyphen.
	ops, life int
	due       time.Time // of the latest record
	// messageIDs has the latest message ID of a put, and that of a cancellation.
	messageIDs map[idoracle.Kind]string
}

// step is an operation that a client is about to send.
type step struct {
	*idoracle.Op
	key, payload string
	// schedule has the names of the chronos-schedule headers without that prefix.
	schedule map[string]string
	// pendingFor is the least time for which a single record is pending.
	pendingFor time.Duration
	// notBefore bounds the runs of a recurring record that names its first time, or is 0.
	notBefore idoracle.Time
	// isTraced puts the value into traceHeader, because the payload is binary, or the same for several operations.
	isTraced bool
}

// pick returns an ID, and whether it was retired. By then, its jobs may be finished, dead, cleaned or tiered.
func (p *plan) pick(rng *rand.Rand, isReused bool) (n *name, isOld bool) {
	if isReused && len(p.retired) > 0 && chance(rng, 12) {
		if n = p.retired[rng.IntN(len(p.retired))]; n.ops < totalOpsMax {
			n.ops++
			return n, true
		}
	}
	slot := &p.live[rng.IntN(liveIDs)]
	if n = *slot; n == nil || n.ops >= n.life || !isReused {
		if n != nil {
			p.retired = append(p.retired, n)
		}
		n = &name{id: fmt.Sprintf("k%d-%d", p.names/2, p.names%2), life: 1 + rng.IntN(liveOpsMax)}
		n.messageIDs = map[idoracle.Kind]string{}
		*slot = n
		p.names++
	}
	n.ops++
	return n, false
}

// next plans an operation. For some cancellations, it waits until the record is about to be due.
func (r *run) next(rng *rand.Rand, door string, partition int32, onlyCancels bool) step {
	if r.has(plainRecords) && !onlyCancels && chance(rng, 25) && r.allowsPlain(door) {
		return r.plainStep(rng, door, partition)
	}
	r.plan.mu.Lock()
	n, isOld := r.plan.pick(rng, r.has(reuse))
	s := step{Op: &idoracle.Op{ID: n.id, Door: door}, key: keyIn(rng, partition)}
	if !onlyCancels {
		s.Door += fmt.Sprint(", partition ", partition)
	}
	wait := time.Until(n.due) + between(rng, -4*time.Millisecond, 2*time.Millisecond)
	// A resent cancellation matters most as an ID's last operation, because nothing else then excuses a loss.
	resendsCancel := n.messageIDs[idoracle.Cancel] != "" && n.ops >= n.life && chance(rng, 60)
	if onlyCancels || resendsCancel || n.ops > 1 && chance(rng, 25) || isOld && chance(rng, 60) {
		s.Kind, s.schedule = idoracle.Cancel, map[string]string{"cancel": n.id}
	} else {
		s.Kind, s.Value = idoracle.Put, r.plan.newValue()
		r.schedule(rng, &s)
		n.due = time.Now().Add(s.pendingFor + time.Duration(s.Rule.Count)*s.Rule.Every)
	}
	if r.has(messageIDs) && !onlyCancels && (resendsCancel || chance(rng, 45)) {
		if n.messageIDs[s.Kind] == "" || !resendsCancel && chance(rng, 40) {
			n.messageIDs[s.Kind] = fmt.Sprint(n.id, "/", n.ops)
		}
		s.MessageID = n.messageIDs[s.Kind]
	}
	r.plan.mu.Unlock()
	s.payload = r.padded(s.Value)
	if s.Kind == idoracle.Cancel && wait < raceWaitMax && chance(rng, 70) {
		time.Sleep(wait)
	}
	return s
}

func keyIn(rng *rand.Rand, partition int32) string { return fmt.Sprint("key", partition, rng.IntN(4)) }

// newPut returns a single record that is due at once. Without an ID, it gets one that no other operation has.
func (r *run) newPut(id, door string) step {
	r.plan.mu.Lock()
	defer r.plan.mu.Unlock()
	value := r.plan.newValue()
	id = cmp.Or(id, value)
	return step{
		Op:      &idoracle.Op{Kind: idoracle.Put, ID: id, Value: value, Door: door, IsImmediate: true},
		payload: r.padded(value), schedule: map[string]string{"id": id},
	}
}

func (s *step) delay(d time.Duration) {
	s.IsImmediate, s.pendingFor, s.schedule["delay"] = false, d, fmt.Sprint(d.Milliseconds(), "ms")
}

func (p *plan) newValue() string {
	p.values++
	return fmt.Sprint("v", p.values)
}

func (r *run) padded(text string) string { return text + " " + strings.Repeat(".", r.paddingBytes) }

func (r *run) schedule(rng *rand.Rand, s *step) {
	s.schedule = map[string]string{"id": s.ID}
	switch roll := rng.IntN(100); {
	case r.has(recurrence) && chance(rng, 30):
		count := []int{2, 5, 5}[rng.IntN(3)]
		every := []time.Duration{runInterval, runInterval, runInterval * 3 / 4}[rng.IntN(3)]
		s.Rule = idoracle.Rule{Timetable: every.String(), Every: every, Count: count}
		s.schedule["every"], s.schedule["count"] = every.String(), fmt.Sprint(count)
		s.setOverlap(r.overlapOf(s.ID))
		return
	case roll < 55:
	case roll < 85:
		s.pendingFor = between(rng, 5*time.Millisecond, raceWaitMax).Truncate(time.Millisecond)
	default:
		s.pendingFor = between(rng, time.Second, 4*time.Second).Truncate(time.Millisecond)
	}
	s.IsImmediate = s.pendingFor == 0
	if !s.IsImmediate || chance(rng, 70) { // An ID needs no delay.
		s.schedule["delay"] = fmt.Sprint(s.pendingFor.Milliseconds(), "ms")
	}
	if r.has(deadlines) && s.pendingFor < raceWaitMax && chance(rng, 35) {
		life := between(rng, 50*time.Millisecond, 2*time.Second)
		if chance(rng, 25) {
			life = time.Hour // It excuses no loss.
		}
		ms := time.Now().Add(s.pendingFor + life).UnixMilli()
		s.Deadline, s.schedule["expire-ts"] = r.timeOf(ms), fmt.Sprint(ms)
	}
}

// overlapOf gives all recurring records of an ID one policy, so that the runs of different records meet under it.
func (r *run) overlapOf(id string) idoracle.Overlap {
	if !r.has(overlaps) {
		return ""
	}
	return []idoracle.Overlap{"", idoracle.Wait, idoracle.Skip}[crc32.ChecksumIEEE([]byte(id))%3]
}

func (s *step) setOverlap(policy idoracle.Overlap) {
	if policy != "" {
		s.Overlap, s.schedule["overlap"] = policy, string(policy)
	}
}

// headers returns the headers that a Kafka client sends.
func (s step) headers() map[string]string {
	all := map[string]string{}
	for name, value := range s.schedule {
		all["chronos-schedule-"+name] = value
	}
	if s.MessageID != "" {
		all["chronos-message-id"] = s.MessageID
	}
	if s.isTraced {
		all[traceHeader] = s.Value
	}
	return all
}

// invoke adds operations to the history, just before they are sent. They then belong to the calling client until
// the producers have stopped.
func (r *run) invoke(stream string, steps ...step) {
	const rounding = 2 * time.Millisecond // Servers count in milliseconds.
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range steps {
		s.Sent, s.Invoked, s.Stream = now, now, stream
		s.Key, s.Digest = s.key, digestOf([]byte(s.key), []byte(s.payload))
		s.PendingUntil = cmp.Or(s.notBefore, now+s.pendingFor) - r.skewMax - rounding
		r.ops = append(r.ops, s.Op)
	}
	close(r.moreOps)
	r.moreOps = make(chan struct{})
}

func (r *run) acknowledge(steps ...step) {
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range steps {
		s.Acked = now
		if !s.isTraced { // The load goes on until the other clients have done enough.
			r.acked[s.Kind]++
		}
	}
}

// transaction is the part of the history that one transaction has sent. It is aborted unless commit is called.
type transaction struct {
	*run
	name  string
	steps []step
}

func (r *run) newTransaction() *transaction {
	return &transaction{run: r, name: fmt.Sprint("transaction ", int64(r.now()))}
}

func (x *transaction) add(partition int32, steps ...step) {
	for _, s := range steps {
		s.Transaction, s.IsAborted = x.name, true
	}
	x.invoke(fmt.Sprint(x.name, "/", partition), steps...)
	x.steps = slices.Concat(x.steps, steps)
}

// commit calls end, which sends the commit.
func (x *transaction) commit(end func() error) error {
	now := x.now()
	for _, s := range x.steps {
		s.Invoked, s.IsAborted = now, false
	}
	err := end()
	if err == nil {
		x.acknowledge(x.steps...)
	}
	return err
}

// timeout returns how long a client waits for a response. A short time abandons the request.
func (r *run) timeout(rng *rand.Rand) time.Duration {
	if r.has(abandonment) && chance(rng, 6) {
		return between(rng, 0, 4*time.Millisecond)
	}
	return requestMax
}

func (r *run) startProducers(c *crew, transactor *producer) {
	const pause = 200 * time.Millisecond
	for range 2 {
		c.add(r.newRand(), 2*pause, (&producer{run: r}).produce)
		c.add(r.newRand(), pause, r.produceOverHTTP)
	}
	c.add(r.newRand(), 2*pause, (&franz{run: r}).produce)
	if r.has(reuse) {
		c.add(r.newRand(), 2*pause, r.cancelOverHTTP)
	}
	if r.has(transactions) {
		c.add(r.newRand(), 2*pause, transactor.transact)
		c.add(r.newRand(), 4*pause, (&franz{run: r}).transact)
	}
	if r.has(extraRuns) {
		c.add(r.newRand(), pause, r.trigger)
	}
	for i := 0; i < 2 && r.has(deployments); i++ {
		c.add(r.newRand(), startPauseMax, (&application{run: r}).start)
	}
	if r.has(largeJobs) {
		c.add(r.newRand(), loadTime/2, (&largeProducer{run: r}).produce)
	}
	if r.has(pauses) {
		c.add(r.newRand(), loadTime/4, r.pause)
	}
	for _, client := range r.clients {
		c.add(r.newRand(), 2*pause, client)
	}
}
