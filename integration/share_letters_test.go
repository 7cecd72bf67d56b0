package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
)

const (
	lettersGoTo  = "errors.deadletterqueue.topic.name"
	takesLetters = "errors.deadletterqueue.group.enable"
)

// wantLetters waits for the letters of the group, each as "value: name=value ...". It leaves out the
// headers that all have alike, which it checks.
func (q *rawQueue) wantLetters(want ...string) {
	q.t.Helper()
	alike := map[string]string{"topic": q.name, "group": q.name, "partition": "0"}
	var got []string
	for _, r := range storedRecords(q.t, q.addr, "dlq."+q.name, len(want)) {
		words, found := fmt.Sprintf("%.10s", r.Value), 0
		for _, h := range r.Headers {
			name, isOfLetter := strings.CutPrefix(h.Key, "__dlq.errors.")
			if alike[name] == string(h.Value) {
				found++
			} else if isOfLetter && name != "topic.id" {
				words += fmt.Sprintf(" %s=%s", name, h.Value)
			}
		}
		if got = append(got, words); found != len(alike) {
			q.t.Errorf("a letter has the headers %q", r.Headers)
		}
	}
	q.is("the letters", strings.Join(got, "\n"), strings.Join(want, "\n"))
}

func rejectedAt(offset int) string {
	return fmt.Sprintf(" offset=%d delivery.count=1 message=Offset rejected by client.", offset)
}

func TestShareLettersSayWhy(t *testing.T) {
	t.Parallel()
	q := newRawQueue(t, sharedAddr(t), "share.delivery.count.limit", "2",
		"errors.deadletterqueue.copy.record.enable", "true")
	q.create("dlq."+q.name, takesLetters, "true")
	q.configure(lettersGoTo, "dlq."+q.name)
	q.put(3)
	a := q.join("a")
	q.is("the first try", a.take(3), "0-2#1")
	q.is("its end", a.says(ofOffsets(0, 2, saysReject, saysRelease, saysAccept)), "ok")
	q.is("the second try", a.take(3), "1-1#2")
	q.is("its end", a.says(ofOffsets(1, 1, saysRelease)), "ok")
	q.awaitOffsets("start 3 lag 0")
	q.wantLetters("0:"+rejectedAt(0),
		"1: offset=1 delivery.count=2 message=Offset delivery count exceeded the threshold.")
}

// TestShareLettersWait for their topic, and hold nothing up meanwhile.
func TestShareLettersWait(t *testing.T) {
	t.Parallel()
	for _, cause := range []string{"missing", "not enabled"} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			s, topic := harness.Start(t, harness.Options{}), "dlq."+topicName(t)
			a, b := twoHolders(t, s.Addr(), lettersGoTo, topic)
			if cause != "missing" {
				a.create(topic)
			}
			a.is("rejecting", a.says(ofOffsets(0, 1, saysReject), ofOffsets(2, 4, saysAccept)), "ok")
			a.is("others go on", b.take(100)+" "+b.says(ofOffsets(5, 14, saysAccept)), "10-14#1 ok")
			awaitLog(t, s, "cannot write dead letters")
			awaitLog(t, s, takesLetters)
			a.is("meanwhile", a.offsets(), "start 0 lag 0")
			if cause == "missing" {
				a.create(topic, takesLetters, "true")
			} else {
				a.is("enabling", a.set(kmsg.ConfigResourceTypeTopic, topic, takesLetters, "true"), "ok")
			}
			a.awaitOffsets("start 15 lag 0")
			a.wantLetters("0:"+rejectedAt(0), "1:"+rejectedAt(1))
		})
	}
}

func TestShareLetterIsTooLarge(t *testing.T) {
	t.Parallel()
	q := newRawQueue(t, sharedAddr(t), lettersGoTo, "dlq."+topicName(t))
	q.create("dlq."+q.name, takesLetters, "true", "max.message.bytes", "2000")
	for _, padding := range []int{0, 5000, 0} {
		q.append(q.batchOf(1, padding))
	}
	a := q.join("a")
	q.is("rejecting", a.take(3)+" "+a.says(ofOffsets(0, 2, saysReject)), "0-2#1 ok")
	q.awaitOffsets("start 3 lag 0")
	q.wantLetters("0:"+rejectedAt(0), rejectedAt(1)+" record.omitted=the dead-letter topic has refused it",
		"2:"+rejectedAt(2))
}

func TestShareLetterTopicIsCreated(t *testing.T) {
	t.Parallel()
	s := harness.Start(t, harness.Options{Args: []string{"--errors-deadletterqueue-auto-create-topics"}})
	a, _ := twoHolders(t, s.Addr(), lettersGoTo, "dlq."+topicName(t))
	a.is("rejecting", a.says(ofOffsets(0, 0, saysReject)), "ok")
	a.awaitOffsets("start 1 lag 14")
	a.wantLetters("0:" + rejectedAt(0))
}
