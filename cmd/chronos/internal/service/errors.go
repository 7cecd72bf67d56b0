package service

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
)

// Error is a refusal by the server or by a rule, as opposed to a request without a response.
type Error struct {
	Code    *kerr.Error // nil if Kafka has no code for the refusal
	Message string      // as the server or the rule has worded it
	text    string
}

// Error returns the message. That of a response is safe to print, and ends with its code's name.
func (e *Error) Error() string { return cmp.Or(e.text, e.Message) }

// Unwrap returns the Kafka error, if there is one.
func (e *Error) Unwrap() error {
	if e.Code == nil {
		return nil
	}
	return e.Code
}

// ErrMisadvertised is the cause of a request that has failed because a running broker advertises a
// wrong address. Unlike after other connection failures, no election will help.
var ErrMisadvertised = errors.New("a broker advertises a wrong address")

// IsAnswer reports whether err is an *Error or a Kafka error code, and so no connection failure.
func IsAnswer(err error) bool {
	return errors.As(err, new(*Error)) || errors.As(err, new(*kerr.Error))
}

// Errorf returns a refusal that has no Kafka error code.
func Errorf(format string, args ...any) error { return Codef(nil, format, args...) }

// Codef returns a refusal that callers treat like a Kafka error.
func Codef(code *kerr.Error, format string, args ...any) error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// ErrorOf converts the error code and the optional message of a response. It returns nil for 0.
func ErrorOf(code int16, message *string) error {
	kafkaErr := kerr.TypedErrorForCode(code)
	if kafkaErr == nil {
		return nil
	}
	e := &Error{Code: kafkaErr, Message: cmp.Or(*cmp.Or(message, new("")), kafkaErr.Description)}
	e.text = strings.TrimSuffix(output.Graphic(e.Message), ".") + " (" + kafkaErr.Message + ")"
	return e
}

// Refused is like ErrorOf, and adds the step that was tried with name, such as "create topic".
func Refused(step, name string, code int16, message *string) error {
	if code == 0 {
		return nil
	}
	if name != "" {
		step += " " + output.Visible(&name, nil)
	}
	return fmt.Errorf("cannot %s: %w", step, ErrorOf(code, message))
}
