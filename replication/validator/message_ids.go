package validator

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// errTooManyIDs rejects the first record whose message ID exceeds the limit for one batch.
var errTooManyIDs = &batch.ControlError{
	Header: batch.HeaderMessageID,
	Reason: fmt.Sprintf("a batch may have at most %d message ids; send the records in smaller batches",
		dedup.BatchMax),
}

// MessageIDs collects the message IDs of the batch that r reads. It returns a *batch.RecordError
// for an invalid ID, or if there are more than dedup.BatchMax.
func MessageIDs(r *batch.Reader, count int) (*dedup.Query, error) {
	if _, ids := r.ListedIDs(); ids != nil && len(ids) <= dedup.BatchMax {
		return dedup.NewQuery(ids), nil
	}
	var text []byte
	ends := make([]int, 0, min(count, dedup.BatchMax))
	err := eachMessageID(r, func(c batch.Control) error {
		if len(ends) == dedup.BatchMax {
			return errTooManyIDs
		}
		text = append(text, c.MessageID...)
		ends = append(ends, len(text))
		return c.CheckNewIDs()
	})
	if err != nil {
		return nil, err
	}
	all, from := string(text), 0
	ids := make([]string, len(ends))
	for i, end := range ends {
		ids[i], from = all[from:end], end
	}
	return dedup.NewQuery(ids), nil
}

// eachMessageID calls fn for every record of a batch with a message ID, except forwarded records,
// which are not deduplicated.
func eachMessageID(r *batch.Reader, fn func(batch.Control) error) error {
	for {
		rec, ok, err := r.Next()
		if err != nil || !ok {
			return err
		}
		control, _, err := batch.ParseControl(rec, batch.ControlNames{NoSchedules: true})
		if err == nil && control.MessageID != nil {
			err = fn(control)
		}
		if err != nil {
			return &batch.RecordError{Index: r.Index(), Err: err}
		}
	}
}

// EachStoredID calls fn for every message ID that took part in deduplication in a batch of the
// partition log.
func EachStoredID(b batch.Batch, fn func(id []byte) error) error {
	r, err := batch.NewReader(b, StoredBytesMax)
	if err != nil {
		return err
	}
	defer r.Close()
	if err := eachMessageID(r, func(c batch.Control) error { return fn(c.MessageID) }); err != nil {
		return fmt.Errorf("message ids of the batch at offset %d: %w", b.BaseOffset(), err)
	}
	return nil
}
