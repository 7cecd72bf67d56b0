package dispatch_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
)

// This file has the operator's part of TestQueueHistories.

func (h *queueHistory) operate(m *member) {
	p := h.parts[h.rng.IntN(2)]
	jobs := h.all(func(j *queueJob) bool { return j.part == p.key.Index && !j.isGone })
	if len(jobs) == 0 {
		return
	}
	j := jobs[h.rng.IntN(1+h.rng.IntN(len(jobs)))]
	switch kind := h.rng.IntN(20); {
	case kind < 6:
		h.drop(p, j)
	case kind < 9:
		j.notBefore, j.retries = time.Time{}, j.retries+1
		h.command(p, "retry", j.offset, func(ctx context.Context, d *dispatch.Dispatcher) error {
			return d.RetryJob(ctx, groupID, p.key, j.offset)
		}, func() { h.seen["retried now"]++ })
	case kind < 16:
		h.cancel(p, fmt.Sprint("id ", h.rng.IntN(3)))
	case kind < 17:
		h.tracef("partition %d starts at %d", p.key.Index, j.offset)
		p.start = max(p.start, j.offset)
		for _, gone := range h.all(func(o *queueJob) bool { return o.part == j.part && o.offset < j.offset }) {
			gone.mayHaveEnded, gone.isGone = true, true
		}
	case kind < 18 || h.settings.IsPaused:
		h.seen["pauses"]++
		h.setPaused(!h.settings.IsPaused)
	case len(h.policy.Topics) > 0:
		h.probePriority(m)
	case kind == 19 && h.settings.Keys.IsFair:
		h.probeTurns(p)
	}
}

func (h *queueHistory) setPaused(on bool) {
	h.tracef("paused: %v", on)
	h.pauses++
	h.harness.setPaused(on)
}

// command starts a command at a broker that believes it leads p. It calls confirm on success.
func (h *queueHistory) command(
	p *partition, what string, target any, f func(context.Context, *dispatch.Dispatcher) error, confirm func(),
) {
	n := h.nodes[h.rng.IntN(2)]
	if n.leads[p.key.Index] == 0 {
		n = p.leader
	}
	h.tracef("%s %v of partition %d at %s", what, target, p.key.Index, n.name)
	h.commands++
	d := n.d
	go func() {
		err := f(h.t.Context(), d)
		h.events <- func() {
			h.tracef("%s %v of partition %d returns %v", what, target, p.key.Index, err)
			h.commands--
			if err == nil {
				confirm()
			} else if errors.Is(err, ledger.ErrJobState) || errors.Is(err, ledger.ErrUnknownJob) {
				h.seen["refused commands"]++
			}
		}
	}()
	h.waitIdle()
}

func (h *queueHistory) drop(p *partition, j *queueJob) {
	j.mayHaveEnded = true
	h.command(p, "drop", j.offset, func(ctx context.Context, d *dispatch.Dispatcher) error {
		return d.DropJob(ctx, groupID, p.key, j.offset)
	}, func() {
		if j.isLeased() || j.isRunning() && j.hasSession && j.claims == h.claims[j.part] {
			h.fail(j, "a job was dropped while a worker held it")
		}
		j.isGone = true
		h.seen["dropped"]++
	})
}

// cancel stores the cutoff of an ID, and tidies.
func (h *queueHistory) cancel(p *partition, id string) {
	named := h.all(func(j *queueJob) bool { return j.part == p.key.Index && j.name == id })
	var delivered []*queueJob
	for _, j := range named {
		j.mayHaveEnded, j.mayBeCancelled = true, true
		if j.deliveries > 0 {
			delivered = append(delivered, j)
		}
	}
	p.void(id, true)
	h.command(p, "cancel", id, func(ctx context.Context, d *dispatch.Dispatcher) error {
		return d.Tidy(ctx, groupID, p.key, [][]byte{[]byte(id)})
	}, func() {
		for _, j := range named {
			j.isCancelled = true
			if !j.isGone && j.deliveries == 0 {
				h.seen["cancelled in the backlog"]++
			}
			j.isGone = true
		}
		for _, j := range delivered {
			j.isGone = true
			h.seen["cancelled"]++
		}
	})
}
