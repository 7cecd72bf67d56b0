package api_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/compression"
)

// consumer is a client with a fetch session, as KIP-227 describes it.
type consumer struct {
	b       *fixture
	version int16
	id      int32
	epoch   int32
}

// fetch sends the session's next request. The version determines whether it uses topic names or
// IDs.
func (c *consumer) fetch(
	requested map[string]map[int32]int64, forgotten map[string][]int32, ids map[string][16]byte,
) *kmsg.FetchResponse {
	r := kmsg.NewPtrFetchRequest()
	r.Version = c.version
	r.MaxBytes, r.SessionID, r.SessionEpoch = 1<<20, c.id, c.epoch
	for _, name := range slices.Sorted(maps.Keys(requested)) {
		t := kmsg.NewFetchRequestTopic()
		t.Topic, t.TopicID = name, ids[name]
		for _, index := range slices.Sorted(maps.Keys(requested[name])) {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.FetchOffset, p.PartitionMaxBytes = index, requested[name][index], 1<<20
			p.CurrentLeaderEpoch, p.LastFetchedEpoch = -1, -1
			t.Partitions = append(t.Partitions, p)
		}
		r.Topics = append(r.Topics, t)
	}
	for name, indexes := range forgotten {
		t := kmsg.NewFetchRequestForgottenTopic()
		t.Topic, t.TopicID, t.Partitions = name, ids[name], indexes
		r.ForgottenTopics = append(r.ForgottenTopics, t)
	}
	out := c.b.do(r).(*kmsg.FetchResponse)
	if out.ErrorCode == 0 {
		c.id, c.epoch = out.SessionID, c.epoch+1
	}
	return out
}

// listed returns the partitions in a response, in order.
func listed(out *kmsg.FetchResponse, names map[[16]byte]string) (all []string) {
	for _, t := range out.Topics {
		name := t.Topic
		if name == "" {
			name = names[t.TopicID]
		}
		for _, p := range t.Partitions {
			all = append(all, fmt.Sprintf("%s-%d", name, p.Partition))
		}
	}
	return all
}

// sessionFixture creates a consumer and two topics with three partitions each.
func sessionFixture(t *testing.T, version int16) (
	c *consumer, ids map[string][16]byte, names map[[16]byte]string,
) {
	b := newFixture(t)
	ids = map[string][16]byte{"a": b.topic("a", 3), "b": b.topic("b", 3)}
	names = map[[16]byte]string{ids["a"]: "a", ids["b"]: "b"}
	return &consumer{b: b, version: version}, ids, names
}

func TestFetchSessionSendsOnlyChanges(t *testing.T) {
	for version := int16(7); version <= 18; version++ {
		c, ids, names := sessionFixture(t, version)
		expect := func(step string, out *kmsg.FetchResponse, want ...string) {
			t.Helper()
			if got := listed(out, names); out.ErrorCode != 0 || !slices.Equal(got, want) {
				t.Fatalf("v%d, %s: code %d, named %v, want %v", version, step, out.ErrorCode, got, want)
			}
			if out.SessionID == 0 || out.SessionID != c.id {
				t.Fatalf("v%d, %s: session %d", version, step, out.SessionID)
			}
		}
		put := func(topic string, index int32) {
			c.b.replicas.Of(topic, index).Put(records(t, 2, 10, compression.None))
		}
		all := map[string]map[int32]int64{"a": {0: 0, 1: 0}, "b": {2: 0}}
		expect("full", c.fetch(all, nil, ids), "a-0", "a-1", "b-2")
		expect("nothing new", c.fetch(nil, nil, ids))
		put("a", 1)
		expect("data", c.fetch(nil, nil, ids), "a-1")
		expect("data again, as the offset is the same", c.fetch(nil, nil, ids), "a-1")
		expect("offset moved", c.fetch(map[string]map[int32]int64{"a": {1: 2}}, nil, ids))
		put("a", 0)
		put("a", 1)
		put("b", 2)
		expect("the partition that returned data is last", c.fetch(nil, nil, ids), "a-0", "b-2", "a-1")
		expect("added and forgotten", c.fetch(map[string]map[int32]int64{"a": {0: 2, 1: 4}, "b": {0: 0}},
			map[string][]int32{"b": {2}}, ids), "b-0")
		c.b.replicas.Of("a", 0).SetStart(1)
		expect("log start", c.fetch(nil, nil, ids), "a-0")
		expect("stays forgotten", c.fetch(nil, nil, ids))
		c.b.replicas.Of("b", 0).Offline(fmt.Errorf("disk"))
		expect("an error, each time", c.fetch(nil, nil, ids), "b-0")
		expect("an error, each time", c.fetch(nil, nil, ids), "b-0")
	}
}

func TestFetchSessionRefusals(t *testing.T) {
	requested := map[string]map[int32]int64{"a": {0: 0}}
	for _, version := range []int16{7, 12, 13, 18} {
		c, ids, _ := sessionFixture(t, version)
		expect := func(step string, out *kmsg.FetchResponse, want *kerr.Error) {
			t.Helper()
			if out.ErrorCode != want.Code || len(out.Topics) != 0 || out.SessionID != 0 {
				t.Errorf("v%d, %s: %+v, want %v", version, step, out, want)
			}
		}
		unknown := &consumer{b: c.b, version: version, id: 77, epoch: 1}
		expect("unknown id", unknown.fetch(nil, nil, ids), kerr.FetchSessionIDNotFound)
		c.fetch(requested, nil, ids)
		early := *c
		early.epoch++
		expect("an epoch too far", early.fetch(nil, nil, ids), kerr.InvalidFetchSessionEpoch)
		dup := *c
		c.fetch(nil, nil, ids)
		expect("repeated epoch", dup.fetch(nil, nil, ids), kerr.InvalidFetchSessionEpoch)
		other := *c
		other.version = 25 - version // swaps 7 with 18 and 12 with 13, and so names with IDs
		expect("mixed topic names and IDs", other.fetch(nil, nil, ids), kerr.FetchSessionTopicIDError)
		closing := *c
		closing.epoch = -1
		if out := closing.fetch(requested, nil, ids); out.ErrorCode != 0 || out.SessionID != 0 || len(out.Topics) != 1 {
			t.Errorf("v%d, the last fetch: %+v", version, out)
		}
		expect("after closing", c.fetch(nil, nil, ids), kerr.FetchSessionIDNotFound)
		if s := c.b.service.FetchSessions(); s.Sessions != 0 || s.Partitions != 0 {
			t.Errorf("v%d: %+v are left", version, s)
		}
	}
}

// TestFetchWithoutSession checks that a sessionless fetch creates no session, and that forgetting
// the last partition closes a session.
func TestFetchWithoutSession(t *testing.T) {
	requested := map[string]map[int32]int64{"a": {0: 0}}
	c, ids, _ := sessionFixture(t, 12)
	none := &consumer{b: c.b, version: 12, epoch: -1}
	if out := none.fetch(requested, nil, ids); out.SessionID != 0 || len(out.Topics) != 1 {
		t.Errorf("sessionless: %+v", out)
	}
	c.fetch(requested, nil, ids)
	old := c.id
	c.epoch = 0 // A full fetch replaces the session that it names.
	c.fetch(requested, nil, ids)
	if s := c.b.service.FetchSessions(); s.Sessions != 1 || c.id == old || c.id == 0 {
		t.Errorf("%+v, session %d after %d", s, c.id, old)
	}
	out := c.fetch(nil, map[string][]int32{"a": {0}}, ids)
	if out.ErrorCode != 0 || out.SessionID != 0 || len(out.Topics) != 0 {
		t.Errorf("forgetting all: %+v", out)
	}
	if s := c.b.service.FetchSessions(); s.Sessions != 0 || s.Partitions != 0 {
		t.Errorf("%+v are left", s)
	}
}

// TestFetchSessionOfForgottenPartitions checks that a request that empties its session is treated
// as a sessionless full fetch.
func TestFetchSessionOfForgottenPartitions(t *testing.T) {
	c, ids, names := sessionFixture(t, 13)
	c.fetch(map[string]map[int32]int64{"a": {0: 0}}, nil, ids)
	all := map[string][]int32{"a": {0}, "b": {1}}
	out := c.fetch(map[string]map[int32]int64{"b": {1: 0}}, all, ids)
	if got := listed(out, names); out.SessionID != 0 || !slices.Equal(got, []string{"b-1"}) {
		t.Errorf("session %d, named %v", out.SessionID, got)
	}
	if s := c.b.service.FetchSessions(); s.Sessions != 0 || s.Partitions != 0 {
		t.Errorf("%+v are left", s)
	}
}

// TestFetchSessionSkipsOverlongNames checks that names longer than any valid topic name are never
// cached.
func TestFetchSessionSkipsOverlongNames(t *testing.T) {
	c, ids, _ := sessionFixture(t, 12)
	overlong := map[string]map[int32]int64{strings.Repeat("x", 250): {0: 0}}
	out := c.fetch(overlong, nil, ids)
	if code := out.Topics[0].Partitions[0].ErrorCode; out.SessionID != 0 || code != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("session %d, code %d", out.SessionID, code)
	}
	c.id, c.epoch = 0, 0
	c.fetch(map[string]map[int32]int64{"a": {0: 0}, strings.Repeat("x", 249): {0: 0}}, nil, ids)
	if s := c.b.service.FetchSessions(); s.Sessions != 1 || s.Partitions != 2 {
		t.Errorf("%+v", s)
	}
	if out = c.fetch(overlong, nil, ids); out.ErrorCode != kerr.FetchSessionIDNotFound.Code {
		t.Errorf("code %d", out.ErrorCode)
	}
	if s := c.b.service.FetchSessions(); s.Sessions != 0 || s.Partitions != 0 {
		t.Errorf("%+v are left", s)
	}
}

// TestFetchSessionAgreesWithFullFetches runs random histories against an incremental consumer and a
// sessionless consumer. Both must see the same partition state.
func TestFetchSessionAgreesWithFullFetches(t *testing.T) {
	testenv.Slow(t)
	for seed := range seeds.First(uint64(seeds.Count(60))) {
		rng := rand.New(rand.NewPCG(seed, 3))
		version := []int16{7, 11, 12, 13, 18}[rng.IntN(5)]
		c, ids, names := sessionFixture(t, version)
		full := &consumer{b: c.b, version: version}
		wanted := map[string]map[int32]int64{"a": {}, "b": {}}
		type seen struct{ hw, start int64 }
		known := map[string]seen{}
		for step := range 120 {
			topic, index := []string{"a", "b"}[rng.IntN(2)], int32(rng.IntN(3))
			name := fmt.Sprintf("%s-%d", topic, index)
			requested, forgotten := map[string]map[int32]int64{"a": {}, "b": {}}, map[string][]int32{}
			switch rng.IntN(4) {
			case 0:
				c.b.replicas.Of(topic, index).Put(records(t, 1+rng.IntN(3), 10, compression.None))
			case 1:
				wanted[topic][index] = int64(c.b.replicas.Of(topic, index).HighWatermark())
				requested[topic][index] = wanted[topic][index]
			case 2:
				if _, ok := wanted[topic][index]; ok {
					delete(wanted[topic], index)
					delete(known, name)
					forgotten[topic] = []int32{index}
				}
			}
			if len(wanted["a"])+len(wanted["b"]) == 0 {
				c.id, c.epoch = 0, 0
				continue
			}
			if c.id == 0 || rng.IntN(15) == 0 {
				c.epoch, requested, forgotten = 0, wanted, nil
			}
			out := c.fetch(requested, forgotten, ids)
			if out.ErrorCode != 0 {
				t.Fatalf("seed %d, step %d: code %d", seed, step, out.ErrorCode)
			}
			for _, tp := range out.Topics {
				topic := tp.Topic
				if topic == "" {
					topic = names[tp.TopicID]
				}
				for _, p := range tp.Partitions {
					known[fmt.Sprintf("%s-%d", topic, p.Partition)] = seen{p.HighWatermark, p.LogStartOffset}
				}
			}
			full.id, full.epoch = 0, -1
			for _, tp := range full.fetch(wanted, nil, ids).Topics {
				topic := tp.Topic
				if topic == "" {
					topic = names[tp.TopicID]
				}
				for _, p := range tp.Partitions {
					name := fmt.Sprintf("%s-%d", topic, p.Partition)
					if got := known[name]; got != (seen{p.HighWatermark, p.LogStartOffset}) {
						t.Fatalf("seed %d, step %d, v%d: the session has %+v for %s, want high watermark %d and log start %d", seed, step,
							version, got, name, p.HighWatermark, p.LogStartOffset)
					}
				}
			}
		}
	}
}
