package sharers

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
)

type place struct {
	partition int32
	offset    int64
}

type delivery struct {
	member, verdict, value string
	count                  int
}

func (d delivery) ends() bool { return d.verdict == "accept" || d.verdict == "reject" }

// story is what became of one record.
type story struct {
	deliveries  []delivery
	confirmed   int    // the count of the delivery whose acceptance or rejection was confirmed; 0 if none was
	confirmedTo string // the member that heard it
}

// book has what the members of a program print, a line for each event:
//
//	VERDICT MEMBER PARTITION OFFSET COUNT VALUE   a record has come; accept, release, reject, renew, or drop by closing
//	confirmed MEMBER PARTITION OFFSET             its acceptance or rejection was answered without an error
//	refused MEMBER PARTITION OFFSET 0 ERROR       with one, so it may count or not
//
// Members are threads, and their clients fetch ahead. So the order of lines holds only for each member, and between
// members the counts say which delivery was the later one. A redelivery that is interrupted is no attempt, so the next
// one has the same count.
type book struct {
	mu      sync.Mutex
	stories map[place]*story
	tally   map[string]int // of verdicts, confirmations and errors
	faults  []error
}

func newBook() *book { return &book{stories: map[place]*story{}, tally: map[string]int{}} }

func (b *book) note(line string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var at place
	var d delivery
	n, _ := fmt.Sscan(line, &d.verdict, &d.member, &at.partition, &at.offset, &d.count, &d.value) // n says it
	s := cmp.Or(b.stories[at], &story{})
	var err error
	switch {
	case n == 4 && d.verdict == "confirmed":
		err = s.confirm(d.member)
	case n == 6 && d.verdict == "refused":
		d.verdict = d.value
	case n == 6:
		b.stories[at] = s
		err = s.deliver(d)
	default:
		err = errors.New("not an event")
	}
	b.tally[d.verdict]++
	if err = cmp.Or(err, s.checkEnd()); err != nil {
		b.faults = append(b.faults, fmt.Errorf("%q: %w; deliveries: %v", line, err, s.deliveries))
	}
}

func (s *story) deliver(d delivery) (err error) {
	for _, before := range s.deliveries {
		switch isSame := before.member == d.member; {
		case isSame && d.count < before.count:
			err = errors.New("the count has fallen")
		case d.member == s.confirmedTo:
			err = errors.New("it came again to the member that has its confirmation")
		case d.count == 1 && before.count == 1 && (!isSame || before.verdict != "renew"):
			err = errors.New("two deliveries have one count")
		}
	}
	s.deliveries = append(s.deliveries, d)
	return err
}

func (s *story) confirm(member string) error {
	count := 0
	for _, d := range s.deliveries {
		if d.member == member {
			count = d.count
		}
	}
	if count == 0 {
		return errors.New("the member never had the record")
	}
	// As in Kafka, it is no error to acknowledge too late what another has ended since.
	for _, d := range s.deliveries {
		if d.ends() {
			count = max(count, d.count)
		}
	}
	s.confirmed, s.confirmedTo = cmp.Or(s.confirmed, count), member
	return nil
}

func (s *story) checkEnd() error {
	for _, d := range s.deliveries {
		if s.confirmed != 0 && d.count > s.confirmed {
			return fmt.Errorf("it came again after delivery %d was confirmed", s.confirmed)
		}
	}
	return nil
}

// isEnded says whether the last delivery was accepted or rejected.
func (s *story) isEnded() bool {
	var last delivery
	for _, d := range s.deliveries {
		if d.count > last.count || d.count == last.count && (d.ends() || d.member == last.member) {
			last = d
		}
	}
	return last.ends()
}

// open returns the records of jobs that are not ended.
func (b *book) open(jobs map[place]string) (open []place) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for at := range jobs {
		if s := b.stories[at]; s == nil || !s.isEnded() {
			open = append(open, at)
		}
	}
	return open
}

func (b *book) count(event string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tally[event]
}

// judge returns the first faults. jobs are the values of all records that are to come.
func (b *book) judge(jobs map[place]string) error {
	const shownMax = 10
	b.mu.Lock()
	defer b.mu.Unlock()
	faults := b.faults
	for at, s := range b.stories {
		for _, d := range s.deliveries {
			if d.value != jobs[at] {
				faults = append(faults, fmt.Errorf("%v came as %q, want %q", at, d.value, jobs[at]))
			}
		}
	}
	for at := range jobs {
		if s := cmp.Or(b.stories[at], &story{}); !s.isEnded() {
			faults = append(faults, fmt.Errorf("%v is lost; deliveries: %v", at, s.deliveries))
		}
	}
	if len(faults) == 0 {
		return nil
	}
	return fmt.Errorf("%d faults:\n%w", len(faults), errors.Join(faults[:min(len(faults), shownMax)]...))
}

// TestBookFindsFaults gives the book a story against each rule.
func TestBookFindsFaults(t *testing.T) {
	for want, lines := range map[string]string{
		"<nil>":        "release a 0 0 1 v,renew b 0 0 2 v,accept b 0 0 2 v,confirmed b 0 0",
		"is lost":      "accept a 0 0 1 v,release b 0 0 2 v",
		"came again":   "accept a 0 0 1 v,confirmed a 0 0,accept b 0 0 2 v",
		"again to the": "accept a 0 0 2 v,confirmed a 0 0,accept a 0 0 2 v",
		"has fallen":   "release a 0 0 2 v,accept a 0 0 1 v",
		"one count":    "renew a 0 0 1 v,accept b 0 0 1 v",
		"never had":    "accept a 0 0 1 v,confirmed b 0 0",
		`as "undone"`:  "accept a 0 0 1 v,accept a 0 1 1 undone",
	} {
		b := newBook()
		for line := range strings.SplitSeq(lines, ",") {
			b.note(line)
		}
		if got := fmt.Sprint(b.judge(map[place]string{{}: "v"})); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %q", lines, got, want)
		}
	}
}
