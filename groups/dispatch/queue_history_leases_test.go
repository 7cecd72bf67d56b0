package dispatch_test

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
)

// This file has the part of TestQueueHistories that checks leases and putting off. Workers without a
// session call Lease and Settle. Two members are the sessions of one worker, and share its lease.

// receipt is what a worker without a session knows of a delivery.
type receipt struct {
	job        *queueJob
	worker     *member // has only a lease
	deliveries int
	ends       *int // counts the settlements that end the attempt
}

// isWorkerOf reports whether m may acknowledge j.
func (m *member) isWorkerOf(j *queueJob) bool {
	return j.worker == m || j.worker != nil && m.lease != 0 && j.worker.lease == m.lease
}

// isLeased reports whether no crash or leader change may take j from its worker.
func (j *queueJob) isLeased() bool { return j.isRunning() && j.hasSession && j.worker.lease != 0 }

// endSession records that the end of m's session may have freed its jobs.
func (h *queueHistory) endSession(m *member) {
	for _, j := range h.all(m.isWorkerOf) {
		j.hasSession = false
	}
}

// closeSession records that m's worker has stopped all its jobs at that broker.
func (h *queueHistory) closeSession(m *member) {
	for _, j := range h.all(func(j *queueJob) bool { return m.isWorkerOf(j) && m.lease != 0 && m.n.leads[j.part] != 0 }) {
		j.worker = nil
	}
}

// checkAdopted checks the response to acknowledgements that a session with a lease has sent to the
// partition's leader.
func (h *queueHistory) checkAdopted(m *member, j *queueJob, err error) {
	if errors.Is(err, ledger.ErrNotHeld) {
		h.fail(j, "%s has lost a job of its lease: %v", m.id, err)
	} else if err == nil && j.claims != h.claims[j.part] {
		h.seen["adopted"]++
	}
}

// receive takes jobs as a worker without a session.
func (h *queueHistory) receive(p *partition) {
	r := &dispatch.LeaseRequest{
		Group: groupID, Partitions: []share.Partition{p.key}, Records: 1 + h.rng.IntN(4), Bytes: 1 << 20,
		Wait: time.Duration(h.rng.IntN(2)) * time.Second,
	}
	var got dispatch.Leased
	deliver := h.expect()
	h.command(p, "lease", r.Records, func(ctx context.Context, d *dispatch.Dispatcher) (err error) {
		got, err = d.Lease(ctx, r)
		return err
	}, func() {
		worker := &member{id: "a lease", lease: got.Lease, epoch: 1}
		deliveries := h.read(got.Outcomes, got.Batches, nil).deliveries
		h.tracef("lease %d receives %v", got.Lease, deliveries)
		for _, j := range deliver(worker, deliveries) {
			h.receipts = append(h.receipts, receipt{j, worker, j.deliveries, new(int)})
		}
	})
}

// report settles a recent receipt, or sometimes any.
func (h *queueHistory) report() {
	receipts := slices.DeleteFunc(slices.Clone(h.receipts), func(r receipt) bool {
		return r.job.worker != r.worker || !r.job.isRunning()
	})
	if len(receipts) == 0 || h.rng.IntN(5) == 0 {
		receipts = h.receipts
	}
	if len(receipts) == 0 {
		return
	}
	r := receipts[h.rng.IntN(len(receipts))]
	s := dispatch.Settlement{Lease: r.worker.lease, Offset: r.job.offset}
	s.Type = []ledger.AckType{ledger.Accept, ledger.Release, ledger.Release, ledger.Renew, ledger.Reject}[h.rng.IntN(5)]
	if s.Type == ledger.Release && h.rng.IntN(3) > 0 {
		s.Failure = &ledger.Failure{IsPutOff: true, RetryAfter: time.Duration(h.rng.IntN(3)) * 3 * time.Second}
	}
	var results []dispatch.Settled
	p, confirm := h.parts[r.job.part], h.settling(r, s)
	h.command(p, "settle", s, func(ctx context.Context, d *dispatch.Dispatcher) (err error) {
		results, _, err = d.Settle(ctx, groupID, p.key, []dispatch.Settlement{s})
		return err
	}, func() { confirm(results[0]) })
}

// settling applies a settlement to the model. The returned function checks and applies its result.
func (h *queueHistory) settling(r receipt, s dispatch.Settlement) func(dispatch.Settled) {
	j, began := r.job, time.Now()
	isStale, isHeld, lockEnd := j.deliveries > r.deliveries, j.worker == r.worker && j.isRunning(), j.lockEnd
	retries, isAlone := j.retries, h.commands == 0
	if !isStale && s.Type != ledger.Renew {
		j.worker, j.mayHaveEnded = nil, j.mayHaveEnded || s.Type != ledger.Release
		*r.ends++
	}
	ends := *r.ends
	return func(result dispatch.Settled) {
		isApplied := result == dispatch.Applied || result == dispatch.LastAttempt
		switch {
		case isStale && isApplied:
			h.fail(j, "an old receipt has reached a later attempt")
		case isStale:
			h.seen["stale receipts"]++
		case !isApplied:
			// A settlement may be overtaken by the next one that ends the attempt.
			if isHeld && time.Now().Before(lockEnd) && result != dispatch.Repeated && *r.ends == ends &&
				(s.Type != ledger.Renew || j.worker == r.worker) {
				h.fail(j, "the lease has lost its job: %s", result)
			}
		case s.Type == ledger.Renew && j.worker == r.worker && j.isRunning():
			if end := began.Add(h.settings.Lock); end.After(j.lockEnd) {
				j.lockEnd = end
			}
		case s.Type == ledger.Accept || s.Type == ledger.Reject:
			j.isGone = true
		case s.Failure != nil && j.deliveries == r.deliveries:
			j.isPutOff = true
			if isAlone && j.retries == retries {
				j.notBefore = began.Add(s.Failure.RetryAfter)
			}
		}
		if isApplied && j.claims != h.claims[j.part] {
			h.seen["settled at a new leader"]++
		}
	}
}

// checkLease is called before j starts with the given delivery count.
func (h *queueHistory) checkLease(j *queueJob, count int16) {
	switch {
	case j.isLeased():
		h.fail(j, "the job was taken from lease %d", j.worker.lease)
	case j.isPutOff && count > max(j.count, 2): // An interrupted delivery raises the count to 2.
		h.fail(j, "putting the job off has used an attempt")
	case j.isPutOff:
		h.seen["put off"]++
	}
	j.isPutOff = false
}
