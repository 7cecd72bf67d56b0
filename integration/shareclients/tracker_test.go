package shareclients

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
)

type recordKey struct {
	partition int32
	offset    int64
}

type delivery struct {
	member, action, value string
	count                 int
}

func (d delivery) ends() bool { return d.action == "accept" || d.action == "reject" }

// recordHistory has the deliveries and the outcome of one record.
type recordHistory struct {
	deliveries  []delivery
	confirmed   int    // delivery count of the confirmed accept or reject; 0 if there is none
	confirmedTo string // the member that received the confirmation
}

// tracker collects and checks the events that the members of a client program print, one per line:
//
//	ACTION MEMBER PARTITION OFFSET COUNT VALUE   a record was delivered
//	confirmed MEMBER PARTITION OFFSET            its accept or reject succeeded
//	refused MEMBER PARTITION OFFSET 0 ERROR      its accept or reject failed, but may have applied
//
// ACTION is accept, release, reject, renew, or drop (the member closes without an acknowledgement).
//
// Members are threads, and their clients prefetch, so lines are ordered only per member. Between
// members, the delivery counts give the order. An interrupted redelivery does not count as an
// attempt, so the next delivery has the same count.
type tracker struct {
	mu         sync.Mutex
	histories  map[recordKey]*recordHistory
	counts     map[string]int // by action, confirmation or error name
	violations []error
}

func newTracker() *tracker {
	return &tracker{histories: map[recordKey]*recordHistory{}, counts: map[string]int{}}
}

func (b *tracker) addLine(line string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var at recordKey
	var d delivery
	n, _ := fmt.Sscan(line, &d.action, &d.member, &at.partition, &at.offset, &d.count, &d.value) // n is checked below.
	s := cmp.Or(b.histories[at], &recordHistory{})
	var err error
	switch {
	case n == 4 && d.action == "confirmed":
		err = s.confirm(d.member)
	case n == 6 && d.action == "refused":
		d.action = d.value
	case n == 6:
		b.histories[at] = s
		err = s.deliver(d)
	default:
		err = errors.New("not an event")
	}
	b.counts[d.action]++
	if err = cmp.Or(err, s.checkEnd()); err != nil {
		b.violations = append(b.violations, fmt.Errorf("%q: %w; deliveries: %v", line, err, s.deliveries))
	}
}

func (s *recordHistory) deliver(d delivery) (err error) {
	for _, before := range s.deliveries {
		switch isSame := before.member == d.member; {
		case isSame && d.count < before.count:
			err = errors.New("the delivery count decreased")
		case d.member == s.confirmedTo:
			err = errors.New("redelivered to the member that received the confirmation")
		case d.count == 1 && before.count == 1 && (!isSame || before.action != "renew"):
			err = errors.New("two deliveries have the same count")
		}
	}
	s.deliveries = append(s.deliveries, d)
	return err
}

func (s *recordHistory) confirm(member string) error {
	count := 0
	for _, d := range s.deliveries {
		if d.member == member {
			count = d.count
		}
	}
	if count == 0 {
		return errors.New("the member never had the record")
	}
	// As in Kafka, a late acknowledgement succeeds if another member has accepted or rejected the
	// record in the meantime.
	for _, d := range s.deliveries {
		if d.ends() {
			count = max(count, d.count)
		}
	}
	s.confirmed, s.confirmedTo = cmp.Or(s.confirmed, count), member
	return nil
}

func (s *recordHistory) checkEnd() error {
	for _, d := range s.deliveries {
		if s.confirmed != 0 && d.count > s.confirmed {
			return fmt.Errorf("redelivered after delivery %d was confirmed", s.confirmed)
		}
	}
	return nil
}

// isEnded reports whether the last delivery was accepted or rejected.
func (s *recordHistory) isEnded() bool {
	var last delivery
	for _, d := range s.deliveries {
		if d.count > last.count || d.count == last.count && (d.ends() || d.member == last.member) {
			last = d
		}
	}
	return last.ends()
}

// unfinished returns the jobs that have not been accepted or rejected.
func (b *tracker) unfinished(jobs map[recordKey]string) (open []recordKey) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for at := range jobs {
		if s := b.histories[at]; s == nil || !s.isEnded() {
			open = append(open, at)
		}
	}
	return open
}

func (b *tracker) count(event string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.counts[event]
}

// verify returns the first violations as one error. jobs has the value of every record that must be
// delivered.
func (b *tracker) verify(jobs map[recordKey]string) error {
	const shownMax = 10
	b.mu.Lock()
	defer b.mu.Unlock()
	violations := b.violations
	for at, s := range b.histories {
		for _, d := range s.deliveries {
			if d.value != jobs[at] {
				violations = append(violations, fmt.Errorf("%v was delivered as %q, want %q", at, d.value, jobs[at]))
			}
		}
	}
	for at := range jobs {
		if s := cmp.Or(b.histories[at], &recordHistory{}); !s.isEnded() {
			violations = append(violations, fmt.Errorf("%v is lost; deliveries: %v", at, s.deliveries))
		}
	}
	if len(violations) == 0 {
		return nil
	}
	return fmt.Errorf("%d faults:\n%w", len(violations), errors.Join(violations[:min(len(violations), shownMax)]...))
}

// TestTrackerFindsViolations gives the tracker a history that violates each rule.
func TestTrackerFindsViolations(t *testing.T) {
	for want, lines := range map[string]string{
		"<nil>":             "release a 0 0 1 v,renew b 0 0 2 v,accept b 0 0 2 v,confirmed b 0 0",
		"is lost":           "accept a 0 0 1 v,release b 0 0 2 v",
		"redelivered after": "accept a 0 0 1 v,confirmed a 0 0,accept b 0 0 2 v",
		"redelivered to":    "accept a 0 0 2 v,confirmed a 0 0,accept a 0 0 2 v",
		"count decreased":   "release a 0 0 2 v,accept a 0 0 1 v",
		"same count":        "renew a 0 0 1 v,accept b 0 0 1 v",
		"never had":         "accept a 0 0 1 v,confirmed b 0 0",
		`as "undone"`:       "accept a 0 0 1 v,accept a 0 1 1 undone",
	} {
		b := newTracker()
		for line := range strings.SplitSeq(lines, ",") {
			b.addLine(line)
		}
		if got := fmt.Sprint(b.verify(map[recordKey]string{{}: "v"})); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %q", lines, got, want)
		}
	}
}
