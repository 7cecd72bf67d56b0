package validator

import (
	"errors"
	"fmt"
)

// The validator rejects batches with these errors, and passes on the errors of package batch.
var (
	// ErrInvalidTimestamp means that a timestamp lies outside the topic's bounds.
	ErrInvalidTimestamp = errors.New("timestamp is out of the topic's range")
	// ErrKeyless is wrapped by KeylessError.
	ErrKeyless = errors.New("record without a key in a compacted topic")
)

// keylessRecordsMax bounds the records that a KeylessError lists. A request can have millions of
// small records, and the response has a message for each listed one.
const keylessRecordsMax = 100

// KeylessError rejects a batch for a compacted topic because it has records without a key.
type KeylessError struct {
	Partition string
	Count     int   // how many records have no key
	Records   []int // the batch indexes of the first such records
}

// Error returns the same message as Kafka's LogValidator.
func (e *KeylessError) Error() string {
	return fmt.Sprintf("One or more records have been rejected due to %d record errors in total: %s",
		e.Count, e.RecordMessage())
}

// RecordMessage returns the error message for each single record.
func (e *KeylessError) RecordMessage() string {
	return "Compacted topic cannot accept message without key in topic partition " +
		e.Partition + "."
}

// Unwrap gives the sentinel.
func (e *KeylessError) Unwrap() error { return ErrKeyless }
