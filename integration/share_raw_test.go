package integration

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// The acknowledgement types of the share protocol.
const (
	ackGap int8 = iota
	ackAccept
	ackRelease
	ackReject
	ackRenew
)

// rawQueue is a topic with one partition and a share group of the same name, which starts at the
// earliest offset. Tests drive both with raw protocol requests.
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

func rawRequest[R kmsg.Response](t *testing.T, c *harness.Conn, r kmsg.Request) R {
	t.Helper()
	out, err := c.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	return out.(R)
}

// expect fails the test if a response summary differs from want. See summarize for the format.
func (q *rawQueue) expect(what, got, want string) {
	q.t.Helper()
	if got != want {
		q.t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

// codeName returns the name of an error code, or "ok" for 0.
func codeName(code int16) string {
	if code == 0 {
		return "ok"
	}
	return kerr.TypedErrorForCode(code).Message
}

func (q *rawQueue) create(topic string, configs ...string) [16]byte {
	q.t.Helper()
	r := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: patienceMs, Topics: []kmsg.CreateTopicsRequestTopic{
		{Topic: topic, NumPartitions: 1, ReplicationFactor: 1},
	}}
	for i := 0; i < len(configs); i += 2 {
		r.Topics[0].Configs = append(r.Topics[0].Configs,
			kmsg.CreateTopicsRequestTopicConfig{Name: configs[i], Value: &configs[i+1]})
	}
	made := rawRequest[*kmsg.CreateTopicsResponse](q.t, q.c, r).Topics[0]
	q.expect("a new topic", codeName(made.ErrorCode), "ok")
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
	return codeName(rawRequest[*kmsg.IncrementalAlterConfigsResponse](q.t, q.c, r).Resources[0].ErrorCode)
}

func (q *rawQueue) configure(configs ...string) {
	q.t.Helper()
	q.expect(fmt.Sprint(configs), q.set(kmsg.ConfigResourceTypeGroupConfig, q.name, configs...), "ok")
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

// offsets returns the group's start offset and lag as "start N lag M".
func (q *rawQueue) offsets() string {
	q.t.Helper()
	return q.offsetsOf(q.name, q.name, 0)
}

func (q *rawQueue) offsetsOf(group, topic string, partition int32) string {
	q.t.Helper()
	g := rawRequest[*kmsg.DescribeShareGroupOffsetsResponse](q.t, q.c, &kmsg.DescribeShareGroupOffsetsRequest{
		Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{
			GroupID: group,
			Topics:  []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: topic, Partitions: []int32{partition}}},
		}},
	}).Groups[0]
	if g.ErrorCode != 0 {
		return "group " + codeName(g.ErrorCode)
	}
	p := g.Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		return codeName(p.ErrorCode)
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

// rawMember is a share group member with its own connection.
type rawMember struct {
	*rawQueue
	conn           *harness.Conn
	member         string
	epoch, session int32 // member epoch, and session epoch of the next request
}

// newMember returns a member that has not joined the group.
func (q *rawQueue) newMember(member string) *rawMember {
	q.t.Helper()
	return &rawMember{rawQueue: q, conn: dial(q.t, q.addr), member: member}
}

// join returns a member that has been assigned the partition and has no share session yet.
func (q *rawQueue) join(member string) *rawMember {
	q.t.Helper()
	m := q.newMember(member)
	await(q.t, "an assignment", func() (string, bool) {
		out := m.beat(m.heartbeat(m.epoch))
		m.epoch = out.MemberEpoch
		return codeName(out.ErrorCode), out.Assignment != nil && len(out.Assignment.TopicPartitions) > 0
	})
	return m
}

func (m *rawMember) heartbeat(epoch int32) *kmsg.ShareGroupHeartbeatRequest {
	r := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: m.name, MemberID: m.member, MemberEpoch: epoch}
	if epoch == 0 {
		r.SubscribedTopicNames = []string{m.name}
	}
	return r
}

func (m *rawMember) beat(r *kmsg.ShareGroupHeartbeatRequest) *kmsg.ShareGroupHeartbeatResponse {
	m.t.Helper()
	return rawRequest[*kmsg.ShareGroupHeartbeatResponse](m.t, m.conn, r)
}

// leave closes the session, and leaves the group.
func (m *rawMember) leave() {
	m.t.Helper()
	m.session = -1
	m.expect("closing", m.ack(), "ok")
	m.expect("leaving", codeName(m.beat(m.heartbeat(-1)).ErrorCode), "ok")
}

// rawAck is an acknowledgement of an inclusive offset range.
type rawAck struct {
	first, last int64
	types       []int8
}

func ackRange(first, last int64, types ...int8) rawAck { return rawAck{first, last, types} }

// fetch builds a ShareFetch with a strict record limit that does not wait.
func (m *rawMember) fetch(records int32, acks ...rawAck) *kmsg.ShareFetchRequest {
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

// waitingFetch builds a ShareFetch that waits for a record, for longer than the default lock lasts.
func (m *rawMember) waitingFetch(records int32) *kmsg.ShareFetchRequest {
	r := m.fetch(records)
	r.MinBytes, r.MaxWaitMillis = 1, patienceMs
	return r
}

func (m *rawMember) acquire(records int32) string {
	m.t.Helper()
	return m.do(m.waitingFetch(records))
}

func (m *rawMember) acknowledge(acks ...rawAck) *kmsg.ShareAcknowledgeRequest {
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

func (m *rawMember) ack(acks ...rawAck) string {
	m.t.Helper()
	return m.do(m.acknowledge(acks...))
}

// do sends a request in the share session and returns the summary of its response.
func (m *rawMember) do(r kmsg.Request) string {
	m.t.Helper()
	return m.summarize(rawRequest[kmsg.Response](m.t, m.conn, r))
}

// summarize returns a response as text. A top-level error gives "request CODE". Otherwise summarize
// advances the session epoch and lists the partition errors and the acquired ranges, such as
// "0-4#1" for the first delivery of offsets 0 to 4. It returns "ok" if there is nothing to list.
func (m *rawMember) summarize(resp kmsg.Response) string {
	var words []string
	var topLevelCode int16
	note := func(of string, code int16) {
		if code != 0 {
			words = append(words, of+codeName(code))
		}
	}
	switch out := resp.(type) {
	case *kmsg.ShareAcknowledgeResponse:
		topLevelCode = out.ErrorCode
		for _, t := range out.Topics {
			for _, p := range t.Partitions {
				note("", p.ErrorCode)
			}
		}
	case *kmsg.ShareFetchResponse:
		topLevelCode = out.ErrorCode
		for _, t := range out.Topics {
			for _, p := range t.Partitions {
				note("", p.AcknowledgeErrorCode)
				note("fetch ", p.ErrorCode)
				words = append(words, formatAcquired(p.AcquiredRecords)...)
			}
		}
	}
	if topLevelCode != 0 {
		return "request " + codeName(topLevelCode)
	}
	m.session++
	if len(words) == 0 {
		return "ok"
	}
	return strings.Join(words, " ")
}

// formatAcquired formats acquired ranges, and merges adjacent ones with the same delivery count.
func formatAcquired(all []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord) (words []string) {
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

// send sends a request without waiting. Call receive for the response.
func (m *rawMember) send(r kmsg.Request) {
	m.t.Helper()
	if err := m.conn.Send(r); err != nil {
		m.t.Fatal(err)
	}
}

func (m *rawMember) receive() string {
	m.t.Helper()
	out, err := m.conn.Receive()
	if err != nil {
		m.t.Fatal(err)
	}
	return m.summarize(out)
}
