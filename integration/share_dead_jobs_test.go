package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// letters returns a view of the queue whose topic is the dead-letter topic.
func (q watchedQueue) letters() watchedQueue {
	d := *q.shareOperator
	d.topic = "dlq." + q.topic
	return watchedQueue{&d, q.cluster}
}

// The jobs of partitions 0 and 2 share the first partition of the dead-letter topic.
func TestRetentionWaitsForDeadJobs(t *testing.T) {
	onNodeAndCluster(t, func(q watchedQueue) {
		letters := q.letters()
		q.put("065", "65", "0065") // The values are also message IDs.
		q.work(exitWithValue, "0065", "065", "65")
		q.awaitDeadLetters(3)
		q.must("topic", "alter", letters.topic, "--config", "retention.ms=1", "--config", "retention.bytes=1")
		q.must(q.job("drop", "1/0")...)
		letters.awaitLogStarts(0, 1)
		q.awaitDoctor(false, "share_")

		// The jobs also outlast a time in which the group has another dead-letter topic.
		q.configure("errors.deadletterqueue.topic.name=dlq.other")
		q.produce(letters.record(1, "", "no dead letter"))
		letters.awaitLogStarts(0, 2)
		q.awaitDoctor(true, fmt.Sprintf("%s-0 waits for a dead job of group %q, which no longer uses this topic "+
			"(set the group's errors.deadletterqueue.topic.name back", letters.topic, q.group))
		// A job of a missing group has ended, unless the group may return with the restore of its topic.
		for _, topic := range []string{q.topic, "not-restored-yet"} {
			r := q.deadLetter(0, "", "", deadletter.HeaderGroup+"=missing", deadletter.HeaderTopic+"="+topic)
			r.Partition = 1
			q.produce(r)
			letters.awaitLogStarts(0, 3)
		}
		q.awaitDoctor(true, letters.topic+`-1 waits for a dead job of the missing group "missing"`)
		q.configure("errors.deadletterqueue.topic.name=" + letters.topic)
		q.awaitDoctor(false, "no longer uses this topic")
		q.want("redriven: 2 records", q.redrive()...)
		letters.awaitLogStarts(2, 3)

		q.work(exitWithValue, "0065", "065")
		q.awaitRow("0 2 2 0 0 0 0 0 0 0 2 0 0")
		q.must("queue", "config", q.topic, "--group", q.group, "--dead-letter-retention", "1s")
		letters.awaitLogStarts(4, 4)
		q.awaitRow("0 2 2 0 0 0 0 0 0 0 1 1 0")
		q.awaitRow("1 1 1 0 0 0 0 0 0 0 1 0 0")
		q.awaitRow("2 2 2 0 0 0 0 0 0 0 1 1 0")
		q.metric(`dropped_records_total{group=%q,reason="expired"}`, 2)
	})
}

func TestDeadLetterKeepsTheRecordToWhichItPoints(t *testing.T) {
	onNodeAndCluster(t, func(q watchedQueue) {
		q.configure("errors.deadletterqueue.copy.record.enable=false")
		q.put("0", "065", "0065", "00", "65", "000")
		q.work(exitWithValue, "0", "00", "000", "0065", "065", "65")
		q.awaitDeadLetters(3)
		q.must("topic", "alter", q.topic, "--config", "chronos.share.retention.wait=true", "--config", "retention.ms=1")
		q.awaitLogStarts(2, 0, 0)
		q.awaitDoctor(true, fmt.Sprintf("%s-1 waits for a dead job of group %q at offset 0", q.topic, q.group))
		q.must(q.job("drop", "1/0")...)
		q.must(q.job("drop", "2/0")...)
		q.awaitLogStarts(2, 0, 2)
		q.awaitDoctor(true, fmt.Sprintf("%s-1 waits for a dead job of group %q at offset 1", q.topic, q.group))
		q.configure("share.delivery.count.limit=3")
		q.want("redriven: 1 record", q.redrive()...)
		q.work(exitWithValue, "65")
	})
}

func TestDeadLetterKeepsNothingInAnOrdinaryTopic(t *testing.T) {
	harness.Parallel(t)
	q := newWatchedQueue(t, 1)
	q.configure("errors.deadletterqueue.copy.record.enable=false")
	q.put("65", "065")
	q.work(exitWithValue, "065", "65")
	q.awaitDeadLetters(2)
	q.must("topic", "alter", q.topic, "--config", "retention.ms=1")
	q.awaitLogStarts(1, 1, 0)
	q.want("only pointed to its record, which was deleted", q.redrive("--topic", q.topic, "--partition", "1")...)
	q.awaitRow("0 1 1 0 0 0 0 0 0 0 1 0 0")
	q.awaitRow("1 1 1 0 0 0 0 0 0 0 0 1 0")
	q.want(`"sent":0,"others":0,"lost":1,"left":0`, q.redrive("-o", "json")...)
	q.awaitRow("0 1 1 0 0 0 0 0 0 0 0 1 0")
	q.metric(`dropped_records_total{group=%q,reason="retention"}`, 2)
	q.awaitDoctor(true, "share_dropped_jobs")
}

// The dead letters are larger than what one request may read, and compress well.
func TestOneRetentionCheckExpiresAllDeadJobs(t *testing.T) {
	harness.Parallel(t)
	const count = 90
	q := newWatchedQueue(t, 1)
	letters := q.letters()
	q.create()
	q.must("topic", "alter", letters.topic, "--config", "segment.ms=1")
	for i := range count {
		q.produce(q.deadLetter(i, "", strings.Repeat("x", 900_000)))
	}
	q.must("topic", "alter", letters.topic, "--config", "chronos.share.retention.wait=false",
		"--config", "retention.ms=1")
	q.retry(func() error {
		starts, err := kadm.NewClient(q.client).ListStartOffsets(t.Context(), letters.topic)
		got, _ := starts.Lookup(letters.topic, 0)
		if err != nil || got.Offset <= 0 {
			return fmt.Errorf("nothing has expired: %+v, %w", got, err)
		}
		if got.Offset != count {
			t.Fatalf("a check has deleted %d of %d dead letters", got.Offset, count)
		}
		return nil
	})
}

func TestHealthNamesATopicOfJobsThatNothingCleansUp(t *testing.T) {
	harness.Parallel(t)
	q := newWatchedQueue(t, 1)
	q.must("topic", "alter", q.topic, "--config", "chronos.share.retention.wait=true", "--config", "retention.ms=1")
	q.brokers[0].AddArgs("--topic-defaults", "cleanup.policy=compact")
	q.crash()
	q.put("a")
	const text = " grows without limit, because it holds jobs and ignores its cleanup.policy=compact " +
		"(set cleanup.policy=delete)"
	q.awaitDoctor(true, "dlq."+q.topic+text)
	q.must("topic", "alter", "dlq."+q.topic, "--config", "cleanup.policy=delete")
	q.awaitDoctor(false, "dlq."+q.topic+text)
	q.awaitDoctor(true, q.topic+text)
	q.awaitLogStarts(0, 0, 0)
	q.must("topic", "alter", q.topic, "--config", "cleanup.policy=delete")
	q.awaitLogStarts(1, 0, 0)
	q.awaitDoctor(false, "share_retention")
}

// The ID of the group is no valid topic name.
func TestEveryShareGroupKeepsItsFailedJobs(t *testing.T) {
	onNodeAndCluster(t, func(q watchedQueue) {
		q.group += " without a queue"
		q.configure("share.delivery.count.limit=2", "share.auto.offset.reset=earliest")
		q.put("1", "65")
		q.work(exitWithValue, "1", "1", "65")
		q.awaitDeadLetters(2)
		for range q.brokers {
			q.await("dead letters go to dlq.", "share", "describe", q.group)
		}
		q.must("queue", "create", q.topic, "--group", q.group) // It keeps the topic.
		q.want("redriven: 2 records", q.redrive()...)
		q.work("echo $(cat)", "1", "65")

		q.configure("errors.deadletterqueue.topic.name=")
		q.put("065")
		q.work(exitWithValue, "065")
		q.metric(`dropped_records_total{group=%q,reason="rejected"}`, 1)
	})
}

func TestOnlyAKafkaClientsRejectionDropsARecordOutsideAQueue(t *testing.T) {
	harness.Parallel(t)
	q := newRawQueue(t, harness.Start(t, harness.Options{}).Addr(), "share.delivery.count.limit", "2")
	q.put(2)
	a := q.join("a")
	q.expect("the first try", a.acquire(2)+" "+a.ack(ackRange(0, 1, ackReject, ackRelease)), "0-1#1 ok")
	q.expect("the second try", a.acquire(2)+" "+a.ack(ackRange(1, 1, ackRelease)), "1-1#2 ok")
	q.awaitOffsets("start 2 lag 0")
	q.wantDeadLetters("1: offset=1 delivery.count=2 message=Offset delivery count exceeded the threshold.")
}
