package besidekafka

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
)

const (
	// Each wave schedules waveSize IDs under one key, and revises those of an earlier wave.
	wavesMin, waveSize, revisionLag, keys = 1000, 100, 10, 32
	waveInterval                          = 80 * time.Millisecond
	// Most revised records are due after longLead, which outlasts a fault. The others race their revision.
	shortLead, longLead = time.Second, 40 * time.Second
	runs, runInterval   = 3, time.Second
)

// promise is what the guarantees say about one value.
type promise struct {
	due   time.Time
	times int
	// witness is set if the record was cancelled or replaced. It is the value of a plain record that follows
	// that revision with the same key. If it is back before the due time, the revision was certainly in time.
	witness string
}

type arrival struct {
	read, delivered time.Time
	scheduledFor    int64
}

// traffic is a producer and a consumer that know only Kafka.
type traffic struct {
	clients
	producer  *kgo.Client
	producing sync.WaitGroup
	mayEnd    atomic.Bool
	ids       int

	mu       sync.Mutex
	promises map[string]promise
	arrivals map[string][]arrival
	failure  error
}

func startTraffic(c clients) *traffic {
	l := &traffic{
		clients: c, producer: c.open(kgo.DefaultProduceTopic("reminders.in")),
		promises: map[string]promise{}, arrivals: map[string][]arrival{},
	}
	ctx, consumer := c.t.Context(), c.consumer("reminders")
	go func() { // It ends with the test.
		for ctx.Err() == nil {
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				a := arrival{read: time.Now(), delivered: r.Timestamp}
				a.scheduledFor, _ = strconv.ParseInt(header(r, "chronos-scheduled-for"), 10, 64)
				l.mu.Lock()
				defer l.mu.Unlock()
				l.arrivals[string(r.Value)] = append(l.arrivals[string(r.Value)], a)
			})
		}
	}()
	l.producing.Go(func() {
		wave := 0
		for pace := time.Tick(waveInterval); ctx.Err() == nil && (wave < wavesMin || !l.mayEnd.Load()); wave++ {
			<-pace
			l.schedule(wave)
			if wave >= revisionLag {
				l.revise(wave - revisionLag)
			}
		}
		for i := range revisionLag {
			l.revise(wave - revisionLag + i)
		}
		l.ids = wave * waveSize
	})
	return l
}

func (l *traffic) emit(wave int, value string, p promise, headers ...string) {
	if !p.due.IsZero() {
		p.due = p.due.Truncate(time.Millisecond)
		headers = append(headers, "chronos-schedule-ts", fmt.Sprint(p.due.UnixMilli()))
	}
	l.mu.Lock()
	l.promises[value] = p
	l.mu.Unlock()
	l.producer.Produce(l.t.Context(), record(fmt.Sprint(wave%keys), value, headers...), func(_ *kgo.Record, err error) {
		if err != nil {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.failure = err
		}
	})
}

// schedule sends a wave, of which the first half will be revised, and the last tenth repeats.
func (l *traffic) schedule(wave int) {
	for i := range waveSize {
		id := fmt.Sprint(wave, "/", i)
		p := promise{due: time.Now().Add(shortLead * time.Duration(1+i%5)), times: 1}
		headers := []string{"chronos-schedule-id", id}
		if i < waveSize/2 {
			p.witness = fmt.Sprint("witness ", wave)
			if i >= waveSize/20 {
				p.due = time.Now().Add(longLead)
			}
		} else if i >= waveSize*9/10 {
			p.times = runs
			headers = append(headers, "chronos-schedule-every", runInterval.String(), "chronos-schedule-count", fmt.Sprint(runs))
		}
		l.emit(wave, id, p, headers...)
	}
}

func (l *traffic) revise(wave int) {
	for i := range waveSize / 2 {
		if id := fmt.Sprint(wave, "/", i); i%2 == 0 {
			l.emit(wave, "cancellation", promise{}, "chronos-schedule-cancel", id)
		} else {
			l.emit(wave, "new "+id, promise{due: time.Now().Add(shortLead), times: 1}, "chronos-schedule-id", id)
		}
	}
	l.emit(wave, fmt.Sprint("witness ", wave), promise{times: 1})
}

func (l *traffic) awaitValue(value string, times int) {
	l.t.Helper()
	must(l.t, harness.Eventually(patience, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if n := len(l.arrivals[value]); n < times {
			return errors.Join(l.failure, fmt.Errorf("lost: %q has arrived %d of %d times", value, n, times))
		}
		return l.failure
	}))
}

// awaitDue schedules a record for each key, and waits for them. They follow all that was due earlier.
func (l *traffic) awaitDue(due time.Time) {
	l.t.Helper()
	for key := range keys {
		l.emit(key, fmt.Sprint("marker ", due.UnixNano(), key), promise{due: due, times: 1})
	}
	for key := range keys {
		l.awaitValue(fmt.Sprint("marker ", due.UnixNano(), key), 1)
	}
}

func (l *traffic) awaitFlow() { l.awaitDue(time.Now().Add(shortLead)) }

// finish waits until every record was due, and compares the arrivals with the promises.
func (l *traffic) finish() {
	l.mayEnd.Store(true)
	l.producing.Wait()
	l.awaitDue(time.Now().Add(longLead + shortLead))
	for value, p := range l.promises {
		if p.witness == "" {
			l.awaitValue(value, p.times)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	revised, inTime, arrived := 0, 0, 0
	for value, p := range l.promises {
		if p.witness != "" {
			revised++
			if l.arrivals[p.witness][0].read.Before(p.due) {
				l.promises[value] = promise{}
				inTime++
			}
		}
	}
	for value, all := range l.arrivals {
		if err := l.promises[value].check(all); err != nil {
			l.t.Fatalf("%q %v: %+v", value, err, all)
		}
		arrived += len(all)
	}
	l.t.Logf("%d IDs, %d arrivals; %d of %d revisions were certainly in time", l.ids, arrived, inTime, revised)
	if inTime < revised*3/4 {
		l.t.Error("too few revisions were certainly in time for the run to prove that they are obeyed")
	}
}

func (p promise) check(all []arrival) error {
	if len(all) > p.times {
		return fmt.Errorf("may arrive %d times, but has arrived %d times", p.times, len(all))
	}
	for run, a := range all {
		if due := p.due.Add(time.Duration(run) * runInterval); a.read.Before(due) || a.delivered.Before(due) {
			return fmt.Errorf("has arrived before %v", due)
		}
		if run > 0 && a.scheduledFor <= all[run-1].scheduledFor {
			return errors.New("has a repeated or reordered run")
		}
	}
	return nil
}
