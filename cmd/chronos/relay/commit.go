package relay

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// stopTimeout is how long a stop waits for the open transaction.
	stopTimeout = 10 * time.Second
	// rejectionsMax keeps a transaction within its timeout, because each one costs round trips.
	rejectionsMax = 16
)

// commit stores records together with the position that they lead to from base. A partition stops
// before a record that neither the target nor the rejected topic takes.
func (s *session) commit(ctx context.Context, base position, records []*record) error {
	assign(records, len(s.w.topics[s.Target].leaders), s.o.KeepPartitions)
	for limit := len(records); ctx.Err() == nil; { // Each repetition has fewer records.
		hadRecords := len(records) > 0
		records = s.withoutHeld(records)
		if hadRecords && len(records) == 0 {
			return nil
		}
		waves, count := [][]*record{records[:min(limit, len(records))]}, min(limit, len(records))
		if s.waits && len(s.w.topics[s.Target].leaders) > 1 {
			waves, count = wavesOf(waves[0])
		}
		next, last, copied := base.after(records[:count])
		result, err := s.transact(ctx, waves, positionKey, next)
		switch {
		case err != nil:
			return fmt.Errorf("target: %w", err)
		case len(result.blocked) > 0:
			s.holdAll(records, result.blocked)
			continue
		case result.isTooSlow:
			limit = count / 2
			continue
		}
		for _, r := range result.rejected {
			s.logger.Warn("record rejected", zap.Int32("partition", r.partition),
				zap.Int64("offset", r.offset), zap.String("topic", s.o.RejectedTopic), zap.Error(r.reason))
		}
		s.position, base, records = next, next, records[count:]
		s.status.noteCommit(next.Marks, last, copied-len(result.rejected), len(result.rejected))
		if len(records) == 0 {
			return nil
		}
		s.publishCopied()
		if len(result.rejected) <= rejectionsMax/2 {
			limit *= 2
		}
		limit = min(limit, len(records))
	}
	return ctx.Err()
}

// after returns the position that records lead to, the last record of each partition, and the
// number of those that are not skipped.
func (p position) after(records []*record) (_ position, last []*record, count int) {
	last = make([]*record, len(p.Marks))
	for _, r := range records {
		last[r.partition] = r
		if !r.isSkipped {
			count++
		}
	}
	last = slices.DeleteFunc(last, func(r *record) bool { return r == nil })
	p.Marks = slices.Clone(p.Marks)
	for _, r := range last {
		p.Marks[r.partition] = r.mark()
	}
	return p, last, count
}

// withoutHeld removes the records that wait behind a held one. If the target waits for the route,
// those are the later records of all partitions, which must keep their order.
func (s *session) withoutHeld(records []*record) []*record {
	isHeld := func(r *record) bool {
		return s.held[r.partition] != nil && r.offset >= s.held[r.partition].offset
	}
	if len(s.held) == 0 {
		return records
	} else if i := slices.IndexFunc(records, isHeld); s.waits && i >= 0 {
		return records[:i]
	}
	return slices.DeleteFunc(records, isHeld)
}

// holdAll holds the refused records. If the target waits for the route, it holds only the first,
// and stops the reader.
func (s *session) holdAll(records []*record, blocked []refusal) {
	if s.waits {
		index := func(b refusal) int { return slices.IndexFunc(records, b.isOf) }
		first := slices.MinFunc(blocked, func(a, b refusal) int { return index(a) - index(b) })
		blocked = []refusal{first}
		clear(s.held)
		s.stopReading()
	}
	for _, r := range blocked {
		s.hold(records, r)
	}
}

// isOf also recognizes the original of a copy for the rejected topic.
func (r refusal) isOf(other *record) bool {
	return r.partition == other.partition && r.offset == other.offset
}

// hold makes a partition wait at a refused record, unless it waits at an earlier one.
func (s *session) hold(records []*record, refused refusal) {
	if earlier := s.held[refused.partition]; earlier != nil && earlier.offset < refused.offset {
		return
	}
	r := *records[slices.IndexFunc(records, refused.isOf)]
	r.key, r.value = slices.Clone(r.key), slices.Clone(r.value) // They pin a fetch response.
	r.headers.Bytes = slices.Clone(r.headers.Bytes)
	s.held[r.partition] = &r
	remedy := "correct that topic's configs"
	if s.o.RejectedTopic == "" && !refused.isTemporary() {
		remedy = "to set such records aside, restart with --rejected-topic NAME"
	}
	s.status.noteRefusal(&r, fmt.Errorf("partition %d of %s waits at offset %d, which topic %s "+
		"refuses: %w; %s", r.partition, s.Source, r.offset, refused.topic, refused.reason, remedy))
}

// outcome lists the records that the rejected topic has taken, and those that no topic has taken.
type outcome struct {
	rejected, blocked []refusal
	isTooSlow         bool // It was aborted after rejectionsMax.
}

// transact writes records, and a value for the position topic. It aborts if a record is blocked,
// because later records of its partition may already be in other partitions of the target.
func (s *session) transact(
	stop context.Context, waves [][]*record, key string, value any,
) (o outcome, _ error) {
	if s.isSpent() {
		return o, errRenew
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(stop))
	defer cancel()
	if s.w.txn != nil { // Each request also has its own timeout.
		var release context.CancelFunc
		ctx, release = context.WithTimeout(ctx, transactionTimeout)
		defer release()
	}
	defer context.AfterFunc(stop, func() { s.o.Clock.AfterFunc(stopTimeout, cancel) })()
	encoded, err := json.Marshal(value)
	if err != nil {
		return o, err
	}
	now := clock.ToMs(s.o.Clock.Now())
	own := &record{key: []byte(key), value: encoded, timestamp: now}
	for own != nil || len(s.w.busy) > 0 || len(waves) > 0 {
		for ; len(s.w.busy) == 0 && len(waves) > 0; waves = waves[1:] {
			s.enqueue(waves[0])
		}
		if own != nil && (s.w.txn != nil || len(s.w.busy) == 0) { // Without a transaction, it goes last.
			s.w.enqueue(place{s.id, 0}, own)
			own = nil
		}
		refused, err := s.w.step(ctx)
		if err != nil {
			return o, err
		}
		for _, r := range refused {
			switch rejects := s.o.RejectedTopic; {
			case r.topic == s.id:
				return o, fmt.Errorf("cannot write to topic %s: %w", s.id, r.reason)
			case rejects == "" || r.topic == rejects || r.isTemporary():
				o.blocked = append(o.blocked, r)
			default:
				o.rejected = append(o.rejected, r)
				to := place{rejects, r.partition % int32(len(s.w.topics[rejects].leaders))}
				s.w.enqueue(to, r.rejected(s.Source, r.reason, now))
			}
		}
		o.isTooSlow = s.w.txn != nil && len(o.rejected) > rejectionsMax
		if len(o.blocked) > 0 || o.isTooSlow {
			return o, s.w.abort(ctx)
		}
	}
	return o, s.w.txn.end(ctx, true)
}

func (s *session) isSpent() bool { return s.w.txn != nil && s.w.txn.isSpent }

func (s *session) enqueue(records []*record) {
	for _, r := range records {
		if !r.isSkipped {
			s.w.enqueue(place{s.Target, r.target}, r)
		}
	}
}
