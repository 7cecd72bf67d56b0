package dispatch_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// The routine operations of a history, and the rule that every job is accounted for.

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
		_ = h.nodes[h.rng.IntN(2)].d.Visit(groupID, p.key) // It may not lead.
		h.settle()
	}
}

func (h *history) somePartition() *partition { return h.parts[h.rng.Int32N(h.partitions)] }

// stop closes a member's session with a request that releases all its records, as franz-go does.
func (h *history) stop(m *member) {
	if m.isCalling || m.epoch == 0 {
		return
	}
	h.seen["orderly stops"]++
	h.call(m, ask{closes: true, acks: h.acksOfAll(m, ledger.Release)}, false)
}

func (h *history) acksOfAll(m *member, t ledger.AckType) (acks [2][]ledger.Ack) {
	for i, b := range h.books {
		for offset, r := range b.records {
			if at := batch.Offset(offset); r.holder == m && r.isHeld() {
				acks[i] = append(acks[i], ledger.Ack{First: at, Last: at, Types: []ledger.AckType{t}})
			}
		}
	}
	return acks
}

// expire lets retention delete some records.
func (h *history) expire(p *partition) {
	p.start += batch.Offset(h.rng.IntN(int(p.end-p.start)/2 + 1))
	h.tell("partition %d starts at %d", p.key.Index, p.start)
	for _, r := range h.books[p.key.Index].records[:p.start] {
		r.isDeleted = true
	}
}

// addPartition adds the second one, with records that share.auto.offset.reset=latest would skip.
func (h *history) addPartition() {
	if h.partitions == 1 {
		h.tell("partition 1 is added")
		h.seen["added partitions"]++
		h.partitions, h.parts[1].startsAtEnd = 2, true
		h.produce(h.parts[1])
	}
}

// scaleToZero removes all workers for a while. Visits alone must write the dead letters and count the deleted jobs.
func (h *history) scaleToZero() {
	h.tell("all workers leave")
	h.seen["periods without workers"]++
	for _, m := range h.members {
		h.stop(m)
		h.lose(m)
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
			h.pass(6 * time.Second)
		}
		if s := h.state(p); s.Start() < p.start || s.Tally(0).Dead+s.Tally(0).Held > 0 {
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
		var least, most [4]int64
		for offset, r := range h.books[i].records[:stored.State.Next] {
			if d := (delivery{part: int32(i), offset: batch.Offset(offset)}); !isOpen[d.offset] {
				h.countEnds(d, &least, &most)
			} else if r.isAccepted {
				h.fail(d, "its acceptance was confirmed, and it is unfinished")
			}
		}
		t, open := stored.Totals, stored.State.Tally(0)
		sum := open.Ready + open.Held + open.Waiting + open.Dead
		for k, n := range [...]int64{t.Accepted, t.DeadLettered, t.Dropped, t.Skipped} {
			if sum += n; n < least[k] || n > most[k] {
				h.t.Fatalf("partition %d has the totals %+v, want from %v to %v", i, t, least, most)
			}
		}
		if sum != int64(stored.State.Next) {
			h.t.Fatalf("partition %d has passed %d offsets, and accounts for %+v and %+v", i, stored.State.Next, t, open)
		}
	}
}

// countEnds counts the ways in which a record that is done can have ended: accepted, dead-lettered, dropped, skipped.
func (h *history) countEnds(d delivery, least, most *[4]int64) {
	r := h.of(d)
	isGivenUp := !h.settings.Buries && (r.mayBeRejected || r.count == h.settings.DeliveryLimit)
	var ends []int
	for k, isPossible := range [...]bool{
		r.mayBeAccepted && r.letters == 0, r.letters > 0, (r.isDeleted || isGivenUp) && !r.isAccepted && r.letters == 0,
		!r.isWanted,
	} {
		if isPossible {
			ends = append(ends, k)
			most[k]++
		}
	}
	if len(ends) == 0 {
		h.fail(d, "it is done for no reason")
	} else if len(ends) == 1 {
		least[ends[0]]++
	}
}

// loggedDrops returns the records that the log names as dropped.
func (h *history) loggedDrops() map[delivery]bool {
	named := map[delivery]bool{}
	for _, line := range h.logs.FilterMessageSnippet("dropped").All() {
		fields := line.ContextMap()
		for run := range strings.SplitSeq(fields["offsets"].(string), ",") {
			var first, last batch.Offset
			_, _ = fmt.Sscanf(run, "%d-%d", &first, &last) // A single offset has no last.
			for at := first; at <= max(first, last); at++ {
				named[delivery{part: fields["partition"].(int32), offset: at}] = true
			}
		}
	}
	return named
}
