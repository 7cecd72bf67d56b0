package accounts

import "github.com/twmb/franz-go/pkg/kmsg"

// Client sends all its requests to one broker. That broker applies a change before it responds, so
// the next request sees the change.
type Client struct {
	Broker kmsg.Requestor
	// ErrorOf converts the error code and message of a response. It returns nil for the code 0.
	ErrorOf func(code int16, message *string) error
}
