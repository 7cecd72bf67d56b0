package validator

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// errTooManyIDs refuses the first record of a batch that has one id too many.
var errTooManyIDs = &batch.ControlError{
	Header: batch.HeaderMessageID,
	Reason: fmt.Sprintf("a batch may have at most %d message ids; send the records in smaller batches",
		dedup.BatchMax),
}

// MessageIDs takes the message ids from a batch that r has open and that has some. The error is a
// *batch.RecordError for one that is no id, or is beyond dedup.BatchMax.
func MessageIDs(r *batch.Reader, count int) (*dedup.Question, error) {
	var text []byte
	ends := make([]int, 0, min(count, dedup.BatchMax))
	err := eachMessageID(r, func(id []byte) error {
		if len(ends) == dedup.BatchMax {
			return errTooManyIDs
		}
		text = append(text, id...)
		ends = append(ends, len(text))
		return nil
	})
	if err != nil {
		return nil, err
	}
	all, from := string(text), 0
	ids := make([]string, len(ends))
	for i, end := range ends {
		ids[i], from = all[from:end], end
	}
	return dedup.NewQuestion(ids), nil
}

// eachMessageID calls fn for every message id of a batch that counts: not for those of copies.
func eachMessageID(r *batch.Reader, fn func(id []byte) error) error {
	for {
		rec, ok, err := r.Next()
		if err != nil || !ok {
			return err
		}
		control, _, err := batch.ParseControl(rec, batch.ControlNames{NoSchedules: true})
		if err == nil && control.MessageID != nil {
			err = fn(control.MessageID)
		}
		if err != nil {
			return &batch.RecordError{Index: r.Index(), Err: err}
		}
	}
}

// EachStoredID calls fn for every message id of a batch of the partition log that counted there.
func EachStoredID(b batch.Batch, fn func(id []byte) error) error {
	r, err := batch.NewReader(b, StoredBytesMax)
	if err != nil {
		return err
	}
	defer r.Close()
	if err := eachMessageID(r, fn); err != nil {
		return fmt.Errorf("message ids of the batch at offset %d: %w", b.BaseOffset(), err)
	}
	return nil
}
