package clientlog

import (
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/log/base/task"
)

const (
	// linesMax limits the lines per period. Summaries may use only half of them, which leaves room for
	// new events. clientLinesMax limits the immediate lines of one client per period.
	linesMax       = 60
	clientLinesMax = 15
	// kindsMax limits the number of tracked kinds.
	kindsMax = 1000
	// variantsMax is how many events of one kind are logged immediately if their causes differ in a
	// number. A user who tries several values in a row wants to see each result.
	variantsMax = 3
)

// summaryBackoff counts the periods between two summaries of one kind.
var summaryBackoff = task.NewBackoff(1, 8)

// DroppedMessage is the message of the event that counts the events which exceeded the limits.
const DroppedMessage = "more client requests were refused, " +
	"but the log rate limit dropped the details"

// limiter decides which events are logged immediately and which are summarized. It has no clock:
// its owner calls nextPeriod when a period ends.
type limiter struct {
	write func(e Event, times int64)
	kinds map[uint64]*kind // at most kindsMax
	lost  int64            // events dropped because kinds or the queue was full

	lines    int            // lines written in this period
	byClient map[Client]int // immediate lines in this period; at most linesMax entries
}

// kind is the rate-limiting state of events with the same Event.kind hash.
type kind struct {
	last       Event
	immediate  int   // lines written immediately; at most variantsMax
	suppressed int64 // events not yet reported
	wait       int   // periods between summaries; doubles after each one
	left       int   // periods until the next summary
}

func newLimiter(write func(e Event, times int64)) *limiter {
	return &limiter{write: write, kinds: map[uint64]*kind{}, byClient: map[Client]int{}}
}

// add logs e immediately if it is new and the limits allow. Otherwise it counts e for a summary.
func (b *limiter) add(e Event) {
	key := e.kind()
	k := b.kinds[key]
	if k == nil {
		if len(b.kinds) == kindsMax {
			b.lost++
			return
		}
		k = &kind{wait: summaryBackoff.Min, left: summaryBackoff.Min}
		b.kinds[key] = k
	}
	isNew := k.last.Cause != e.Cause && k.immediate < variantsMax ||
		k.immediate == 0 && k.suppressed == 0
	k.last = e
	if isNew && b.lines < linesMax && b.byClient[e.Client] < clientLinesMax {
		k.immediate++
		b.byClient[e.Client]++
		b.line(e, 1)
		return
	}
	k.suppressed++
}

// nextPeriod starts a new period. It writes the summaries that are due, and removes kinds that have
// not recurred.
func (b *limiter) nextPeriod() {
	b.lines = 0
	clear(b.byClient)
	if b.lost > 0 {
		b.line(Event{
			Level: zapcore.WarnLevel, Resource: NoResource,
			Message: DroppedMessage,
		}, b.lost)
		b.lost = 0
	}
	for key, k := range b.kinds {
		k.left--
		if k.left > 0 {
			continue
		}
		switch {
		case k.suppressed == 0:
			delete(b.kinds, key)
		case b.lines < linesMax/2:
			b.line(k.last, k.suppressed)
			k.wait = summaryBackoff.Next(k.wait)
			k.suppressed, k.left = 0, k.wait
		default:
			k.left = 1 // Retry in the next period.
		}
	}
}

// close writes the remaining summaries regardless of their backoff, within the line limit.
func (b *limiter) close() {
	for _, k := range b.kinds {
		k.left = 1
	}
	b.nextPeriod()
}

func (b *limiter) line(e Event, times int64) {
	b.lines++
	b.write(e, times)
}
