package batch

import (
	"errors"
	"fmt"
)

// Validation errors. Each is wrapped in a message that names the field, its value and the expected
// value.
var (
	// ErrShort: the input ends inside the batch. Reading more bytes may complete it.
	ErrShort = errors.New("batch is truncated")
	// ErrCorrupt: the length field or the CRC contradicts the bytes.
	ErrCorrupt = errors.New("batch is corrupt")
	// ErrMagic: the format is an old message set (magic 0 or 1) or unknown.
	ErrMagic = errors.New("batch format is not v2")
	// ErrTooLarge: the batch is larger than the topic's max.message.bytes.
	ErrTooLarge = errors.New("batch is too large")
	// ErrInvalid: the bytes are intact but break a rule of the format.
	ErrInvalid = errors.New("batch is invalid")
	// ErrTimestampType: a client claims LogAppendTime, which only a broker sets.
	ErrTimestampType = errors.New("a client may not set the timestamp type LogAppendTime")
)

// RecordError says which record of a batch is at fault.
type RecordError struct {
	Index int   // Index counts the records of the batch from 0.
	Err   error // Err wraps ErrInvalid, or is a *ControlError or the caller's own.
}

// Error returns the record's index and the cause.
func (e *RecordError) Error() string { return fmt.Sprintf("record %d: %v", e.Index, e.Err) }

// Unwrap returns the cause.
func (e *RecordError) Unwrap() error { return e.Err }

// ControlError reports a rejected control header. Its text is addressed to the author of the
// producer, and says what to write instead.
type ControlError struct {
	Header string // Header is the name of the header, made printable and bounded.
	Reason string // Reason is the explanation, without the header name.
}

// Error returns the header name and the reason.
func (e *ControlError) Error() string { return e.Header + ": " + e.Reason }

// invalid returns an ErrInvalid that describes the violated rule.
func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}
