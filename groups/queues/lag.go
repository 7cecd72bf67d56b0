package queues

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// peerTimeout limits the wait for data from other brokers. It is shorter than the RPC timeout, so
// that a coordinator can still respond when a partition's leader does not.
const peerTimeout = 3 * time.Second

// Partition is the progress of a group in one partition.
type Partition struct {
	Topic string `json:"Topic"`
	Index int32  `json:"Index"`
	// Start is the first unfinished offset. End, Lag and Undelivered are -1 while the leader does not
	// respond. Start is then also -1 if no member has fetched from the partition yet.
	Start       batch.Offset `json:"Start"`
	End         batch.Offset `json:"End"`
	Lag         int64        `json:"Lag"`
	Undelivered int64        `json:"Undelivered"` // offsets not yet delivered to any member
	share.Stats
	Totals share.Totals `json:"Totals"`
	// Baseline is the position up to which the group ignores cutoffs.
	Baseline entry.Position `json:"Baseline,omitzero"`
}

// measurement extends Partition with fields that only this package uses.
type measurement struct {
	Partition
	key   share.Partition
	state share.State
	// hasDeleted is set if the stored state has unfinished offsets below the log start offset.
	hasDeleted bool
	// isUnfetched is set if the group has no state in the partition.
	isUnfetched bool
	// looksBack is set if its reset policy would then give it existing records.
	looksBack bool
}

// TopicOf returns the topic of a partition, or nil.
func TopicOf(image *metadata.Image, p share.Partition) *metadata.Topic {
	return image.TopicByID(metadata.TopicID(p.Topic))
}

// KeysOf returns the partitions of a topic, which may be nil.
func KeysOf(t *metadata.Topic) (keys []share.Partition) {
	for i := 0; t != nil && i < len(t.Partitions); i++ {
		keys = append(keys, KeyOf(t, int32(i)))
	}
	return keys
}

// unfetched returns the partitions of a group's topics in which the group has no state yet, so that
// its reset policy will determine the start offset. A topic belongs to the group if the group has
// state in it or a member subscribes to it.
func unfetched(image *metadata.Image, g *groups.ShareOverview) (keys []share.Partition) {
	topics, hasState := map[*metadata.Topic]bool{}, map[share.Partition]bool{}
	for _, p := range g.Partitions {
		topics[TopicOf(image, p.Partition)], hasState[p.Partition] = true, true
	}
	for _, name := range g.Subscribed {
		topics[image.Topic(name)] = true
	}
	for t := range topics {
		keys = append(keys, KeysOf(t)...)
	}
	return slices.DeleteFunc(keys, func(p share.Partition) bool { return hasState[p] })
}

// resetTime returns the ListOffsets timestamp at which a group's reset policy starts.
func resetTime(c *metadata.ShareConfig, now clock.UnixMs) int64 {
	switch back := c.LookbackMs(); back {
	case metadata.ResetToLatest:
		return partition.LatestTimestamp
	case metadata.ResetToEarliest:
		return partition.EarliestTimestamp
	default:
		return max(int64(now)-back, 0)
	}
}

// offsetTable holds offsets by ListOffsets timestamp and partition. An unknown offset is
// batch.NoOffset.
type offsetTable map[int64]map[share.Partition]batch.Offset

func (t offsetTable) want(p share.Partition, times ...int64) {
	for _, time := range times {
		if t[time] == nil {
			t[time] = map[share.Partition]batch.Offset{}
		}
		t[time][p] = batch.NoOffset
	}
}

// fill looks up the offsets in t, with one request per leader and timestamp. It does not wait for
// remote storage, because the monitor measures all groups at once.
func (n *Node) fill(ctx context.Context, t offsetTable) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for time, offsets := range t {
		// The goroutine ends with ctx, and calls.Wait below waits for it.
		calls.Go(func() {
			q := offsetsRequest{Partitions: slices.Collect(maps.Keys(offsets)), Time: time}
			maps.Copy(offsets, n.askOffsets(ctx, q))
		})
	}
	calls.Wait()
}

// Bounds returns the log start offsets and the end offsets of partitions, or batch.NoOffset.
func (n *Node) Bounds(
	ctx context.Context, partitions []share.Partition,
) (firsts, ends map[share.Partition]batch.Offset) {
	t := offsetTable{}
	for _, p := range partitions {
		t.want(p, partition.EarliestTimestamp, partition.LatestTimestamp)
	}
	n.fill(ctx, t)
	return t[partition.EarliestTimestamp], t[partition.LatestTimestamp]
}

func (t offsetTable) measure(topic string, p share.Progress, now clock.UnixMs) measurement {
	first := t[partition.EarliestTimestamp][p.Partition]
	end := t[partition.LatestTimestamp][p.Partition]
	m, state := measurement{key: p.Partition, hasDeleted: p.State.Start() < first}, p.State
	if m.hasDeleted {
		state = state.Since(first)
	}
	m.Partition, m.state = unknownPartition(topic, p.Partition.Index), state
	m.Start, m.Stats, m.Totals, m.Baseline = state.Start(), state.Stats(now), p.Totals, p.Baseline
	if first >= 0 && end >= 0 {
		m.End, m.Lag, m.Undelivered = end, state.Lag(end), int64(max(end-state.Next, 0))
	}
	return m
}

func (t offsetTable) measureUnfetched(topic string, p share.Partition, time int64) measurement {
	m := measurement{Partition: unknownPartition(topic, p.Index), key: p, isUnfetched: true}
	m.looksBack = time != partition.LatestTimestamp
	if start, end := t[time][p], t[partition.LatestTimestamp][p]; start >= 0 && end >= 0 {
		m.Start, m.End = min(start, end), end
		m.state.Next = m.Start
		m.Lag, m.Undelivered = int64(end-m.Start), int64(end-m.Start)
	}
	return m
}

func unknownPartition(topic string, index int32) Partition {
	return Partition{Topic: topic, Index: index, Start: -1, End: -1, Lag: -1, Undelivered: -1}
}

// measure returns each group's progress in all partitions of its topics, sorted by topic and
// partition.
func (n *Node) measure(ctx context.Context, all ...groups.ShareOverview) [][]measurement {
	image, now, table := n.o.Replicas.Image(), n.now(), offsetTable{}
	others := make([][]share.Partition, len(all))
	for i, g := range all {
		for _, p := range g.Partitions {
			table.want(p.Partition, partition.LatestTimestamp, partition.EarliestTimestamp)
		}
		others[i] = unfetched(image, &g)
		for _, p := range others[i] {
			table.want(p, partition.LatestTimestamp, resetTime(image.ShareConfig(g.ID), now))
		}
	}
	n.fill(ctx, table)
	out := make([][]measurement, len(all))
	for i, g := range all {
		for _, p := range g.Partitions {
			if topic := TopicOf(image, p.Partition); topic != nil {
				out[i] = append(out[i], table.measure(topic.Name, p, now))
			}
		}
		time := resetTime(image.ShareConfig(g.ID), now)
		for _, p := range others[i] {
			out[i] = append(out[i], table.measureUnfetched(TopicOf(image, p).Name, p, time))
		}
		slices.SortFunc(out[i], func(a, b measurement) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
		})
	}
	return out
}

func (n *Node) measureOne(ctx context.Context, group string, d *share.Description) []measurement {
	g := groups.ShareOverview{ID: group, Members: len(d.Members), Partitions: d.Partitions}
	for _, m := range d.Members {
		g.Subscribed = append(g.Subscribed, m.TopicNames...)
	}
	return n.measure(ctx, g)[0]
}

// Lags returns a group's lag in all partitions of its topics.
func (n *Node) Lags(ctx context.Context, group string, d *share.Description) []groups.ShareLag {
	return lagsOf(n.measureOne(ctx, group, d))
}

func lagsOf(all []measurement) []groups.ShareLag {
	lags := make([]groups.ShareLag, len(all))
	for i, m := range all {
		lags[i] = groups.ShareLag{Topic: m.Topic, Partition: m.key, Start: m.Start, Lag: m.Lag}
	}
	return lags
}
