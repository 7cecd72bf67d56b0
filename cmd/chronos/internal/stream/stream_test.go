package stream

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

func TestFormat(t *testing.T) {
	r := &kgo.Record{
		Topic: "t", Partition: 3, Offset: 7, Key: []byte("k"), Value: []byte("v\x00"),
		Timestamp: time.UnixMilli(5), Headers: []kgo.RecordHeader{{Key: "a", Value: []byte("b")}, {Key: "c"}},
	}
	for text, want := range map[string]string{
		`%s\n`: "v\x00\n", "plain": "plain", `%t-%p@%o %T %k|%h|%S %K 100%%`: "t-3@7 5 k|a=b,c=|2 1 100%",
		`\x41\t\\`: "A\t\\", `%R`: "\x00\x00\x00\x02", "": "",
	} {
		f, err := ParseFormat(text)
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if got := string(f.Append(nil, r)); got != want {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
	for _, text := range []string{"%", `\`, "%y", `\q`, `\x4`, `\xzz`} {
		if _, err := ParseFormat(text); err == nil {
			t.Errorf("ParseFormat(%q) succeeded, want an error", text)
		}
	}
	f, _ := ParseFormat("%S %K %R")
	if got := string(f.Append(nil, &kgo.Record{})); got != "-1 -1 \xff\xff\xff\xff" {
		t.Errorf("null is %q", got)
	}
}

// TestMerge feeds random partitions in random chunks. The records below the initial end offsets
// must be released in timestamp order, and the records of each partition in offset order.
func TestMerge(t *testing.T) {
	rng := rand.New(rand.NewPCG(seeds.New(t), 0))
	for range 200 {
		starts, ends := map[TopicPartition]int64{}, map[TopicPartition]int64{}
		var queues [][]*kgo.Record
		var old []time.Time
		for i := range 1 + rng.IntN(4) {
			tp, at := TopicPartition{"t", int32(i)}, time.UnixMilli(0)
			starts[tp] = int64(rng.IntN(3))
			ends[tp] = starts[tp] + int64(rng.IntN(20))
			var all []*kgo.Record
			for offset := starts[tp]; offset < ends[tp]+int64(rng.IntN(3)); offset++ {
				if rng.IntN(5) == 0 && offset != ends[tp]-1 {
					continue // Simulate a record removed by compaction.
				}
				at = at.Add(time.Duration(rng.IntN(3)) * time.Millisecond)
				all = append(all, &kgo.Record{Topic: "t", Partition: int32(i), Offset: offset, Timestamp: at})
				if offset < ends[tp] {
					old = append(old, at)
				}
			}
			queues = append(queues, all)
		}
		slices.SortFunc(old, time.Time.Compare)
		m, seen := NewMerge(starts, ends), []time.Time(nil)
		last := map[int32]int64{}
		take := func() {
			for r := m.Next(); r != nil; r = m.Next() {
				if offset, ok := last[r.Partition]; ok && r.Offset <= offset {
					t.Fatalf("offset %d of partition %d comes after %d", r.Offset, r.Partition, offset)
				}
				last[r.Partition] = r.Offset
				if r.Offset < ends[TopicPartition{"t", r.Partition}] {
					seen = append(seen, r.Timestamp)
				}
			}
		}
		for slices.ContainsFunc(queues, func(f []*kgo.Record) bool { return len(f) > 0 }) {
			i := rng.IntN(len(queues))
			for range min(rng.IntN(6), len(queues[i])) {
				m.Add(queues[i][0])
				queues[i] = queues[i][1:]
			}
			take()
		}
		for _, tp := range m.Blocking() {
			m.SkipTo(tp, ends[tp])
		}
		take()
		if !m.IsDone() || !slices.EqualFunc(seen, old, time.Time.Equal) {
			t.Fatalf("done %v, the times are %v, want %v", m.IsDone(), seen, old)
		}
	}
}

func TestMergeIgnoresSecondCopiesAfterASkip(t *testing.T) {
	m := NewMerge(nil, map[TopicPartition]int64{{}: 3})
	first, last := &kgo.Record{Offset: 0}, &kgo.Record{Offset: 2}
	m.Add(first)
	m.SkipTo(TopicPartition{}, 2)
	m.Add(first)
	m.Add(last)
	got := []*kgo.Record{m.Next(), m.Next(), m.Next()}
	if !slices.Equal(got, []*kgo.Record{first, last, nil}) || !m.IsDone() {
		t.Errorf("got %v", got)
	}
}
