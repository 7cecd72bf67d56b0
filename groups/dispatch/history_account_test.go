package dispatch_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file has the operational events of TestHistories, and the check that every job is accounted
// for.

func (h *history) operate(m *member) {
	switch p, kind := h.somePartition(), h.rng.IntN(10); {
	case kind < 3:
		h.stop(m)
	case kind < 5:
		h.expire(p)
	case kind < 6:
		h.scaleToZero()
	case kind < 8:
		h.addPartition()
	default:
		_ = h.nodes[h.rng.IntN(2)].d.Visit(groupID, p.key) // The broker may not be the leader.
		h.waitIdle()
	}
}

func (h *history) somePartition() *partition { return h.parts[h.rng.Int32N(h.partitions)] }

// stop closes a member's session with a request that releases all its records, as franz-go does.
func (h *history) stop(m *member) {
	if m.isCalling || m.epoch == 0 {
		return
	}
	h.seen["orderly stops"]++
	h.call(m, request{closes: true, acks: h.acksOfAll(m, ledger.Release)}, false)
}

func (h *history) acksOfAll(m *member, t ledger.AckType) (acks [2][]ledger.Ack) {
	for i, b := range h.models {
		for offset, r := range b.records {
			if at := batch.Offset(offset); r.owner == m && r.isHeld() {
				acks[i] = append(acks[i], ledger.Ack{First: at, Last: at, Types: []ledger.AckType{t}})
			}
		}
	}
	return acks
}

// expire lets retention delete some records.
func (h *history) expire(p *partition) {
	p.start += batch.Offset(h.rng.IntN(int(p.end-p.start)/2 + 1))
	h.tracef("partition %d starts at %d", p.key.Index, p.start)
	for _, r := range h.models[p.key.Index].records[:p.start] {
		r.isDeleted = true
	}
}

// addPartition adds the second partition, with records that share.auto.offset.reset=latest would
// skip.
func (h *history) addPartition() {
	if h.partitions == 1 {
		h.tracef("partition 1 is added")
		h.seen["added partitions"]++
		h.partitions, h.parts[1].startsAtEnd = 2, true
		h.produce(h.parts[1])
	}
}

// scaleToZero removes all workers for a while. Visits alone must write the dead letters and count the deleted jobs.
func (h *history) scaleToZero() {
	h.tracef("all workers leave")
	h.seen["periods without workers"]++
	for _, m := range h.members {
		h.stop(m)
		h.endSession(m)
		m.disconnect()
	}
	if h.rng.IntN(2) == 0 {
		h.crash(h.nodes[h.rng.IntN(2)])
	}
	h.heal()
	h.heartbeat(share.LeaveEpoch)
	h.expire(h.somePartition())
	for _, p := range h.parts[:h.partitions] {
		for range 3 {
			must(0, p.leader.d.Visit(groupID, p.key))
			h.advance(6 * time.Second)
		}
		if s := h.state(p); s.Start() < p.start || s.Stats(0).Dead+s.Stats(0).Acquired > 0 {
			h.t.Fatalf("without workers partition %d starts at %d, and its state is %v", p.key.Index, p.start, s)
		}
	}
	h.heartbeat(share.JoinEpoch)
}

// checkAccounts compares what the coordinator has stored with what members and the dead-letter topic have seen.
func (h *history) checkAccounts() {
	for i, p := range h.parts[:h.partitions] {
		stored, isOpen := h.progress(p), map[batch.Offset]bool{}
		for span := range stored.State.All() {
			for at := span.First; at <= span.Last; at++ {
				isOpen[at] = true
			}
		}
		var lo, hi [4]int64
		for offset, r := range h.models[i].records[:stored.State.Next] {
			if d := (delivery{part: int32(i), offset: batch.Offset(offset)}); !isOpen[d.offset] {
				h.countOutcomes(d, &lo, &hi)
			} else if r.isAccepted {
				h.fail(d, "the record is unfinished although its acceptance was confirmed")
			}
		}
		t, open := stored.Totals, stored.State.Stats(0)
		sum := open.Ready + open.Acquired + open.Waiting + open.Dead
		for k, n := range [...]int64{t.Accepted, t.DeadLettered, t.Dropped, t.Skipped} {
			sum += n
			if n < lo[k] || n > hi[k] {
				h.t.Fatalf("partition %d has the totals %+v, want from %v to %v", i, t, lo, hi)
			}
		}
		if sum != int64(stored.State.Next) {
			h.t.Fatalf("partition %d has passed %d offsets, and accounts for %+v and %+v", i, stored.State.Next, t, open)
		}
	}
}

// countOutcomes updates the lower and upper bounds of the totals (accepted, dead-lettered, dropped,
// skipped) with the possible outcomes of a finished record.
func (h *history) countOutcomes(d delivery, lo, hi *[4]int64) {
	r := h.of(d)
	isGivenUp := !h.settings.WritesDeadLetters && (r.mayBeRejected || r.count == h.settings.DeliveryLimit)
	var ends []int
	for k, isPossible := range [...]bool{
		r.mayBeAccepted && r.letters == 0, r.letters > 0, (r.isDeleted || isGivenUp) && !r.isAccepted && r.letters == 0,
		!r.isDeliverable,
	} {
		if isPossible {
			ends = append(ends, k)
			hi[k]++
		}
	}
	if len(ends) == 0 {
		h.fail(d, "the record is finished, but no outcome explains that")
	} else if len(ends) == 1 {
		lo[ends[0]]++
	}
}

// loggedDrops returns the records that log warnings report as dropped.
func (h *history) loggedDrops() map[delivery]bool {
	named := map[delivery]bool{}
	for _, line := range h.logs.FilterMessageSnippet("dropped").All() {
		fields := line.ContextMap()
		for run := range strings.SplitSeq(fields["offsets"].(string), ",") {
			var first, last batch.Offset
			_, _ = fmt.Sscanf(run, "%d-%d", &first, &last) // A single offset leaves last at 0.
			for at := first; at <= max(first, last); at++ {
				named[delivery{part: fields["partition"].(int32), offset: at}] = true
			}
		}
	}
	return named
}

func (h *history) account(d delivery, r *record, isLogged bool) {
	switch {
	case !r.isDeliverable:
	case r.letters == 0 && r.mayBeAccepted:
		h.seen["accepted"]++
	case r.letters == 0 && !isLogged:
		h.fail(d, "the record was dropped without a log warning")
	case r.letters == 0 && r.isDeleted:
		h.seen["deleted"]++
	case r.letters == 0 && h.settings.WritesDeadLetters:
		h.fail(d, "the record was neither accepted nor dead-lettered")
	case r.mayBeRejected:
		h.seen["rejected"]++
	case r.count == h.settings.DeliveryLimit:
		h.seen["exhausted"]++
	default:
		h.fail(d, "the record was lost")
	}
}
