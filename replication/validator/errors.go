package validator

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
)

// The validator rejects batches with these errors, and passes on the errors of package batch.
var (
	// ErrInvalidTimestamp means that a timestamp lies outside the topic's bounds.
	ErrInvalidTimestamp = errors.New("timestamp is out of the topic's range")
	// ErrKeyless means that a record for a compacted topic has no key.
	ErrKeyless = errors.New("record without a key in a compacted topic")
)

// keylessLead begins Kafka's message for a batch that has records without a key.
const keylessLead = "One or more records have been rejected"

// keylessError is ErrKeyless for the partition with this name.
type keylessError string

// Error returns the same message as Kafka's LogValidator.
func (e keylessError) Error() string {
	return "Compacted topic cannot accept message without key in topic partition " + string(e) + "."
}

// Unwrap gives the sentinel.
func (keylessError) Unwrap() error { return ErrKeyless }

// recordsError is the refusal of a batch, with the records that are at fault.
type recordsError struct {
	cause   error
	records []batch.RecordError
}

// Error returns the message of the cause.
func (e *recordsError) Error() string { return e.cause.Error() }

// Unwrap returns the cause, which alone decides the error code.
func (e *recordsError) Unwrap() error { return e.cause }

// BlamedRecords returns the records for which an append has refused a batch, in their order. It
// returns none if err is about the whole batch.
func BlamedRecords(err error) []batch.RecordError {
	if all, ok := errors.AsType[*recordsError](err); ok {
		return all.records
	}
	if one, ok := errors.AsType[*batch.RecordError](err); ok {
		return []batch.RecordError{*one}
	}
	return nil
}
