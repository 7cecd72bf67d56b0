package outbox

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

const (
	// RequestTimeout outlasts the server's wait for a leader and for its append.
	RequestTimeout = 20 * time.Second
	// stepTimeout limits a transaction with its requests, and ends before the timeouts of beginSQL.
	stepTimeout = 25 * time.Second
	// turnLength is the time after which a queue with more rows lets the others go first.
	turnLength = time.Second
)

// errNewEpoch stops a turn whose floor may hide rows, until a poll has made the lanes start over.
var errNewEpoch = errors.New("PostgreSQL has restarted or failed over, or chronos_outbox is new")

// lane is what the forwarder knows about a queue with waiting rows. Losing it costs no row.
type lane struct {
	queue string

	// During a turn, only its goroutine uses these fields.
	window     window
	hasHorizon bool
	hasFailed  bool // its last request had a problem
	// size limits the rows of a request. It outlasts a step, which may end before it has isolated a
	// bad row.
	size int
	// countsFrom is the latest Elapsed time from which the delay of a forwarded row may have counted.
	// No later row's counts from an earlier time, so equal delays end in the order of their rows.
	countsFrom time.Duration

	// Only the goroutine of Run uses these.
	isRunning bool
	floor     int64 // as in window
	woken     int64 // the lowest number that a poll has found during the turn, or notWoken
	problem   error
	retryAt   time.Duration
}

const notWoken = math.MaxInt64

func newLane(queue string, floor int64) *lane {
	return &lane{queue: queue, floor: floor, size: rowsMax, countsFrom: math.MinInt64 / 2}
}

// lower notes that a row with the number may wait.
func (l *lane) lower(seq int64) { l.floor, l.woken = min(l.floor, seq), min(l.woken, seq) }

// begin hands the lane to the goroutine of a turn.
func (l *lane) begin(p *poller) {
	l.isRunning, l.woken, l.hasHorizon = true, notWoken, p.setup.hasHorizon()
	l.window = window{epoch: p.epoch, floor: l.floor, settled: p.settled}
}

// end takes the lane back, and reports whether the turn may have missed a row that a poll has seen.
func (l *lane) end() (isWoken bool) {
	l.isRunning, l.floor = false, min(l.window.floor, l.woken)
	return l.woken != notWoken
}

// progress is the state of a queue after a step or a turn.
type progress struct {
	hasMore   bool  // further rows can be sent at once
	isEmptied bool  // no row was left
	isTaken   bool  // another forwarder has the lock
	problem   error // why the rows must wait
}

// turn forwards a queue's rows until none is left, they must wait, turnLength is over, or stop
// ends. The step in flight goes on until ctx ends.
func (f *Forwarder) turn(ctx, stop context.Context, l *lane) progress {
	for end := f.o.Clock.Elapsed() + turnLength; ; {
		p := f.step(ctx, l)
		if !p.hasMore || stop.Err() != nil || f.o.Clock.Elapsed() >= end {
			return p
		}
	}
}

// step reads, sends and deletes rows in one transaction.
func (f *Forwarder) step(ctx context.Context, l *lane) progress {
	limit := rowsMax
	if l.hasFailed {
		limit = 1 // One row finds out whether the queue is back.
	}
	var (
		isLocked bool
		epoch    string
		rows     []row
		done     result
	)
	err := f.table.transact(ctx, func(ctx context.Context, tx pgx.Tx) (err error) {
		isLocked, epoch, err = tryLock(ctx, tx, l.queue)
		if isLocked && epoch == l.window.epoch {
			rows, err = read(ctx, tx, l.queue, l.window.floor, limit)
		}
		if err != nil || len(rows) == 0 {
			return err
		}
		done = f.sendAll(ctx, l, fitting(rows))
		if err := settle(ctx, tx, l.queue, done); err != nil {
			return err
		}
		return overtake(ctx, tx, l.queue, done.stored, l.hasHorizon)
	})
	if err != nil || !isLocked {
		return progress{isTaken: err == nil, problem: err}
	}
	if epoch != l.window.epoch {
		return progress{problem: errNewEpoch}
	}
	f.forwarded.Add(int64(len(done.stored)))
	f.refused.Add(int64(len(done.refused)))
	for _, r := range done.refused {
		f.o.Logger.Warn("a row is refused, and stays in the table", zap.String("queue", l.queue),
			zap.Int64("seq", r.seq), zap.Error(r.cause))
	}
	l.hasFailed = done.problem != nil
	isEmptied := len(rows) < limit && len(done.stored)+len(done.refused) == len(rows)
	l.window.raise(rows, done, isEmptied)
	return progress{hasMore: !l.hasFailed && !isEmptied, isEmptied: isEmptied, problem: done.problem}
}

// result is what has become of the rows of a step. The other rows still wait.
type result struct {
	stored  []record
	refused []refusal
	problem error
}

// ended returns the ascending numbers of the rows that no longer wait.
func (done result) ended() []int64 {
	all := make([]int64, 0, len(done.stored)+len(done.refused))
	for i := range done.stored {
		all = append(all, done.stored[i].seq)
	}
	for i := range done.refused {
		all = append(all, done.refused[i].seq)
	}
	slices.Sort(all)
	return all
}

type refusal struct {
	record
	cause error
}

// sendAll sends one request after the other, and begins none after turnLength.
func (f *Forwarder) sendAll(ctx context.Context, l *lane, rows []row) (done result) {
	end := f.o.Clock.Elapsed() + turnLength
	for len(rows) > 0 && done.problem == nil && f.o.Clock.Elapsed() < end {
		q := newRequest(l.queue, rows[:min(l.size, len(rows))], f.o.Clock.Elapsed()-l.countsFrom)
		o := f.send(ctx, l, &q)
		done.stored, done.problem = append(done.stored, o.stored...), o.problem
		rows = rows[len(q.records):]
		switch {
		case o.invalid == nil:
			l.size = min(2*l.size, rowsMax)
		case len(q.records) == 1:
			done.refused = append(done.refused, refusal{q.records[0], o.invalid})
		default: // Halving finds the culprit.
			rows, l.size = append(o.failed, rows...), len(q.records)/2
		}
	}
	// The partitions of a request fail separately, so a later row may have been stored first.
	slices.SortFunc(done.stored, func(a, b record) int { return cmp.Compare(a.seq, b.seq) })
	return done
}

func (f *Forwarder) send(ctx context.Context, l *lane, q *request) outcome {
	if q.invalid != nil {
		return outcome{invalid: q.invalid}
	}
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout) // This includes the search for a broker.
	defer cancel()
	var response httpapi.Produced
	path := "/v1/queues/" + l.queue + "/records" // A valid name needs no escaping.
	err := f.o.Server.Call(ctx, http.MethodPost, path, remote.JSON(q.body), &response)
	o := q.outcomeOf(response.Receipts, err)
	if len(o.stored) > 0 {
		l.countsFrom = f.o.Clock.Elapsed() - q.waited
		f.learnBrokers.Do(func() { f.o.Server.LearnBrokers(ctx) })
	}
	return o
}
