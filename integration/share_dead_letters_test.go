package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	dlqTopicConfig  = "errors.deadletterqueue.topic.name"
	dlqEnableConfig = "errors.deadletterqueue.group.enable"
)

// wantDeadLetters waits for the group's dead letters and compares each in the form "value
// name=value ...". The headers that all dead letters share are checked separately and omitted from
// that form.
func (q *rawQueue) wantDeadLetters(want ...string) {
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
			q.t.Errorf("a dead letter has the headers %q", r.Headers)
		}
	}
	q.expect("the dead letters", strings.Join(got, "\n"), strings.Join(want, "\n"))
}

func rejectedAt(offset int) string {
	return fmt.Sprintf(" offset=%d delivery.count=1 message=Offset rejected by client.", offset)
}

func TestShareLettersSayWhy(t *testing.T) {
	harness.Parallel(t)
	q := newRawQueue(t, sharedAddr(t), "share.delivery.count.limit", "2",
		"errors.deadletterqueue.copy.record.enable", "true")
	q.create("dlq."+q.name, dlqEnableConfig, "true")
	q.configure(dlqTopicConfig, "dlq."+q.name)
	q.put(3)
	a := q.join("a")
	q.expect("the first try", a.acquire(3), "0-2#1")
	q.expect("its acknowledgement", a.ack(ackRange(0, 2, ackReject, ackRelease, ackAccept)), "ok")
	q.expect("the second try", a.acquire(3), "1-1#2")
	q.expect("its acknowledgement", a.ack(ackRange(1, 1, ackRelease)), "ok")
	q.awaitOffsets("start 3 lag 0")
	q.wantDeadLetters("0:"+rejectedAt(0),
		"1: offset=1 delivery.count=2 message=Offset delivery count exceeded the threshold.")
}

// TestShareLettersWait checks that dead letters wait until their topic is usable, without blocking
// other records.
func TestShareLettersWait(t *testing.T) {
	harness.Parallel(t)
	for _, cause := range []string{"missing", "not enabled"} {
		t.Run(cause, func(t *testing.T) {
			harness.Parallel(t)
			s, topic := harness.Start(t, harness.Options{}), "dlq."+topicName(t)
			a, b := twoOwners(t, s.Addr(), dlqTopicConfig, topic)
			if cause != "missing" {
				a.create(topic)
			}
			a.expect("rejecting", a.ack(ackRange(0, 1, ackReject), ackRange(2, 4, ackAccept)), "ok")
			a.expect("other records are delivered", b.acquire(100)+" "+b.ack(ackRange(5, 14, ackAccept)), "10-14#1 ok")
			awaitLog(t, s, "cannot write dead letters")
			awaitLog(t, s, dlqEnableConfig)
			a.expect("meanwhile", a.offsets(), "start 0 lag 0")
			if cause == "missing" {
				a.create(topic, dlqEnableConfig, "true")
			} else {
				a.expect("enabling", a.set(kmsg.ConfigResourceTypeTopic, topic, dlqEnableConfig, "true"), "ok")
			}
			a.awaitOffsets("start 15 lag 0")
			a.wantDeadLetters("0:"+rejectedAt(0), "1:"+rejectedAt(1))
		})
	}
}

func TestShareLetterExceedsTheLimitOfItsTopic(t *testing.T) {
	harness.Parallel(t)
	q := newRawQueue(t, sharedAddr(t), dlqTopicConfig, "dlq."+topicName(t))
	q.create("dlq."+q.name, dlqEnableConfig, "true", "max.message.bytes", "2000")
	for _, padding := range []int{0, 5000, 0} {
		q.append(q.batchOf(1, padding))
	}
	a := q.join("a")
	q.expect("rejecting", a.acquire(3)+" "+a.ack(ackRange(0, 2, ackReject)), "0-2#1 ok")
	q.awaitOffsets("start 3 lag 0")
	q.wantDeadLetters("0:"+rejectedAt(0), "1:hmyqehma"+rejectedAt(1), "2:"+rejectedAt(2))
}

func TestShareLetterTopicIsCreated(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{Args: []string{"--errors-deadletterqueue-auto-create-topics"}})
	a, _ := twoOwners(t, s.Addr(), dlqTopicConfig, "dlq."+topicName(t))
	a.expect("rejecting", a.ack(ackRange(0, 0, ackReject)), "ok")
	a.awaitOffsets("start 1 lag 14")
	a.wantDeadLetters("0:" + rejectedAt(0))
}
