package recur

import "strconv"

// maxShownBytes limits how much client input an error quotes.
const maxShownBytes = 64

// Error reports an invalid expression or time zone. The message is meant for the user: it is
// printable and explains how to fix the input.
type Error struct {
	// Zone is set if the time zone is invalid, as opposed to the expression.
	Zone bool
	// Reason is a sentence that starts with the quoted input: `"x" has one field; write ...`.
	Reason string
}

// Error returns Reason, prefixed with the kind of input.
func (e *Error) Error() string {
	if e.Zone {
		return "time zone " + e.Reason
	}
	return "cron " + e.Reason
}

// quoted quotes client input, truncated to maxShownBytes.
func quoted(s string) string {
	if len(s) <= maxShownBytes {
		return strconv.QuoteToASCII(s)
	}
	return strconv.QuoteToASCII(s[:maxShownBytes]) + "..."
}
