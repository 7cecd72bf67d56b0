package apps

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/integration/support/workload/drivers"
)

// rushFor covers an election.
const rushFor = 2 * time.Second

// Load has the applications of one cluster. Only the test's goroutine may call its methods.
type Load struct {
	w         *workload.World
	libraries []drivers.Library
	listeners []drivers.Listener
	rng       *rand.Rand
	ctx       context.Context
	cancel    context.CancelFunc
	running   sync.WaitGroup
	fleets    []*Fleet

	mu        sync.Mutex
	producers map[int]*producer // by number, from 1
	rushed    time.Time
	rush      chan struct{} // closed by the next Rush
	causes    causes
	refused   time.Time      // when a producer last got a refusal
	errors    map[string]int // how often each profile got each error
}

// New returns a load without clients. Each client will use one of the listeners. The caller must
// defer End.
func New(
	w *workload.World, seed uint64, libraries []drivers.Library, listeners []drivers.Listener,
) *Load {
	l := &Load{
		w: w, libraries: libraries, listeners: listeners, rng: rand.New(rand.NewPCG(seed, 0)),
		producers: map[int]*producer{}, rush: make(chan struct{}), errors: map[string]int{},
	}
	l.ctx, l.cancel = context.WithCancel(w.Ctx)
	return l
}

// End closes all clients without waiting for their reports.
func (l *Load) End() {
	l.cancel()
	l.running.Wait()
}

// Rush makes all producers send at once, and then quickly for a while.
func (l *Load) Rush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.rush)
	l.rushed, l.rush = time.Now(), make(chan struct{})
}

// KeepRushing prolongs a rush, or begins one after each producer's current pause.
func (l *Load) KeepRushing() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rushed = time.Now()
}

// pace reports whether the producers rush, and returns a channel that the next Rush closes.
func (l *Load) pace() (isRush bool, next <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.rushed) < rushFor, l.rush
}

func (l *Load) present() []*Fleet {
	return slices.DeleteFunc(slices.Clone(l.fleets), func(f *Fleet) bool {
		return f.stays.Err() != nil
	})
}

// Dismiss makes all fleets leave, except one. Their producers close after their last reports.
func (l *Load) Dismiss(except *Fleet) {
	for _, f := range l.fleets {
		if f != except {
			f.leave()
		}
	}
}

// CheckProgress returns an error until each client has stored or read a record that was sent after
// since, and has the reports of all its earlier records (oracle V).
func (l *Load) CheckProgress(since time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var stuck []string
	for _, f := range l.present() {
		stuck = append(stuck, f.stuck(since)...)
	}
	if len(stuck) > 0 {
		return violationf("V", "no progress since %s: %q", timeOfDay(since), stuck)
	}
	return nil
}

// CheckStalled returns an error until a record has waited for its report for the given time.
func (l *Load) CheckStalled(least time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.present() {
		for _, p := range f.producers {
			if _, oldest := p.progress(); !oldest.IsZero() && time.Since(oldest) >= least {
				return nil
			}
		}
	}
	return fmt.Errorf("no record has waited for %s, so the event has no effect", least)
}

// Claim opens a transaction with one message ID for each producer, whose next batch then has that
// ID. The brokers refuse those batches until abort is called.
func (l *Load) Claim() (abort func()) {
	holder := l.w.Client(kgo.TransactionalID("claims"))
	l.w.Must(holder.BeginTransaction())
	ids := map[*producer]string{}
	var records []*kgo.Record
	for _, f := range l.present() {
		for _, p := range f.producers {
			ids[p] = fmt.Sprint("claimed-", l.rng.Uint64())
			records = append(records,
				workload.RecordOf(f.topic, 0, history.Key{}, 0, workload.HeaderMessageID, ids[p]))
		}
	}
	l.w.ProduceAll(holder, records)
	l.mu.Lock()
	defer l.mu.Unlock()
	for p, id := range ids {
		p.claimed = id
	}
	return func() { l.w.Must(holder.EndTransaction(l.ctx, kgo.TryAbort)) }
}

// ExpectRefusals allows the errors that match a pattern. Their records must not be stored.
func (l *Load) ExpectRefusals(pattern string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.causes.refusal = regexp.MustCompile(pattern)
}

// ExpectFailedTransactions allows all errors of transactional producers.
func (l *Load) ExpectFailedTransactions() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.causes.outlastsTransactions = true
}

// CheckRefused returns an error until a producer has got an expected refusal after since.
func (l *Load) CheckRefused(since time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.refused.After(since) {
		return errors.New("no record is refused, so the event has no effect")
	}
	return nil
}
