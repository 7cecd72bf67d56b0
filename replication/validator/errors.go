package validator

import (
	"errors"
	"fmt"
)

// Refusals of this package. Those of package batch pass through.
var (
	// ErrInvalidTimestamp means that a timestamp lies outside the topic's bounds.
	ErrInvalidTimestamp = errors.New("timestamp is out of the topic's range")
	// ErrKeyless is wrapped by KeylessError.
	ErrKeyless = errors.New("record without a key in a compacted topic")
)

// keylessRecordsMax bounds the records that a KeylessError names: a request of small records has
// millions, and each is answered with a sentence.
const keylessRecordsMax = 100

// KeylessError refuses a batch with records that compaction could not tell apart.
type KeylessError struct {
	Partition string
	Count     int   // how many records have no key
	Records   []int // the indexes in their batch of the first of them
}

// Error says how many records are refused, and why, in the words of Kafka's LogValidator.
func (e *KeylessError) Error() string {
	return fmt.Sprintf("One or more records have been rejected due to %d record errors in total: %s",
		e.Count, e.Sentence())
}

// Sentence is what is wrong with each of the records.
func (e *KeylessError) Sentence() string {
	return "Compacted topic cannot accept message without key in topic partition " +
		e.Partition + "."
}

// Unwrap gives the sentinel.
func (e *KeylessError) Unwrap() error { return ErrKeyless }
