package consumer

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// The expected bytes are literals derived from Kafka's message definitions.
func TestRecordsMatchKafkaFormat(t *testing.T) {
	w := newHarness(t)
	w.g.epoch, w.g.targetEpoch, w.g.topicsHash = 7, 6, 0x0102030405060708
	m := &member{
		id: "m", epoch: 5, previousEpoch: 4, state: stateUnrevoked,
		instanceID: "i", clientID: "c", clientHost: "/h", rebalanceTimeout: 300 * time.Second,
		assignor: "range",
		target:   assignor.Assignment{{Topic: assignor.TopicID{1, 15: 2}, Partitions: []int32{0, 258}}},
		revoking: assignor.Assignment{{Topic: assignor.TopicID{1, 15: 2}, Partitions: []int32{3}}},
	}
	w.g.subscribe(m, []string{"t", "s"}, "")
	classic := &member{
		id:               "c",
		rebalanceTimeout: time.Second,
		classic: &classicProfile{
			session: 45 * time.Second, protocols: []Protocol{{"range", []byte{0, 1, 2}}},
		},
	}
	w.g.subscribe(classic, nil, "a+")
	const topic = "01000000000000000000000000000002"
	tests := []struct {
		name string
		got  Record
		key  []string
		want []string
	}{
		{
			"group", w.g.epochRecord(),
			[]string{"0003", "0001 67"},
			[]string{"0000", "00000007", "01 00 08 0102030405060708"},
		},
		{
			"target epoch", w.g.targetEpochRecord(),
			[]string{"0006", "0001 67"},
			[]string{"0000", "00000006", "00"},
		},
		{
			"member", w.g.memberRecord(m),
			[]string{"0005", "0001 67", "0001 6d"},
			[]string{
				"0000", "02 69", "00", "02 63", "03 2f68", // instance, rack, client, host
				"03 02 73 02 74", "00", // topics, regex
				"000493e0", "06 72616e6765", "00", // rebalance timeout, assignor
			},
		},
		{
			"classic member", w.g.memberRecord(classic),
			[]string{"0005", "0001 67", "0001 63"},
			[]string{
				"0000", "00", "00", "01", "01", "01", "03 612b", "000003e8", "00",
				"01 00 12", "01", "0000afc8", "02 06 72616e6765 04 000102 00", "00",
			},
		},
		{
			"target", w.g.targetRecord(m),
			[]string{"0007", "0001 67", "0001 6d"},
			[]string{"0000", "02", topic, "03 00000000 00000102", "00", "00"},
		},
		{
			"current", w.g.currentRecord(m),
			[]string{"0008", "0001 67", "0001 6d"},
			[]string{
				"0000", "00000005", "00000004", "01",
				"01", "02", topic, "02 00000003", "00", "00", // nothing assigned, one revoked
			},
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if key := fromHex(t, tt.key); !bytes.Equal(tt.got.Key, key) {
				t.Errorf("key is %x, want %x", tt.got.Key, key)
			}
			if value := fromHex(t, tt.want); !bytes.Equal(tt.got.Value, value) {
				t.Errorf("value is %x, want %x", tt.got.Value, value)
			}
		})
	}
}

func fromHex(t *testing.T, parts []string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(strings.Join(parts, ""), " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// sameRecords compares two lists without regard to order.
func sameRecords(a, b []Record) bool {
	text := func(records []Record) []string {
		all := make([]string, len(records))
		for i, r := range records {
			all[i] = hex.EncodeToString(r.Key) + " " + hex.EncodeToString(r.Value)
		}
		slices.Sort(all)
		return all
	}
	return slices.Equal(text(a), text(b))
}

// busyGroup returns a group with members of all kinds in the middle of a reconciliation.
func busyGroup(t *testing.T) *harness {
	w := newHarness(t)
	a, b, s := w.client("a", "orders"), w.client("b", "orders"), w.static("s", "i")
	a.regex = new("pay.*")
	converge(a, b, s)
	s.epoch = StaticLeaveEpoch
	s.beat()
	w.topics.set("orders", 9)
	w.topics.set("payments", 9)
	b.beat()
	a.beat()
	gone := w.client("gone", "orders")
	gone.beat()
	gone.epoch = LeaveEpoch
	gone.beat()
	return w
}

// The full log, the compacted log and a snapshot all replay to the same group.
func TestReplay(t *testing.T) {
	w := busyGroup(t)
	want := w.g.snapshot()
	newest := make(map[string]int)
	for i, r := range w.log {
		newest[string(r.Key)] = i
	}
	var compacted []Record
	for i, r := range w.log {
		if newest[string(r.Key)] == i {
			compacted = append(compacted, r)
		}
	}
	for name, log := range map[string][]Record{"all": w.log, "compacted": compacted, "whole": want} {
		g := replay(t, log, &w.o, w.now)
		if !sameRecords(g.snapshot(), want) || !g.IsDurable() {
			t.Errorf("%s: the group is %+v\nwant %+v", name, g.Describe(), w.g.Describe())
		}
	}
}

// Deleting a group leaves no records, even if the write that removed a member had failed.
func TestDelete(t *testing.T) {
	w := newHarness(t)
	a := w.client("a", "orders")
	a.beat()
	w.now = w.now.Add(time.Hour)
	if removed, records := w.g.Tick(w.now); len(removed) != 1 || len(records) == 0 {
		t.Fatalf("%v removed with %d records", removed, len(records))
	}
	w.g.CompleteWrite(errors.New("no space"))
	if !w.g.IsStored() || w.g.IsDurable() {
		t.Fatal("the group ignores the failed write")
	}
	w.store(w.g.Delete())
	left := make(map[string][]byte)
	for _, r := range w.log {
		left[string(r.Key)] = r.Value
	}
	for key, value := range left {
		if value != nil {
			t.Errorf("%q is left", key)
		}
	}
	if g := replay(t, w.log, &w.o, w.now); g.Size() > 0 || g.IsStored() {
		t.Errorf("a replay finds %+v", g.Describe())
	}
}

// The write after a failed write is a full snapshot.
func TestLostWrite(t *testing.T) {
	w := busyGroup(t)
	b := w.client("new", "orders")
	r := b.request()
	_, records := w.heartbeat(&r)
	if len(records) == 0 || w.g.IsDurable() {
		t.Fatalf("a join has %d records", len(records))
	}
	w.g.CompleteWrite(errors.New("no space"))
	_, records = w.g.Tick(w.now)
	w.store(records)
	if !w.g.IsDurable() {
		t.Error("the group is still not durable")
	}
	if g := replay(t, w.log, &w.o, w.now); !sameRecords(g.snapshot(), w.g.snapshot()) {
		t.Errorf("the log has %+v\nwant %+v", g.Describe(), w.g.Describe())
	}
}

// Replaying a corrupt record succeeds or returns errRecord, and never panics.
func TestBadRecords(t *testing.T) {
	w := busyGroup(t)
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	failed := 0
	for range 20_000 {
		r := w.log[rng.IntN(len(w.log))]
		key, value := slices.Clone(r.Key), slices.Clone(r.Value)
		if len(value) > 0 && rng.IntN(2) == 0 {
			value = value[:rng.IntN(len(value))]
		} else if len(value) > 0 {
			value[rng.IntN(len(value))] ^= byte(1 + rng.IntN(255))
		} else {
			key = key[:rng.IntN(len(key))]
		}
		if _, ours, err := GroupOf(key); !ours || err != nil {
			failed++
			continue
		}
		g := NewGroup("g", &w.o)
		if err := g.Replay(key, value); err != nil {
			failed++
			if !errors.Is(err, errRecord) {
				t.Fatalf("error is %v", err)
			}
		}
		g.Loaded(w.now)
	}
	if failed < 5000 {
		t.Errorf("only %d records were refused", failed)
	}
	for _, kind := range []int16{0, 1, 2, kindPartitions, kindRegex, 99} {
		if _, ours, err := GroupOf(groupKey(kind, "g")); ours || err != nil {
			t.Errorf("kind %d: %v, %v", kind, ours, err)
		}
	}
}
