package schedulemodel

import (
	"fmt"
	"slices"
)

// sender tracks the order of one producer's plain records.
type sender struct {
	batches int
	seq     int // batch number of the last observed plain record
	index   int // that record's index in its batch
}

func (k *Model) senderOf(b *Batch) *sender {
	s := k.senders[b.Sender]
	if s == nil || b.Sender == nil {
		s = &sender{}
		k.senders[b.Sender] = s
	}
	return s
}

func (s *sender) nextSeq() int {
	s.batches++
	return s.batches
}

// mayBeInline reports whether a scheduled record may be written among the plain records of its
// batch. It must have only a due time: no recurrence, schedule ID or expiry.
func (r *Record) mayBeInline() bool {
	return !r.Plain && !r.recurs() && r.ID == "" && r.ExpireMs == 0 &&
		slices.ContainsFunc(r.batch.Records, func(o *Record) bool { return o.Plain })
}

// Has reports whether value belongs to a scheduled record.
func (k *Model) Has(value string) bool {
	r := k.byValue[value]
	return r != nil && !r.Plain
}

// HasPlain reports whether value belongs to a plain record of a mixed batch.
func (k *Model) HasPlain(value string) bool {
	r := k.byValue[value]
	return r != nil && r.Plain
}

// MarkPartial records that the append of b was interrupted and will not be retried. Its plain
// records may or may not have been written.
func (k *Model) MarkPartial(b *Batch) { b.partial = true }

// ObservePlain checks a record that was written directly to the partition log.
func (k *Model) ObservePlain(d Delivery) error {
	r := k.byValue[d.Value]
	if !k.SplitsBatches {
		return fmt.Errorf(
			"%w: %.20q shared a batch with scheduled records, but did not arrive as a delivery",
			ErrContent, d.Value)
	}
	if r.delivered > 0 || r.dropped {
		return fmt.Errorf("%w: %.20q", ErrTwice, d.Value)
	}
	if r.batch.lost && !r.batch.partial {
		return fmt.Errorf("%w: %.20q", ErrPhantom, d.Value)
	}
	r.delivered++
	if d.Key != r.Key || d.StampMs != r.CreatedMs || !slices.Equal(d.Headers, r.Headers) {
		return fmt.Errorf("%w: %.20q has key %q, headers %v and the timestamp %d, want %q, %v and %d",
			ErrContent,
			d.Value, d.Key, d.Headers, d.StampMs, r.Key, r.Headers, r.CreatedMs)
	}
	return k.checkProducerOrder(r)
}

// checkProducerOrder verifies that directly written records keep their producer's order.
func (k *Model) checkProducerOrder(r *Record) error {
	s, index := k.senderOf(r.batch), slices.Index(r.batch.Records, r)
	if r.batch.seq < s.seq || r.batch.seq == s.seq && index < s.index {
		return fmt.Errorf("%w: %.20q of batch %d of its producer comes after batch %d",
			ErrOrder, r.Value, r.batch.seq, s.seq)
	}
	s.seq, s.index = r.batch.seq, index
	return nil
}
