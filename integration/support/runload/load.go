package runload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runoracle"
)

const (
	requestInterval, retryInterval = 50 * time.Millisecond, 200 * time.Millisecond
	lagMax                         = time.Second
	// commitsMax bounds the progress that is awaited between two faults.
	commitsMax    = 100
	violationsMax = 10
	// A busy machine gets more time to bring the runs to rest, as long as they move.
	settleTriesMax = 3
)

// Every load has these effects sooner or later, and the package's workers add ownCases.
var (
	cases = []string{
		"HTTP request", "Kafka batch", "committed transaction", "aborted transaction", "delayed start",
		"retry", "termination", "later attempt", "cancellation during a step", "signal during a step",
		"step that " + string(runoracle.Exhausts), "undo that " + string(runoracle.Succeeds),
		"undo that " + string(runoracle.Exhausts), "restart", "repetition of a consumed signal", "deploy",
		"job of a missing workflow", "job of a missing version",
	}
	ownCases = []string{
		"cancellation of children", "signal before a suspension", "commit of an old revision",
	}
)

// load is the clients, the workers, and an operator who retries stalled runs.
type load struct {
	began             time.Time
	stopClients, stop func()
}

// Start starts the load. The caller must defer Stop.
func (q *Queue) Start() {
	sending, stopSending := context.WithCancel(q.t.Context())
	working, stopWorking := context.WithCancel(q.t.Context())
	var clients, others sync.WaitGroup
	plain, closePlain := q.kafkaClient(q.sendOverKafka)
	transactional, closeTransactional := q.kafkaClient(q.sendInTransaction, kgo.TransactionalID(Topic))
	stopClients := func() {
		q.isSending.Store(false)
		stopSending()
		clients.Wait()
	}
	q.load = &load{time.Now(), stopClients, func() {
		stopWorking()
		stopClients()
		others.Wait()
		closePlain()
		closeTransactional()
	}}
	q.isSending.Store(true)
	q.locked(func() { q.lag, q.lastJob = 0, time.Now() })
	newRand := func() *rand.Rand { return rand.New(rand.NewPCG(q.rng.Uint64(), 0)) }
	repeat := func(ctx context.Context, interval time.Duration, do func(*rand.Rand)) func() {
		rng := newRand()
		return func() {
			for ticks := time.Tick(interval); ctx.Err() == nil; <-ticks {
				do(rng)
			}
		}
	}
	if q.Workers != nil {
		others.Go(repeat(working, time.Millisecond, func(rng *rand.Rand) { q.Workers(working, rng) }))
	}
	for i := 0; i < workers && q.Workers == nil; i++ {
		w := &worker{Queue: q, rng: newRand(), version: NewVersion, isRolled: i < rolledWorkers}
		others.Go(repeat(working, time.Millisecond, func(*rand.Rand) { w.work(working) }))
	}
	others.Go(repeat(working, retryInterval, q.retryStalled))
	look := func(rng *rand.Rand) { q.look(idOf(q.recent(rng)), rng) }
	for _, send := range []func(*rand.Rand){q.sendOverHTTP, plain, transactional, look} {
		clients.Go(repeat(sending, requestInterval, func(rng *rand.Rand) {
			if !q.isBehind() || chance(rng, 10) {
				send(rng)
			}
		}))
	}
}

// isBehind slows the clients down, as on a busy machine. A backlog would be worked off only after
// the faults.
func (q *Queue) isBehind() (is bool) {
	q.locked(func() { is = q.lag > lagMax || time.Since(q.lastJob) > 2*lagMax })
	return is
}

// IsSending reports whether the clients are at work. After that, the runs must come to rest.
func (q *Queue) IsSending() bool { return q.isSending.Load() }

// Stop ends the load, and logs its effects.
func (q *Queue) Stop() {
	q.load.stop()
	q.t.Log("effects:", q.Effects())
}

// Await waits until an effect has occurred often enough.
func (q *Queue) Await(effect string, want int) {
	q.t.Helper()
	q.Must("await the effect "+effect, func() error {
		if got := q.Count(effect); got < want {
			return fmt.Errorf("got %d, want %d", got, want)
		}
		return nil
	})
}

// AwaitProgress waits for some further commits.
func (q *Queue) AwaitProgress() {
	q.t.Helper()
	q.Await("commit", q.Count("commit")+1+q.rng.IntN(commitsMax))
}

// AwaitCases waits until the load has had each of its cases.
func (q *Queue) AwaitCases() {
	q.t.Helper()
	for _, effect := range cases {
		q.Await(effect, 1)
	}
	for i := 0; i < len(ownCases) && q.Workers == nil; i++ {
		q.Await(ownCases[i], 1)
	}
}

// WithoutWorkers calls fn while none of the package's workers has a job or a poll.
func (q *Queue) WithoutWorkers(fn func()) {
	q.turns.Lock()
	defer q.turns.Unlock()
	fn()
}

// Restored tells the oracle that the queue has just returned to a backup. The load must be stopped.
func (q *Queue) Restored(backupBegan, backupEnded time.Time) {
	r := runoracle.Restore{BackupBegan: backupBegan, BackupEnded: backupEnded, At: time.Now()}
	q.history.Restores = append(q.history.Restores, r)
	clear(q.frozen) // A restore requires a restart of all clients.
}

// Settle ends the load, and requires a correct history once the runs are at rest.
func (q *Queue) Settle() {
	q.t.Helper()
	ended, final := time.Now(), map[string]*runoracle.Run{}
	q.load.stopClients()
	for tries := 1; ; tries++ {
		commits := q.Count("commit")
		err := harness.Eventually(Patience, func() error { return q.judge(final) })
		if err == nil {
			break
		}
		if tries == settleTriesMax || q.Count("commit") == commits {
			q.t.Fatal("judge the history: ", err)
		}
	}
	q.load.stop()
	for _, r := range final {
		if r.State != "" {
			q.Note("run " + r.State)
		}
	}
	q.t.Logf("the load has lasted %s, and the runs have come to rest %s later",
		ended.Sub(q.load.began).Round(time.Millisecond), time.Since(ended).Round(time.Millisecond))
}

// judge reads the runs that may still change. It fails while some are at work, but a wrong response
// stays in the history.
func (q *Queue) judge(final map[string]*runoracle.Run) (err error) {
	ids := map[string]bool{}
	q.locked(func() {
		for _, r := range q.history.Requests {
			ids[r.ID] = true
		}
		for _, v := range q.history.Views {
			ids[v.ID] = true
		}
	})
	for id := range ids {
		if r := final[id]; r != nil && r.Result != nil && r.OpenChildren == 0 {
			continue
		}
		final[id], err = q.Read(q.anyBroker(q.rng), id)
		if err != nil {
			return err
		}
	}
	var violations []runoracle.Violation
	q.locked(func() {
		q.history.Final = final
		violations = runoracle.Judge(q.history)
	})
	if i := slices.IndexFunc(violations, runoracle.Violation.IsLasting); i >= 0 {
		q.t.Fatal(violations[i], "\n", q.describe(violations[i].ID))
	}
	for _, v := range violations[:min(len(violations), violationsMax)] {
		err = errors.Join(err, v)
	}
	if err != nil {
		return fmt.Errorf("%w\n%s", err, q.describe(violations[0].ID))
	}
	return nil
}

func (q *Queue) describe(id string) (text string) {
	q.locked(func() { text = q.history.Describe(id) })
	return text
}
