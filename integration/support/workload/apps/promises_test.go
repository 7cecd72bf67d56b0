package apps

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// The operations of a story, by number.
const (
	firstPlain = iota
	secondPlain
	delayed
	original
	duplicate
	kept
	cancelled
	cancels
	replaced
	replaces
)

// The times of a story, in seconds.
const informedAt, sentAt, reportedAt, releasedAt = 10, 11, 12, 100

func second(n int64) time.Time { return time.Unix(n, 0) }

// story is a correct history of one producer in one partition, which a test case then changes.
type story struct {
	ops         []*operation
	log         []int // the numbers of the stored operations
	stampMs     int64
	renumbers   bool
	lastSession session // of the last record of the story
	lastEpoch   int32   // of another producer's record after the story; its record before has epoch 0
}

func newStory() *story {
	s := &story{log: []int{firstPlain, secondPlain, delayed, original, kept, replaces}, stampMs: releasedAt * 1000}
	kinds := []kind{plain, plain, scheduled, message, message, reminder, reminder, cancellation, reminder, reminder}
	for n, k := range kinds {
		s.ops = append(s.ops, &operation{
			Producer: 1, Number: n, kind: k, outcome: stored, offset: -1,
			informed: second(informedAt), sent: second(sentAt), reported: second(reportedAt),
		})
	}
	s.ops[delayed].DueMs = reportedAt * 1000
	s.ops[duplicate].Key, s.ops[duplicate].Partition = s.ops[original].Key, 1
	s.ops[cancels].ends, s.ops[replaces].ends = s.ops[cancelled], s.ops[replaced]
	return s
}

// violated returns the letters of the oracles that reject the story.
func (s *story) violated(isIdempotent bool) string {
	var log []entry
	store := func(o *operation, epoch int32) {
		log = append(log, entry{
			epoch: epoch,
			Key:   o.Key, Partition: o.Partition, Offset: int64(len(log)), DueMs: o.DueMs, StampMs: s.stampMs,
		})
	}
	witness := &ledger{isIdempotent: true}
	for n, at := range []time.Time{second(informedAt - 1), second(releasedAt)} {
		witness.operations = append(witness.operations, &operation{
			Producer: 2, Number: n,
			kind: plain, outcome: stored, offset: -1, sent: at, reported: at,
		})
	}
	store(witness.operations[0], 0)
	for _, n := range s.log {
		store(s.ops[n], 0)
	}
	log[len(log)-1].session = s.lastSession
	store(witness.operations[1], s.lastEpoch)
	author := &ledger{isIdempotent: isIdempotent, renumbers: s.renumbers && isIdempotent, operations: s.ops}
	ledgers := map[int]*ledger{1: author, 2: witness}
	return lettersOf(errors.Join(newEvidence(ledgers, log, releasedAt*1000).judgeProducers()...))
}

func lettersOf(err error) string {
	found := regexp.MustCompile(`(?m)^[A-Z]:`).FindAllString(fmt.Sprint(err), -1)
	return strings.ReplaceAll(strings.Join(found, ""), ":", "")
}

type edits []func(*story)

func (e edits) story() *story {
	s := newStory()
	for _, edit := range e {
		edit(s)
	}
	return s
}

func add(n int) func(*story) { return func(s *story) { s.log = append(s.log, n) } }

func drop(n int) func(*story) {
	return func(s *story) { s.log = slices.DeleteFunc(s.log, func(m int) bool { return m == n }) }
}

func tell(n int, result outcome) func(*story) { return func(s *story) { s.ops[n].outcome = result } }

func TestProducerOracles(t *testing.T) {
	failover := func(s *story) { s.lastEpoch++ }
	stale := func(s *story) { s.ops[cancelled].informed = second(informedAt - 2) }
	timeout := func(s *story) { s.ops[cancelled].reported = second(sentAt).Add(requestTimeout) }
	awaited := func(s *story) { s.ops[cancels].sent = second(reportedAt + 1) }
	slow := func(s *story) { s.ops[cancels].reported = second(releasedAt - 1) }
	impatient := func(s *story) { s.renumbers = true }
	renumbers := func(s *story) { s.renumbers, s.lastSession.epoch = true, 1 }
	empty := func(s *story) { s.log = nil }
	commitFails := func(s *story) {
		for _, o := range s.ops {
			o.begins, o.outcome = s.ops[0], uncertain
		}
	}
	for _, c := range []struct {
		name          string
		edits         edits
		with, without string // the violated oracles with and without idempotence
	}{
		{"correct", nil, "", ""},
		{"plain record lost", edits{drop(firstPlain)}, "L", "L"},
		{"scheduled record lost", edits{drop(delayed)}, "L", "L"},
		{"reminder lost in a failover", edits{drop(kept), failover}, "L", "L"},
		{"replacement lost in a failover", edits{drop(replaces), failover}, "L", "L"},
		{"message ID lost", edits{drop(original)}, "L", "L"},
		{"message ID in its other partition", edits{drop(original), add(duplicate)}, "", ""},
		{"message ID doubled", edits{add(duplicate)}, "D", "D"},
		{"reminder doubled", edits{add(kept)}, "D", "D"},
		{"plain record doubled", edits{add(secondPlain)}, "D", ""},
		{"it is doubled while another times out", edits{add(secondPlain), tell(kept, uncertain)}, "D", ""},
		{"it is renumbered while another times out", edits{add(firstPlain), tell(kept, uncertain), renumbers}, "", ""},
		{"it is doubled in one epoch", edits{add(firstPlain), tell(kept, uncertain), impatient}, "D", ""},
		{"it is renumbered without a timeout", edits{add(firstPlain), renumbers}, "DO", ""},
		{"message ID renumbered", edits{add(duplicate), tell(kept, uncertain), renumbers}, "D", "D"},
		{"scheduled record doubled", edits{add(delayed)}, "D", ""},
		{"plain records swapped", edits{drop(firstPlain), add(firstPlain)}, "O", ""},
		{"right offset", edits{func(s *story) { s.ops[firstPlain].offset = 1 }}, "", ""},
		{"wrong offset", edits{func(s *story) { s.ops[firstPlain].offset = 2 }}, "O", "O"},
		{"reminder early", edits{func(s *story) { s.stampMs-- }}, "S", "S"},
		{"scheduled record early", edits{func(s *story) { s.ops[delayed].DueMs = s.stampMs + 1 }}, "S", "S"},
		{"unknown producer", edits{func(s *story) { s.ops[kept].Producer = 0 }, tell(kept, uncertain)}, "P", "P"},
		{"refused and stored", edits{tell(kept, discarded)}, "P", "P"},
		{"refused and absent", edits{tell(kept, discarded), drop(kept)}, "", ""},
		{"uncertain and stored", edits{tell(kept, uncertain)}, "", ""},
		{"uncertain and absent", edits{tell(kept, uncertain), drop(kept)}, "", ""},
		{"refused cancellation works", edits{tell(cancels, discarded)}, "L", "L"},
		{"cancellation visible", edits{add(cancels)}, "P", "P"},
		{"cancellation overtakes", edits{add(cancelled)}, "P", "P"},
		{"it overtakes in a failover", edits{add(cancelled), failover}, "P", ""},
		{"it overtakes with stale metadata", edits{add(cancelled), stale}, "P", ""},
		{"it overtakes after a timeout", edits{add(cancelled), timeout}, "P", ""},
		{"it misses a reported reminder", edits{add(cancelled), failover, awaited}, "P", "P"},
		{"a slow one misses a reported reminder", edits{add(cancelled), awaited, slow}, "P", "P"},
		{"it overtakes while another record times out", edits{add(cancelled), tell(kept, uncertain)}, "P", ""},
		{"it overtakes a reminder without a report", edits{add(cancelled), tell(cancelled, outstanding)}, "P", ""},
		{"failed commit stores all", edits{commitFails}, "", ""},
		{"failed commit stores nothing", edits{commitFails, empty}, "", ""},
		{"failed commit loses a reminder", edits{commitFails, drop(kept)}, "L", "L"},
		{"failed commit loses a cancellation", edits{commitFails, add(cancelled)}, "P", "P"},
		{"replacement overtakes", edits{add(replaced), drop(replaces)}, "P", "P"},
		{"replacement overtakes in a failover", edits{add(replaced), drop(replaces), failover}, "P", ""},
		{"replacement leaves both", edits{add(replaced), failover}, "DP", "D"},
	} {
		with, without := c.edits.story().violated(true), c.edits.story().violated(false)
		if with != c.with || without != c.without {
			t.Errorf("%s: violates %q with idempotence and %q without, want %q and %q", c.name, with, without,
				c.with, c.without)
		}
	}
}

// A digit stands for the record at that offset. Offset 2 is aborted, offset 5 has another value,
// and offset 6 is not due.
func TestConsumerOracle(t *testing.T) {
	log := []entry{{}, {}, {}, {}, {value: "changed"}, {DueMs: 1}}
	for i, offset := range []int64{0, 1, 3, 4, 5, 6} {
		log[i].Offset = offset
	}
	for _, c := range []struct{ offsets, member, other string }{
		{"0134", "", ""},
		{"34", "L", ""},
		{"013134", "", "D"},
		{"011", "", "D"},
		{"014", "L", "L"},
		{"012", "P", "P"},
		{"01345", "P", "P"},
		{"6", "L", "S"},
	} {
		var records []arrival
		for _, digit := range c.offsets {
			records = append(records, arrival{Offset: int64(digit - '0')})
		}
		for isMember, want := range map[bool]string{true: c.member, false: c.other} {
			err := newEvidence(nil, log, 0).judgeConsumer(&consumer{isMember: isMember, records: records})
			if lettersOf(err) != want {
				t.Errorf("reading %s (in a group: %t): got %v, want the oracle %q", c.offsets, isMember, err, want)
			}
		}
	}
}

func TestOutstandingRecordHoldsUpProgress(t *testing.T) {
	p := &producer{operations: []*operation{
		{sent: second(1), outcome: stored}, {sent: second(3)}, {sent: second(4), outcome: stored},
	}}
	f := &Fleet{producers: []*producer{p}}
	if len(f.stuck(second(2))) == 0 {
		t.Error("a later record hides one without a report")
	}
	p.operations[1].outcome = stored
	if len(f.stuck(second(2))) > 0 {
		t.Error("a producer with all its reports counts as stuck")
	}
}
