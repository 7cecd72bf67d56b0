package integration

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func (q *rawQueue) alter(group, topic string, partition int32, offset int64) *kmsg.AlterShareGroupOffsetsResponse {
	q.t.Helper()
	return rawRequest[*kmsg.AlterShareGroupOffsetsResponse](q.t, q.c, &kmsg.AlterShareGroupOffsetsRequest{
		GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
			Topic:      topic,
			Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition, StartOffset: offset}},
		}},
	})
}

func (q *rawQueue) reset(group, topic string, partition int32, offset int64) string {
	q.t.Helper()
	out := q.alter(group, topic, partition, offset)
	if out.ErrorCode != 0 {
		return "group " + codeName(out.ErrorCode)
	}
	return codeName(out.Topics[0].Partitions[0].ErrorCode)
}

func (q *rawQueue) deleteOffsets(group, topic string) string {
	q.t.Helper()
	out := rawRequest[*kmsg.DeleteShareGroupOffsetsResponse](q.t, q.c, &kmsg.DeleteShareGroupOffsetsRequest{
		GroupID: group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}},
	})
	if out.ErrorCode != 0 {
		return "group " + codeName(out.ErrorCode)
	}
	return codeName(out.Topics[0].ErrorCode)
}

func (q *rawQueue) deleteBelow(offset int64) {
	q.t.Helper()
	out := rawRequest[*kmsg.DeleteRecordsResponse](q.t, q.c, &kmsg.DeleteRecordsRequest{
		Version: 2, TimeoutMillis: patienceMs, Topics: []kmsg.DeleteRecordsRequestTopic{
			{Topic: q.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}},
		},
	})
	q.expect("deleting records", codeName(out.Topics[0].Partitions[0].ErrorCode), "ok")
}

func TestShareAutoOffsetReset(t *testing.T) {
	harness.Parallel(t)
	for reset, want := range map[string]string{
		"earliest": "1-6#1", "latest": "6-6#1", "by_duration:PT90M": "2-6#1", "by_duration:PT1M": "6-6#1",
		"by_duration:P99999D": "1-6#1",
	} {
		t.Run(reset, func(t *testing.T) {
			q := newRawQueue(t, sharedAddr(t))
			q.configure("share.auto.offset.reset", reset)
			for _, age := range []time.Duration{2 * time.Hour, time.Hour, 30 * time.Minute} {
				b := q.batchOf(2, 0)
				b.Timestamp -= age.Milliseconds()
				q.append(b)
			}
			q.deleteBelow(1)
			a := q.join("a")
			if want == "6-6#1" {
				q.expect("nothing yet", a.do(a.fetch(100)), "ok")
				q.awaitOffsets("start 6 lag 0")
			}
			q.put(1)
			q.expect("the first records", a.acquire(100), want)
		})
	}
}

func TestShareOffsetsAreResetAndDeleted(t *testing.T) {
	harness.Parallel(t)
	a, b := twoOwners(t, sharedAddr(t))
	q, name := a.rawQueue, a.name
	q.expect("a reset with members", q.reset(name, name, 0, 12), "group NON_EMPTY_GROUP")
	q.expect("a deletion with members", q.deleteOffsets(name, name), "group NON_EMPTY_GROUP")
	q.expect("accepting", a.ack(ackRange(0, 1, ackAccept))+b.ack(ackRange(5, 9, ackAccept)), "okok")
	q.expect("acknowledged records are not lag", q.offsets(), "start 2 lag 8")
	a.leave()
	b.leave()
	for offset, want := range map[int64]string{1: "1-15#1", 12: "12-15#1"} {
		q.expect("a reset", q.reset(name, name, 0, offset), "ok")
		q.expect("after it", q.offsets(), fmt.Sprintf("start %d lag %d", offset, int64(q.next)-offset))
		if q.next == 15 {
			q.put(1)
		}
		a = q.join("a")
		q.expect("delivery counts restart", a.acquire(100), want)
		a.leave()
	}
	q.expect("a deletion", q.deleteOffsets(name, name), "ok")
	q.expect("after it", q.offsets(), "start -1 lag -1")
	q.expect("a second deletion", q.deleteOffsets(name, name), "UNKNOWN_TOPIC_OR_PARTITION")
	q.expect("the group starts at its reset policy", q.join("a").acquire(100), "0-15#1")
}

// TestShareStartOutOfRange checks that a start offset outside the log is clamped to the nearest
// valid offset.
func TestShareStartOutOfRange(t *testing.T) {
	harness.Parallel(t)
	q := newRawQueue(t, sharedAddr(t))
	q.put(5)
	q.deleteBelow(3)
	q.expect("a new group", q.reset(q.name, q.name, 0, 1), "ok")
	a := q.join("a")
	q.expect("below the log", a.acquire(100), "3-4#1")
	a.leave()
	q.expect("a reset", q.reset(q.name, q.name, 0, 1000), "ok")
	a = q.join("a")
	q.expect("beyond the log", a.do(a.fetch(100)), "ok")
	q.awaitOffsets("start 5 lag 0")
	q.put(1)
	q.expect("the next record", a.acquire(100), "5-5#1")
}

func TestShareOffsetsAreRefused(t *testing.T) {
	harness.Parallel(t)
	const unknown, notFound = "UNKNOWN_TOPIC_OR_PARTITION", "group GROUP_ID_NOT_FOUND"
	q := newRawQueue(t, sharedAddr(t))
	name, none, classic := q.name, q.name+"-none", q.name+"-classic"
	q.put(5)
	q.expect("a new group", q.reset(name, name, 0, 2), "ok")
	commit := &kmsg.OffsetCommitRequest{Version: 8, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}}},
	}}
	for group, want := range map[string]string{classic: "ok", name: "GROUP_ID_NOT_FOUND"} {
		commit.Group, commit.Version = group, 9
		out := rawRequest[*kmsg.OffsetCommitResponse](t, q.c, commit)
		q.expect("a commit for "+group, codeName(out.Topics[0].Partitions[0].ErrorCode), want)
	}
	for _, c := range [][3]string{
		{"describe no group", q.offsetsOf(none, name, 0), "start -1 lag -1"},
		{"describe a classic group", q.offsetsOf(classic, name, 0), "start -1 lag -1"},
		{"describe no topic", q.offsetsOf(name, none, 0), "start -1 lag -1"},
		{"describe no partition", q.offsetsOf(name, name, 1), "start -1 lag -1"},
		{"reset no topic", q.reset(name, none, 0, 0), unknown},
		{"reset no partition", q.reset(name, name, 1, 0), unknown},
		{"reset a negative partition", q.reset(name, name, -1, 0), unknown},
		{"reset to a negative offset", q.reset(name, name, 0, -2), invalidRequest},
		{"reset a classic group", q.reset(classic, name, 0, 0), notFound},
		{"reset without an id", q.reset("", name, 0, 0), "group INVALID_GROUP_ID"},
		{"delete no topic", q.deleteOffsets(name, none), unknown},
		{"delete no group", q.deleteOffsets(none, name), notFound},
		{"delete a classic group", q.deleteOffsets(classic, name), notFound},
		{"delete without an id", q.deleteOffsets("", name), "group INVALID_GROUP_ID"},
		{"the state of a classic group", q.stateOf(classic), "GROUP_ID_NOT_FOUND"},
		{"the state without an id", q.stateOf(""), "INVALID_GROUP_ID"},
		{"after all that", q.offsets(), "start 2 lag 3"},
	} {
		q.expect(c[0], c[1], c[2])
	}
}

func TestShareRecordsAreDeleted(t *testing.T) {
	harness.Parallel(t)
	a, b := twoOwners(t, sharedAddr(t))
	a.expect("releasing", b.ack(ackRange(5, 9, ackRelease)), "ok")
	a.deleteBelow(8)
	a.expect("the remaining records", b.acquire(100), "8-9#2 10-14#1")
	a.expect("accepting deleted records", a.ack(ackRange(0, 2, ackAccept)), "ok")
	a.expect("releasing deleted records", a.ack(ackRange(3, 4, ackRelease)), "ok")
	a.expect("no redelivery", a.do(a.fetch(100)), "ok")
	a.expect("accepting the rest", b.ack(ackRange(8, 14, ackAccept)), "ok")
	a.awaitOffsets("start 15 lag 0")
}

func TestShareRecordsAreCompacted(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{Args: []string{"--compaction-check-interval", "20ms"}})
	q := newRawQueue(t, s.Addr())
	q.expect("compacting", q.set(kmsg.ConfigResourceTypeTopic, q.name, "cleanup.policy", "compact",
		"internal.segment.bytes", "16384", "min.cleanable.dirty.ratio", "0.01"), "ok")
	put := func(keys string, padding int) {
		b := q.batchOf(len(keys), padding)
		for i := range keys {
			b.Records[i].Key = []byte{keys[i]}
		}
		q.append(b)
	}
	put("abcdef", 10)
	a, b := q.join("a"), q.join("b")
	q.expect("a takes", a.acquire(4), "0-3#1")
	q.expect("releasing", a.ack(ackRange(2, 3, ackRelease)), "ok")
	put("ace", 10) // Supersede an acquired, a released and a never delivered record.
	put("x", 12_000)
	put("y", 12_000)
	await(t, "compaction", func() (string, bool) {
		batches, err := harness.SplitBatches(fetchRaw(t, q.c, q.name, 0).RecordBatches)
		return fmt.Sprint(len(batches), " batches, ", err), len(batches) > 0 && batches[0].NumRecords == 3
	})
	q.expect("the remaining records", b.acquire(100), "3-3#2 5-10#1")
	q.expect("the records that a acquired", a.ack(ackRange(0, 1, ackRelease, ackAccept)), "ok")
	q.expect("no redelivery", a.do(a.fetch(100)), "ok")
	q.expect("with gaps", b.ack(ackRange(2, 5, ackGap, ackAccept, ackGap, ackAccept)), "ok")
	q.expect("the rest", b.ack(ackRange(6, 10, ackAccept)), "ok")
	q.awaitOffsets("start 11 lag 0")
}
