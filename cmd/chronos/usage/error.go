package usage

import (
	"fmt"
	"strings"
)

// Error reports an invalid command line or configuration. A retry with the same input cannot
// succeed.
type Error struct{ text string }

// Error returns the message.
func (e *Error) Error() string { return e.text }

// Errorf returns an *Error with a formatted message.
func Errorf(format string, args ...any) error {
	return &Error{text: fmt.Sprintf(format, args...)}
}

// OneLine returns the message of err with all whitespace collapsed, because commands report errors
// on one line.
func OneLine(err error) string {
	return strings.Join(strings.Fields(err.Error()), " ")
}
