package integration

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// What a member says of a record.
const (
	saysGap int8 = iota
	saysAccept
	saysRelease
	saysReject
	saysRenew
)

// rawQueue is a topic of one partition and a share group of the same name, which begins at the
// earliest record. Both are used by raw requests.
type rawQueue struct {
	t          *testing.T
	addr, name string
	id         [16]byte
	c          *harness.Conn
	next       int // the offset of the next record
}

// newRawQueue takes the group's configs as name, value, name, value.
func newRawQueue(t *testing.T, addr string, configs ...string) *rawQueue {
	t.Helper()
	q := &rawQueue{t: t, addr: addr, name: topicName(t), c: dial(t, addr)}
	q.id = q.create(q.name)
	q.configure(append([]string{"share.auto.offset.reset", "earliest"}, configs...)...)
	return q
}

func rawAnswer[R kmsg.Response](t *testing.T, c *harness.Conn, r kmsg.Request) R {
	t.Helper()
	out, err := c.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	return out.(R)
}

// is compares what was answered, in the words of this file.
func (q *rawQueue) is(what, got, want string) {
	q.t.Helper()
	if got != want {
		q.t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

// codeWord is the name of an error code, or "ok".
func codeWord(code int16) string {
	if code == 0 {
		return "ok"
	}
	return kerr.TypedErrorForCode(code).Message
}

func (q *rawQueue) create(topic string, configs ...string) [16]byte {
	q.t.Helper()
	r := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{
		{Topic: topic, NumPartitions: 1, ReplicationFactor: 1},
	}}
	for i := 0; i < len(configs); i += 2 {
		r.Topics[0].Configs = append(r.Topics[0].Configs,
			kmsg.CreateTopicsRequestTopicConfig{Name: configs[i], Value: &configs[i+1]})
	}
	made := rawAnswer[*kmsg.CreateTopicsResponse](q.t, q.c, r).Topics[0]
	q.is("a new topic", codeWord(made.ErrorCode), "ok")
	return made.TopicID
}

func (q *rawQueue) set(kind kmsg.ConfigResourceType, name string, configs ...string) string {
	q.t.Helper()
	of := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for i := 0; i < len(configs); i += 2 {
		of.Configs = append(of.Configs,
			kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: configs[i], Value: &configs[i+1]})
	}
	r := &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{of}}
	return codeWord(rawAnswer[*kmsg.IncrementalAlterConfigsResponse](q.t, q.c, r).Resources[0].ErrorCode)
}

func (q *rawQueue) configure(configs ...string) {
	q.t.Helper()
	q.is(fmt.Sprint(configs), q.set(kmsg.ConfigResourceTypeGroupConfig, q.name, configs...), "ok")
}

// batchOf returns the next records, whose values begin with their offsets and a colon.
func (q *rawQueue) batchOf(records, padding int) harness.Batch {
	b := harness.PlainBatch(time.Now().UnixMilli())
	for range records {
		value := fmt.Append(nil, q.next, ":")
		for range padding {
			value = append(value, 'a'+sha256.Sum256(value[max(len(value)-32, 0):])[0]%26) // No codec shrinks it.
		}
		b.Records = append(b.Records, kmsg.Record{Value: value})
		q.next++
	}
	return b
}

func (q *rawQueue) append(b harness.Batch) {
	q.t.Helper()
	mustProduceRaw(q.t, q.c, q.name, encode(q.t, b))
}

// put appends one batch of small records.
func (q *rawQueue) put(records int) {
	q.t.Helper()
	q.append(q.batchOf(records, 0))
}

// offsets returns the group's start and lag.
func (q *rawQueue) offsets() string {
	q.t.Helper()
	return q.offsetsOf(q.name, q.name, 0)
}

func (q *rawQueue) offsetsOf(group, topic string, partition int32) string {
	q.t.Helper()
	g := rawAnswer[*kmsg.DescribeShareGroupOffsetsResponse](q.t, q.c, &kmsg.DescribeShareGroupOffsetsRequest{
		Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{
			GroupID: group,
			Topics:  []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: topic, Partitions: []int32{partition}}},
		}},
	}).Groups[0]
	if g.ErrorCode != 0 {
		return "group " + codeWord(g.ErrorCode)
	}
	p := g.Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		return codeWord(p.ErrorCode)
	}
	return fmt.Sprintf("start %d lag %d", p.StartOffset, p.Lag)
}

func (q *rawQueue) awaitOffsets(want string) {
	q.t.Helper()
	await(q.t, want, func() (string, bool) {
		got := q.offsets()
		return got, got == want
	})
}

// rawSharer is a member with a connection of its own.
type rawSharer struct {
	*rawQueue
	conn           *harness.Conn
	member         string
	epoch, session int32 // of the member, and of its next request in the session
}

// stranger has not joined.
func (q *rawQueue) stranger(member string) *rawSharer {
	q.t.Helper()
	return &rawSharer{rawQueue: q, conn: dial(q.t, q.addr), member: member}
}

// join returns a member that has the partition, and no session yet.
func (q *rawQueue) join(member string) *rawSharer {
	q.t.Helper()
	m := q.stranger(member)
	await(q.t, "an assignment", func() (string, bool) {
		out := m.beat(m.heartbeat(m.epoch))
		m.epoch = out.MemberEpoch
		return codeWord(out.ErrorCode), out.Assignment != nil && len(out.Assignment.TopicPartitions) > 0
	})
	return m
}

func (m *rawSharer) heartbeat(epoch int32) *kmsg.ShareGroupHeartbeatRequest {
	r := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: m.name, MemberID: m.member, MemberEpoch: epoch}
	if epoch == 0 {
		r.SubscribedTopicNames = []string{m.name}
	}
	return r
}

func (m *rawSharer) beat(r *kmsg.ShareGroupHeartbeatRequest) *kmsg.ShareGroupHeartbeatResponse {
	m.t.Helper()
	return rawAnswer[*kmsg.ShareGroupHeartbeatResponse](m.t, m.conn, r)
}

// leave closes the session, and leaves the group.
func (m *rawSharer) leave() {
	m.t.Helper()
	m.session = -1
	m.is("closing", m.says(), "ok")
	m.is("leaving", codeWord(m.beat(m.heartbeat(-1)).ErrorCode), "ok")
}

// rawAck is what is said of some offsets.
type rawAck struct {
	first, last int64
	types       []int8
}

func ofOffsets(first, last int64, types ...int8) rawAck { return rawAck{first, last, types} }

// fetch asks for exactly so many records at most, and does not wait.
func (m *rawSharer) fetch(records int32, acks ...rawAck) *kmsg.ShareFetchRequest {
	var p kmsg.ShareFetchRequestTopicPartition
	for _, a := range acks {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches,
			kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
				FirstOffset: a.first, LastOffset: a.last, AcknowledgeTypes: a.types,
			})
	}
	return &kmsg.ShareFetchRequest{
		Version: 2, GroupID: new(m.name), MemberID: new(m.member), ShareSessionEpoch: m.session,
		MaxBytes: 8 << 20, MaxRecords: records, BatchSize: records, ShareAcquireMode: 1,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: m.id, Partitions: []kmsg.ShareFetchRequestTopicPartition{p}}},
	}
}

// waiting is a fetch that waits for a first record.
func (m *rawSharer) waiting(records int32) *kmsg.ShareFetchRequest {
	r := m.fetch(records)
	r.MinBytes, r.MaxWaitMillis = 1, 10_000
	return r
}

func (m *rawSharer) take(records int32) string {
	m.t.Helper()
	return m.do(m.waiting(records))
}

func (m *rawSharer) acknowledge(acks ...rawAck) *kmsg.ShareAcknowledgeRequest {
	var p kmsg.ShareAcknowledgeRequestTopicPartition
	for _, a := range acks {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches,
			kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
				FirstOffset: a.first, LastOffset: a.last, AcknowledgeTypes: a.types,
			})
	}
	r := &kmsg.ShareAcknowledgeRequest{
		Version: 2, GroupID: new(m.name), MemberID: new(m.member), ShareSessionEpoch: m.session,
	}
	if len(acks) > 0 {
		r.Topics = []kmsg.ShareAcknowledgeRequestTopic{
			{TopicID: m.id, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}},
		}
	}
	return r
}

func (m *rawSharer) says(acks ...rawAck) string {
	m.t.Helper()
	return m.do(m.acknowledge(acks...))
}

// do sends a request of the session, and returns its answer in words.
func (m *rawSharer) do(r kmsg.Request) string {
	m.t.Helper()
	return m.heard(rawAnswer[kmsg.Response](m.t, m.conn, r))
}

// heard counts an answer. It returns "request CODE" if all was refused; else the partitions' errors
// and what is acquired, as in "0-4#1" for the first delivery of five records; or "ok".
func (m *rawSharer) heard(answer kmsg.Response) string {
	var words []string
	var whole int16
	note := func(of string, code int16) {
		if code != 0 {
			words = append(words, of+codeWord(code))
		}
	}
	switch out := answer.(type) {
	case *kmsg.ShareAcknowledgeResponse:
		whole = out.ErrorCode
		for _, t := range out.Topics {
			for _, p := range t.Partitions {
				note("", p.ErrorCode)
			}
		}
	case *kmsg.ShareFetchResponse:
		whole = out.ErrorCode
		for _, t := range out.Topics {
			for _, p := range t.Partitions {
				note("", p.AcknowledgeErrorCode)
				note("fetch ", p.ErrorCode)
				words = append(words, acquiredWords(p.AcquiredRecords)...)
			}
		}
	}
	if whole != 0 {
		return "request " + codeWord(whole)
	}
	if m.session++; len(words) == 0 {
		return "ok"
	}
	return strings.Join(words, " ")
}

// acquiredWords joins ranges that follow each other with the same count.
func acquiredWords(all []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord) (words []string) {
	for len(all) > 0 {
		r := all[0]
		for all = all[1:]; len(all) > 0 && all[0].FirstOffset == r.LastOffset+1 &&
			all[0].DeliveryCount == r.DeliveryCount; all = all[1:] {
			r.LastOffset = all[0].LastOffset
		}
		words = append(words, fmt.Sprintf("%d-%d#%d", r.FirstOffset, r.LastOffset, r.DeliveryCount))
	}
	return words
}

// send leaves the answer to receive.
func (m *rawSharer) send(r kmsg.Request) {
	m.t.Helper()
	if err := m.conn.Send(r); err != nil {
		m.t.Fatal(err)
	}
}

func (m *rawSharer) receive() string {
	m.t.Helper()
	out, err := m.conn.Receive()
	if err != nil {
		m.t.Fatal(err)
	}
	return m.heard(out)
}
