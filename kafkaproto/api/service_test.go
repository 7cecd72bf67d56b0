package api_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/apitest"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
)

// unbounded is an unlimited memory budget.
type unbounded struct{}

func (unbounded) TryAcquire(int64) bool { return true }

func (unbounded) Release(int64) {}

func (unbounded) AcquireChunk(context.Context, int64) error { return nil }

func (unbounded) ReleaseChunk(int64) {}

// fixture is a Service with fake lower layers and one simulated connection.
type fixture struct {
	t        testing.TB
	replicas *apitest.Replicas
	groups   *apitest.Groups
	txns     *apitest.Transactions
	service  *api.Service
	session  *api.Session
	waiter   api.Waiter
	drain    chan struct{}
}

func newFixture(t testing.TB, changes ...func(o *api.Options)) *fixture {
	b := &fixture{
		t: t, replicas: apitest.NewReplicas(), groups: &apitest.Groups{},
		txns: &apitest.Transactions{}, session: api.NewSession("10.0.0.9"), drain: make(chan struct{}),
	}
	o := api.Options{
		Replicas: b.replicas, Groups: b.groups, Transactions: b.txns, Shares: apitest.Shares{},
		Listeners: listenerAt("broker.test", 9092), AutoCreate: true,
	}
	for _, change := range changes {
		change(&o)
	}
	var err error
	b.service, err = api.NewService(o)
	if err != nil {
		t.Fatal(err)
	}
	b.waiter = api.Waiter{
		Ctx: context.Background(), Drain: b.drain, Clock: clock.Real(), Memory: unbounded{},
		Buffers: unpooledBuffers{},
	}
	return b
}

// unpooledBuffers allocates a new buffer on every call.
type unpooledBuffers struct{}

func (unpooledBuffers) Grow(p []byte, n int) []byte { return append(make([]byte, 0, len(p)+n), p...) }
func (unpooledBuffers) Shrink(p []byte) []byte      { return unpooledBuffers{}.Grow(p, 0) }
func (unpooledBuffers) Free([]byte)                 {}
func (unpooledBuffers) Clip(p []byte) []byte        { return unpooledBuffers{}.Grow(p, 0) }

func (b *fixture) topic(name string, partitions int32) [16]byte {
	b.t.Helper()
	r := kmsg.NewPtrCreateTopicsRequest()
	r.Version = 7
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, partitions, 1
	r.Topics = append(r.Topics, t)
	out := b.do(r).(*kmsg.CreateTopicsResponse)
	if out.Topics[0].ErrorCode != 0 {
		b.t.Fatalf("create %s: %d %s", name, out.Topics[0].ErrorCode, *out.Topics[0].ErrorMessage)
	}
	return out.Topics[0].TopicID
}

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("test-client"))

func frameOf(r kmsg.Request) []byte { return formatter.AppendRequest(nil, r, 4711)[4:] }

// start runs the first stage of a request.
func (b *fixture) start(r kmsg.Request) (api.Response, error) {
	return b.service.Start(context.Background(), b.session, frameOf(r))
}

// do runs both stages of a request. The response must match kmsg's encoding byte for byte.
func (b *fixture) do(r kmsg.Request) kmsg.Response {
	b.t.Helper()
	response, err := b.start(r)
	if err != nil {
		b.t.Fatalf("%T v%d: %v", r, r.GetVersion(), err)
	}
	return b.finish(r, response)
}

func (b *fixture) finish(r kmsg.Request, response api.Response) kmsg.Response {
	b.t.Helper()
	if response.Silent() {
		b.t.Fatalf("%T v%d: no response", r, r.GetVersion())
	}
	room := make([]byte, 0, 4<<10) // the size of a connection's own buffer
	raw, err := response.AppendTo(&b.waiter, room)
	if err != nil {
		b.t.Fatalf("%T v%d: %v", r, r.GetVersion(), err)
	}
	if !bytes.Equal(raw[:4], []byte{0, 0, 0x12, 0x67}) {
		b.t.Fatalf("%T v%d: correlation id % x", r, r.GetVersion(), raw[:4])
	}
	body := raw[4:]
	out := r.ResponseKind()
	out.SetVersion(r.GetVersion())
	if out.IsFlexible() && r.Key() != 18 {
		if body[0] != 0 {
			b.t.Fatalf("%T v%d: header tags %d", r, r.GetVersion(), body[0])
		}
		body = body[1:]
	}
	if err := out.ReadFrom(body); err != nil {
		b.t.Fatalf("%T v%d: malformed response: %v", r, r.GetVersion(), err)
	}
	if reencoded := out.AppendTo(nil); !bytes.Equal(reencoded, body) {
		b.t.Fatalf("%T v%d: response has %d bytes, kmsg re-encodes it to %d\n% x\n% x",
			r, r.GetVersion(), len(body), len(reencoded), body, reencoded)
	}
	return out
}

// records makes a batch of n records of the given size.
func records(t testing.TB, n, size int, codec compression.Codec) []byte {
	t.Helper()
	b := batch.NewBuilder(batch.BuilderOptions{Codec: codec, BaseTimestamp: 1000}.NoProducer())
	for range n {
		err := b.Append(batch.RecordFields{TimestampMs: 1000, Value: bytes.Repeat([]byte("v"), size)})
		if err != nil {
			t.Fatal(err)
		}
	}
	out, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// empty makes a batch that compaction has emptied: it spans n offsets and has no records.
func empty(t testing.TB, n int32) batch.Batch {
	t.Helper()
	b := batch.Batch(bytes.Clone(records(t, int(n), 1, compression.None)[:batch.HeaderBytes]))
	b[8], b[9], b[10], b[11] = 0, 0, 0, batch.HeaderBytes-12
	b[57], b[58], b[59], b[60] = 0, 0, 0, 0
	b.SealCRC()
	if b.Count() != 0 || b.LastOffsetDelta() != n-1 || b.CheckCRC() != nil {
		t.Fatalf("invalid empty batch: %d records, last offset delta %d", b.Count(), b.LastOffsetDelta())
	}
	return b
}

// unsupportedCodes has the expected errors of the APIs that are disabled or do not apply to a
// single node.
var unsupportedCodes = map[string]int16{
	"SaslHandshake":                kerr.IllegalSaslState.Code,
	"SaslAuthenticate":             kerr.IllegalSaslState.Code,
	"DescribeAcls":                 kerr.SecurityDisabled.Code,
	"CreateAcls":                   kerr.SecurityDisabled.Code,
	"DeleteAcls":                   kerr.SecurityDisabled.Code,
	"AlterReplicaLogDirs":          kerr.LogDirNotFound.Code,
	"CreateDelegationToken":        kerr.DelegationTokenRequestNotAllowed.Code,
	"RenewDelegationToken":         kerr.DelegationTokenRequestNotAllowed.Code,
	"ExpireDelegationToken":        kerr.DelegationTokenRequestNotAllowed.Code,
	"DescribeDelegationToken":      kerr.DelegationTokenRequestNotAllowed.Code,
	"ElectLeaders":                 kerr.ElectionNotNeeded.Code,
	"DescribeUserScramCredentials": kerr.ResourceNotFound.Code,
	"AlterUserScramCredentials":    kerr.SecurityDisabled.Code,
	"UnregisterBroker":             kerr.BrokerIDNotRegistered.Code,
	"UnregisterController":         kerr.ControllerIDNotRegistered.Code,

	// apitest.Shares rejects every session.
	"ShareFetch":       kerr.ShareSessionLimitReached.Code,
	"ShareAcknowledge": kerr.ShareSessionLimitReached.Code,

	"AddRaftVoter":                          kerr.UnsupportedVersion.Code,
	"RemoveRaftVoter":                       kerr.UnsupportedVersion.Code,
	"StreamsGroupHeartbeat":                 kerr.UnsupportedVersion.Code,
	"StreamsGroupDescribe":                  kerr.UnsupportedVersion.Code,
	"StreamsGroupTopologyDescriptionUpdate": kerr.UnsupportedVersion.Code,
}

// TestEveryVersionResponds sends every supported version of every API and decodes the response.
func TestEveryVersionResponds(t *testing.T) {
	for _, a := range newFixture(t).service.List() {
		for version := a.ServedFrom; version <= a.Max; version++ {
			b := newFixture(t)
			id := b.topic("t", 2)
			b.groups.Topic = id
			r := populated(t, a.Key, version, id)
			out := b.do(r)
			if code := firstError(out); code != unsupportedCodes[a.Name] {
				t.Errorf("%s v%d: error %d, want %d in %+v", a.Name, version, code, unsupportedCodes[a.Name], out)
			}
		}
	}
}

// TestResponsesAreFlexibleWithTheirRequests checks Start's assumption that a request and its
// response are flexible in the same versions.
func TestResponsesAreFlexibleWithTheirRequests(t *testing.T) {
	for _, a := range newFixture(t).service.List() {
		for v := a.ServedFrom; v <= a.Max; v++ {
			request := kmsg.RequestForKey(a.Key)
			response := request.ResponseKind()
			request.SetVersion(v)
			response.SetVersion(v)
			if request.IsFlexible() != response.IsFlexible() {
				t.Errorf("%s version %d: request flexible: %v, response: %v", a.Name, v,
					request.IsFlexible(), response.IsFlexible())
			}
		}
	}
}

// TestUnsupportedVersionsAreRefused checks that an unsupported API or version closes the
// connection, since the client could not decode a response.
func TestUnsupportedVersionsAreRefused(t *testing.T) {
	b := newFixture(t)
	refused := func(key, version int16) {
		t.Helper()
		frame := []byte{byte(key >> 8), byte(key), byte(version >> 8), byte(version), 0, 0, 0, 1, 0xff, 0xff}
		response, err := b.service.Start(context.Background(), b.session, frame)
		if !errors.Is(err, api.ErrRefused) || !response.Silent() {
			t.Errorf("key %d version %d: %v", key, version, err)
		}
	}
	for _, a := range b.service.List() {
		if a.Key == 18 {
			continue
		}
		refused(a.Key, a.Max+1)
		refused(a.Key, a.ServedFrom-1)
		refused(a.Key, -1)
	}
	for _, key := range []int16{-1, 4, 5, 6, 7, 27, 52, 71, 72, 82, 83, 87, 95, 30000} {
		refused(key, 0)
	}
}

// TestMaximaAreKafka44 compares the table's maximum versions with kmsg's, which are those of Kafka
// 4.4.
func TestMaximaAreKafka44(t *testing.T) {
	for _, a := range newFixture(t).service.List() {
		r := kmsg.RequestForKey(a.Key)
		if r == nil || kmsg.NameForKey(a.Key) == "" {
			t.Fatalf("kmsg knows no key %d", a.Key)
		}
		if r.MaxVersion() != a.Max {
			t.Errorf("%s: maximum %d, kmsg has %d", a.Name, a.Max, r.MaxVersion())
		}
		if a.Min < 0 || a.Min > a.ServedFrom || a.ServedFrom > a.Max {
			t.Errorf("%s: versions %d, %d, %d are not ascending", a.Name, a.Min, a.ServedFrom, a.Max)
		}
	}
}

// TestNoAPIIsForgotten checks that each API key of Kafka 4.4 is either in the table or deliberately
// omitted. APIS.md gives the reasons.
func TestNoAPIIsForgotten(t *testing.T) {
	keys := []int16{
		4, 5, 6, 7, // removed with ZooKeeper
		52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 82, // sent to controllers by other nodes
		83, 84, 85, 86, 87, // sent to the share coordinator by brokers
		71, 72, // advertised only with a client metrics plugin
	}
	for _, a := range newFixture(t).service.List() {
		if slices.Contains(keys, a.Key) {
			t.Errorf("%s is supported, but listed as omitted", a.Name)
		}
		keys = append(keys, a.Key)
	}
	for key := range int16(kmsg.MaxKey + 1) {
		if !slices.Contains(keys, key) {
			t.Errorf("key %d, %s, has no row", key, kmsg.NameForKey(key))
		}
	}
}

// parked completes a response on a new goroutine. The channel receives its bytes, or nil on error.
func (b *fixture) parked(response api.Response) <-chan []byte {
	done := make(chan []byte, 1)
	// The goroutine exits when the response is complete. The test waits on the channel.
	go func() {
		raw, err := response.AppendTo(&b.waiter, nil)
		if err != nil {
			raw = nil
		}
		done <- raw
	}()
	return done
}

func requireParked(t *testing.T, done <-chan []byte) {
	t.Helper()
	select {
	case raw := <-done:
		t.Fatalf("responded too early: % x", raw)
	default:
	}
}

const second = time.Second
