package apps

import (
	"regexp"
	"time"

	"github.com/chronosdb/chronosdb/integration/workload/drivers"
)

var (
	// franzGivesUp matches the errors with which franz-go ends a transaction while a broker is down,
	// whatever the others do. kafkaproto/APIS.md tells users how to go on.
	franzGivesUp = regexp.MustCompile(`unable to dial`)
	digits       = regexp.MustCompile(`\d+`)
)

// judgeError returns what an error says about its record, and whether a producer may get it.
// refusal is nil unless a limit refuses records for good.
func judgeError(p profile, refusal *regexp.Regexp, text string) (result outcome, isAllowed bool) {
	if refusal != nil && refusal.MatchString(text) {
		return discarded, true
	}
	if p.mode != drivers.Transactional {
		return uncertain, false
	}
	// After a refusal, each library fails the rest of the transaction with errors of its own.
	return uncertain, refusal != nil || franzGivesUp.MatchString(text)
}

// recordError counts an error, and reports the first of each kind that is not allowed (oracle V).
func (l *Load) recordError(p *producer, err error) outcome {
	if l.ctx.Err() != nil {
		return uncertain
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	result, isAllowed := judgeError(p.profile, l.refusal, err.Error())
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
