package relay

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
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
	for ctx.Err() == nil { // Each repetition has fewer records.
		hadRecords := len(records) > 0
		records = slices.DeleteFunc(records, func(r *record) bool {
			return len(s.held) > 0 && s.held[r.partition] != nil && r.offset >= s.held[r.partition].offset
		})
		if hadRecords && len(records) == 0 {
			return nil
		}
		next, last, count := base, make([]*record, len(base.Marks)), 0
		for _, r := range records {
			last[r.partition] = r
			if !r.isSkipped {
				count++
			}
		}
		last = slices.DeleteFunc(last, func(r *record) bool { return r == nil })
		next.Marks = slices.Clone(base.Marks)
		for _, r := range last {
			next.Marks[r.partition] = r.mark()
		}
		result, err := s.transact(ctx, records, positionKey, next)
		if err != nil {
			return fmt.Errorf("target: %w", err)
		}
		for _, r := range result.blocked {
			s.hold(records, r)
		}
		if len(result.blocked) > 0 {
			continue
		} else if half := len(records) / 2; result.isTooSlow {
			if err := s.commit(ctx, base, records[:half]); err != nil {
				return err
			}
			base, records = s.position, records[half:]
			continue
		}
		for _, r := range result.rejected {
			s.logger.Warn("record rejected", zap.Int32("partition", r.partition),
				zap.Int64("offset", r.offset), zap.String("topic", s.o.RejectedTopic), zap.Error(r.reason))
		}
		s.position = next
		s.status.noteCommit(next.Marks, last, count-len(result.rejected), len(result.rejected))
		return nil
	}
	return ctx.Err()
}

// hold makes a partition wait at a refused record, unless it waits at an earlier one.
func (s *session) hold(records []*record, refused refusal) {
	if earlier := s.held[refused.partition]; earlier != nil && earlier.offset < refused.offset {
		return
	}
	r := *records[slices.IndexFunc(records, // The refusal may have the rejected topic's copy.
		func(r *record) bool { return r.partition == refused.partition && r.offset == refused.offset })]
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
	stop context.Context, records []*record, key string, value any,
) (o outcome, _ error) {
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
	own := &record{key: []byte(key), value: encoded, timestamp: now, codec: compression.Snappy}
	s.enqueue(records)
	for own != nil || len(s.w.busy) > 0 {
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

// enqueue chooses the partitions. The records of one source partition that have no key stay
// together, and so in order.
func (s *session) enqueue(records []*record) {
	likeJava, keyed := kgo.StickyKeyPartitioner(nil).ForTopic(""), new(kgo.Record)
	n := len(s.w.topics[s.Target].leaders)
	for _, r := range records {
		if r.isSkipped {
			continue
		}
		partition := int(r.partition) % n
		keyed.Key = r.key
		if r.key != nil && !s.o.KeepPartitions {
			partition = likeJava.Partition(keyed, n)
		}
		s.w.enqueue(place{s.Target, int32(partition)}, r)
	}
}
