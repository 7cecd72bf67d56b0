package besidekafka

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	// Each wave schedules waveSize IDs. Half of them are revised within revisionLagMax.
	waveSize, waveInterval, keys = 15, 100 * time.Millisecond, 32
	leadMax, revisionLagMax      = 6 * time.Second, 3 * time.Second
	runs                         = 3
)

// traffic is a producer and two consumers that know only Kafka.
type traffic struct {
	clients
	producer  *kgo.Client
	producing sync.WaitGroup
	mayEnd    atomic.Bool
	rng       *rand.Rand // belongs to the producing goroutine

	mu       sync.Mutex
	promises map[string]promise
	arrivals map[string][]arrival
	seen     map[string]int // counts what a consumer with the default isolation level has read
	toRevise []revision     // their originals are acknowledged
	lastAck  time.Time
	restored []period
	failure  error
}

type revision struct {
	id, key string
	at      time.Time
}

func startTraffic(c clients, seed uint64) *traffic {
	l := &traffic{
		clients: c, rng: rand.New(rand.NewPCG(seed, 0)), seen: map[string]int{},
		producer: c.open(kgo.DefaultProduceTopic("reminders.in"), kgo.MaxBufferedRecords(1<<20), kgo.UnknownTopicRetries(-1)),
		promises: map[string]promise{}, arrivals: map[string][]arrival{},
	}
	l.consume(c.consumer("reminders"), func(r *kgo.Record) {
		a := arrival{read: time.Now(), delivered: r.Timestamp}
		a.scheduledFor, _ = strconv.ParseInt(header(r, "chronos-scheduled-for"), 10, 64)
		l.arrivals[string(r.Value)] = append(l.arrivals[string(r.Value)], a)
	})
	l.consume(c.open(kgo.ConsumeTopics("reminders")), func(r *kgo.Record) { l.seen[string(r.Value)]++ })
	l.producing.Go(func() {
		for wave, pace := 0, time.Tick(waveInterval); c.t.Context().Err() == nil && !l.mayEnd.Load(); wave++ {
			<-pace
			for i := range waveSize {
				l.schedule(fmt.Sprint(wave, "/", i))
			}
			l.revise()
		}
	})
	return l
}

func (l *traffic) consume(consumer *kgo.Client, note func(*kgo.Record)) {
	go func() { // It ends with the test.
		for ctx := l.t.Context(); ctx.Err() == nil; {
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				l.mu.Lock()
				defer l.mu.Unlock()
				note(r)
			})
		}
	}()
}

// emit calls acknowledged under the lock.
func (l *traffic) emit(r *kgo.Record, p promise, acknowledged func()) {
	p.due = p.due.Truncate(time.Millisecond)
	l.mu.Lock()
	l.promises[string(r.Value)] = p
	l.mu.Unlock()
	l.producer.Produce(l.t.Context(), r, func(_ *kgo.Record, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.failure = errors.Join(l.failure, err)
		if err == nil {
			l.lastAck = time.Now()
			acknowledged()
		}
	})
}

func dueAt(due time.Time, more ...string) []string {
	return append([]string{"chronos-schedule-ts", fmt.Sprint(due.UnixMilli())}, more...)
}

func (l *traffic) upTo(d time.Duration) time.Duration {
	return time.Duration(l.rng.Int64N(d.Milliseconds())) * time.Millisecond
}

func (l *traffic) schedule(id string) {
	lead, key, kind := time.Second+l.upTo(leadMax-time.Second), fmt.Sprint(l.rng.IntN(keys)), l.rng.IntN(10)
	p, lag := promise{due: time.Now().Add(lead), times: 1}, l.upTo(revisionLagMax)
	headers := dueAt(p.due, "chronos-schedule-id", id)
	if kind%5 == 0 {
		headers[0], headers[1] = "chronos-schedule-delay", lead.String()
	} else if kind == 9 {
		p.times = runs
		headers = append(headers, "chronos-schedule-every", runInterval.String(), "chronos-schedule-count", fmt.Sprint(runs))
	}
	l.emit(record(key, id, headers...), p, func() {
		if kind < 5 {
			l.toRevise = append(l.toRevise, revision{id, key, time.Now().Add(lag)})
		}
	})
}

// revise cancels or replaces records with their own key, another key or none.
func (l *traffic) revise() {
	var now []revision
	l.mu.Lock()
	all := l.toRevise
	l.toRevise = nil
	for _, r := range all {
		if p := l.promises[r.id]; r.at.Before(time.Now()) {
			p.isRevised = true
			l.promises[r.id], now = p, append(now, r)
		} else {
			l.toRevise = append(l.toRevise, r)
		}
	}
	l.mu.Unlock()
	for _, r := range now {
		next, p := record(r.key, "cancellation", "chronos-schedule-cancel", r.id), promise{}
		if l.rng.IntN(2) == 0 {
			p = promise{due: time.Now().Add(l.upTo(leadMax)), times: 1}
			next = record(r.key, "new "+r.id, dueAt(p.due, "chronos-schedule-id", r.id)...)
		}
		next.Key = [][]byte{next.Key, []byte("other " + r.id), nil}[l.rng.IntN(3)]
		l.emit(next, p, func() {
			original := l.promises[r.id]
			original.revised = time.Now()
			l.promises[r.id] = original
		})
	}
}

// await calls check under the lock until it passes.
func (l *traffic) await(check func() error) {
	l.t.Helper()
	must(l.t, harness.Eventually(testenv.Patience, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		return errors.Join(l.failure, check())
	}))
}

// awaitOverdue returns when the records that are pending now are all due, and Kafka has
// acknowledged the revisions of half of them.
func (l *traffic) awaitOverdue() {
	until := time.Now().Add(leadMax)
	l.await(func() error {
		if l.lastAck.Before(until) {
			return errors.New("Kafka acknowledges nothing")
		}
		return nil
	})
}

// awaitDue schedules a record for each key, and waits for them. They follow all that was due earlier.
func (l *traffic) awaitDue(due time.Time) {
	l.t.Helper()
	value := func(key int) string { return fmt.Sprint("marker ", due.UnixNano(), " ", key) }
	for key := range keys {
		l.emit(record(fmt.Sprint(key), value(key), dueAt(due)...), promise{due: due, times: 1}, func() {})
	}
	for key := range keys {
		l.await(func() error {
			if len(l.arrivals[value(key)]) == 0 {
				return fmt.Errorf("%q has not arrived", value(key))
			}
			return nil
		})
	}
}

func (l *traffic) awaitFlow() { l.awaitDue(time.Now().Add(time.Second)) }

// wantNoDuplicate judges what a consumer with default settings has read.
func (l *traffic) wantNoDuplicate() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for value, n := range l.seen {
		if n > l.promises[value].times {
			l.t.Fatalf("a consumer with default settings has read %q %d times", value, n)
		}
	}
	l.t.Logf("a consumer with default settings has read %d values, and no duplicate", len(l.seen))
}

// finish waits until every record was due, and lets the oracle judge.
func (l *traffic) finish() {
	l.mayEnd.Store(true)
	l.producing.Wait()
	must(l.t, l.producer.Flush(bounded(l.t)))
	l.awaitFlow()
	l.awaitDue(time.Now().Add(leadMax + runs*runInterval))
	l.mu.Lock()
	defer l.mu.Unlock()
	inTime, wrong := 0, 0
	for value := range l.arrivals {
		if _, isKnown := l.promises[value]; !isKnown {
			l.t.Errorf("%q has arrived, but was never sent", value)
		}
	}
	for value, p := range l.promises {
		if p.isRevisedInTime() {
			inTime++
		}
		if err := p.judge(l.arrivals[value], l.restored); err != nil {
			wrong++
			if wrong <= 10 {
				l.t.Errorf("%q, due at %s, %v: %+v", value, p.due.Format(time.StampMilli), err, l.arrivals[value])
			}
		}
	}
	l.t.Logf("%d values, %d revisions in time, %d wrong", len(l.promises), inTime, wrong)
	if inTime < len(l.promises)/20 {
		l.t.Error("too few revisions were in time for the run to prove that they are obeyed")
	}
}
