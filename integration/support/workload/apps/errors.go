package apps

import (
	"regexp"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/workload/drivers"
)

var (
	// franzGivesUp matches the errors with which franz-go ends a transaction while a broker is down,
	// whatever the others do. kafkaproto/APIS.md tells users how to go on.
	franzGivesUp = regexp.MustCompile(`unable to dial`)
	// timedOut also matches the last refusal of a batch, which Java reports if it cannot retry.
	timedOut = regexp.MustCompile(`(?i)timed.?out|timeout|NotEnoughReplicasException`)
	digits   = regexp.MustCompile(`\d+`)
)

// causes are the reasons for errors that the test has given.
type causes struct {
	refusal              *regexp.Regexp // nil unless a limit refuses records for good
	isImpatient          bool           // the producer has a short delivery timeout
	outlastsTransactions bool           // an outage is longer than their timeouts
}

// judgeError returns what an error says about its record, and whether a producer may get it.
func judgeError(p profile, c causes, text string) (result outcome, isAllowed bool) {
	if c.refusal != nil && c.refusal.MatchString(text) {
		return discarded, true
	}
	if p.mode != drivers.Transactional {
		return uncertain, c.isImpatient && timedOut.MatchString(text)
	}
	// Each library fails the rest of a failed transaction with errors of its own.
	return uncertain, c != causes{} || franzGivesUp.MatchString(text)
}

// recordError counts an error, and reports the first of each kind that is not allowed (oracle V).
func (l *Load) recordError(p *producer, err error) outcome {
	if p.waits.Err() != nil {
		return uncertain
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.causes
	c.isImpatient = p.settings.DeliveryTimeout > 0
	result, isAllowed := judgeError(p.profile, c, err.Error())
	if result == discarded {
		l.refused = time.Now()
	}
	label := p.label() + ": " + digits.ReplaceAllString(err.Error(), "N")
	l.errors[label]++
	if !isAllowed && l.errors[label] == 1 {
		l.w.Tracker.Violation("V: %s has failed: %v", p.name, err)
	}
	return result
}
