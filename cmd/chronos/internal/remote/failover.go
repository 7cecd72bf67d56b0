package remote

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// headStart is how long a bootstrap broker has to respond before the next one is tried as well.
	headStart = 500 * time.Millisecond
	// attemptTimeout limits the requests to one bootstrap broker.
	attemptTimeout = 10 * time.Second
	// fallbackAfter is how long the last broker has to respond if an isolated one has responded.
	fallbackAfter = 2 * headStart
	// isolationDelay is how long a broker may fail requests before it says that it is isolated.
	isolationDelay = 2500 * time.Millisecond
)

// errIsolated accompanies a usable result from a broker that cannot reach the metadata quorum.
var errIsolated = errors.New("the broker knows no controller")

// checkContact returns errIsolated if a response comes from such a broker.
func checkContact(known *kmsg.MetadataResponse) error {
	if known.ControllerID < 0 {
		return errIsolated
	}
	return nil
}

// leavesCutOffBroker reports whether a read that has failed with err can be repeated at another
// broker. A command may have chosen its broker in the first seconds of a cut, so it chooses again
// after its first status 503. A broker that is still in contact wins again.
func (c *HTTPClient) leavesCutOffBroker(ctx context.Context, err error) bool {
	p, isProblem := errors.AsType[*httpapi.Problem](err)
	if !isProblem || p.Status != http.StatusServiceUnavailable {
		return false
	}
	a := c.addresses
	first := a.first.Load()
	if !first.isDiscovered() || len(first.Bootstrap) < 2 {
		return false
	}
	wasRechecked := a.hasRechecked.Swap(true)
	if wasRechecked || !task.Sleep(clock.Real(), isolationDelay, ctx.Done()) {
		return false
	}
	c.LeaveBroker()
	next, err := a.endpoint(ctx)
	return err == nil && next.addr != first.addr
}

// attempt is the outcome of trying the broker at one index of the bootstrap list.
type attempt[T any] struct {
	index int
	value T
	err   error
}

// firstSuccess calls try for the brokers in order, and returns the value that the first
// successful call returns. It starts the next call as soon as a call fails or has used up
// headStart. If all calls fail, the error gives the cause for each broker, or is the first
// accessError, which would usually be the same for all brokers.
//
// A call that returns errIsolated succeeds only if no other does, as with a lone survivor.
func firstSuccess[T any](
	ctx context.Context, brokers []string, try func(context.Context, string) (T, error),
) (none T, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	outcomes := make(chan attempt[T], len(brokers))
	causes := make([]error, len(brokers))
	var fallback *attempt[T]
	for started, failed := 0, 0; failed < len(brokers); {
		if index := started; index < len(brokers) {
			started++
			// The goroutine ends after attemptTimeout, or when firstSuccess returns and cancels ctx.
			go func() {
				ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
				defer cancel()
				value, err := try(ctx, brokers[index])
				if err != nil && ctx.Err() != nil {
					err = unreachableError{fmt.Errorf("no response within %s", attemptTimeout)}
				}
				outcomes <- attempt[T]{index, value, err}
			}()
		}
		wait, mayFallBack := headStart, fallback != nil && started == len(brokers)
		if mayFallBack {
			wait = fallbackAfter
		}
		timer := clock.Real().NewTimer(wait)
		select {
		case <-timer.C():
			if mayFallBack {
				return fallback.value, nil
			}
		case outcome := <-outcomes:
			timer.Stop()
			if outcome.err == nil {
				return outcome.value, nil
			}
			if fallback == nil && errors.Is(outcome.err, errIsolated) {
				fallback = &outcome
			}
			failed++
			causes[outcome.index] = fmt.Errorf("%s: %w", brokers[outcome.index], outcome.err)
		}
		if ctx.Err() != nil {
			return none, context.Cause(ctx)
		}
	}
	if fallback != nil {
		return fallback.value, nil
	}
	err := causes[0]
	for _, next := range causes[1:] {
		err = fmt.Errorf("%w; %w", err, next)
	}
	if refused, ok := errors.AsType[*accessError](err); ok {
		return none, refused
	}
	return none, err
}
