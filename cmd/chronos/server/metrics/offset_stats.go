package metrics

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Cardinality limits of the kafka_exporter families, whose label values are chosen by clients.
const (
	// groupSeriesMax is the number of groups, in name order, that get their own series. Topics are
	// limited by replication.TopicMetricsMax, as in the other families.
	groupSeriesMax = 100
	// partitionSeriesMax limits the per-partition series of one family. The partitions of a topic or
	// group that does not fit are summed.
	partitionSeriesMax = 5000
	// groupLabelBytesMax limits the length of a group label, because a group ID may be 32 KiB long.
	groupLabelBytesMax = 255
	// others is the label value of the summed series.
	others = replication.OtherTopics
)

// OffsetStats holds the samples of the kafka_exporter families. Keys join the label values in the
// order topic, partition, group.
type OffsetStats struct {
	partitions, newest, oldest samples                  // partition counts and end and start offsets
	replicas                   map[string]replicaCounts // only partitions with their own series
	members                    samples                  // by group
	committed, lag             samples
	committedSum, lagSum       samples // summed over a topic's partitions
	unknownLags                samples // partition count by share group
	unknownConsumerLags        samples // partition count by consumer group
}

// samples accumulates values, keyed by joined label values.
type samples map[string]float64

func (s samples) add(value float64, labels ...string) {
	s[strings.Join(labels, labelSeparator)] += value
}

// TopicOffsets holds the start and end offsets of a topic's partitions.
type TopicOffsets struct {
	name       string
	id         metadata.TopicID
	partitions []offsetRange
}

// offsetRange is the range of a partition that consumers can read. It excludes scheduled records
// that are still pending.
type offsetRange struct {
	offline    bool // also set if this broker has no replica
	start, end batch.Offset
	// isRemote is set if another broker exports the partition's series, so that a sum over all brokers
	// counts the partition once.
	isRemote bool
	replicas replicaCounts // zero on a single node
}

// replicaCounts counts the replicas of a partition. inSync is 0 if there is no leader.
type replicaCounts struct {
	all, inSync int
	isPreferred bool // the first replica is the leader
}

// setReplication fills in the replica counts from the partition's Raft group, and decides which
// broker exports the partition. That is the leader or, if there is none, the serving broker with
// the lowest ID.
func (r *offsetRange) setReplication(v *topology.View, id metadata.ReplicaGroupID) {
	g, l := v.Image.ReplicaGroup(id), v.Leadership(id)
	if g == nil { // The Raft group is newer than the view.
		r.isRemote = true
		return
	}
	r.replicas.all, r.isRemote = len(g.Members), l.Node != v.Self
	if l.Node == topology.NoNode {
		r.isRemote = slices.ContainsFunc(v.Brokers, func(s topology.BrokerState) bool {
			return s.IsAlive && s.Serves && s.Node < v.Self
		})
		return
	}
	r.replicas.inSync, r.replicas.isPreferred = len(l.InSync), l.Node == g.Members[0].Node
}

// OffsetsOf returns the offsets of all topics, the oldest topic first.
func OffsetsOf(replicas *replication.Manager) []TopicOffsets {
	topics := slices.DeleteFunc(replicas.Image().Topics(), func(t *metadata.Topic) bool {
		return len(t.Partitions) == 0
	})
	slices.SortFunc(topics, func(a, b *metadata.Topic) int {
		return cmp.Compare(a.Partitions[0].Number, b.Partitions[0].Number)
	})
	var view *topology.View
	if b := replicas.Broker(); b != nil {
		view = b.View()
	}
	all := make([]TopicOffsets, len(topics))
	for i, t := range topics {
		all[i] = TopicOffsets{
			name: t.Name, id: t.ID, partitions: make([]offsetRange, len(t.Partitions)),
		}
		for index := range t.Partitions {
			r := &all[i].partitions[index]
			if view != nil {
				r.setReplication(view, view.GroupOf(t, int32(index)))
			}
			p, err := replicas.Partition(t.ID, int32(index))
			if err != nil {
				r.offline = true
				continue
			}
			r.start, r.end = p.LogStart(), p.HighWatermark()
		}
	}
	return all
}

// offsetCollector builds OffsetStats in two passes over the groups. The first pass selects the
// groups that get their own series, and the second adds the samples.
type offsetCollector struct {
	OffsetStats
	topics   map[string]*countedTopic
	selected []countedGroup // groups with their own series, sorted by ID
}

type countedTopic struct {
	TopicOffsets
	label string
}

type countedGroup struct {
	id          string
	offsetCount int
	detailed    bool // whether its partitions have series of their own
}

// CountOffsets computes the samples for topics and groups. topics must be ordered oldest first.
func CountOffsets(
	topics []TopicOffsets, eachGroup func(visit func(groups.GroupStats)),
) OffsetStats {
	c := offsetCollector{
		partitions: samples{}, newest: samples{}, oldest: samples{},
		replicas: map[string]replicaCounts{},
		members:  samples{}, committed: samples{}, lag: samples{},
		committedSum: samples{}, lagSum: samples{}, unknownLags: samples{},
		unknownConsumerLags: samples{},
		topics:              make(map[string]*countedTopic, len(topics)),
	}
	c.addTopics(topics)
	eachGroup(c.choose)
	left := seriesBudget(partitionSeriesMax)
	for i := range c.selected {
		c.selected[i].detailed = left.take(c.selected[i].offsetCount)
	}
	eachGroup(c.addGroup)
	return c.OffsetStats
}

// seriesBudget is the number of series that may still be created.
type seriesBudget int

// take subtracts n from the budget, or returns false if too little is left.
func (l *seriesBudget) take(n int) bool {
	if int(*l) < n {
		return false
	}
	*l -= seriesBudget(n)
	return true
}

func (c *offsetCollector) addTopics(topics []TopicOffsets) {
	left := seriesBudget(partitionSeriesMax)
	for i, t := range topics {
		label := t.name
		if i >= replication.TopicMetricsMax {
			label = others
		}
		c.topics[t.name] = &countedTopic{TopicOffsets: t, label: label}
		detailed := label != others && left.take(len(t.partitions))
		for index, p := range t.partitions {
			if p.isRemote {
				continue
			}
			c.partitions.add(1, label)
			partition := partitionLabel(int32(index), detailed)
			if detailed {
				alone := replicaCounts{all: 1}
				if !p.offline {
					alone.inSync, alone.isPreferred = 1, true
				}
				c.replicas[label+labelSeparator+partition] = cmp.Or(p.replicas, alone)
			}
			if p.offline {
				continue
			}
			c.newest.add(float64(p.end), label, partition)
			c.oldest.add(float64(p.start), label, partition)
		}
	}
}

func partitionLabel(index int32, own bool) string {
	if !own {
		return others
	}
	return strconv.Itoa(int(index))
}

// choose adds g to the selection, which keeps the first groupSeriesMax groups by ID.
func (c *offsetCollector) choose(g groups.GroupStats) {
	at, _ := c.find(g.ID)
	if at == groupSeriesMax {
		return
	}
	c.selected = slices.Insert(c.selected, at, countedGroup{id: g.ID, offsetCount: g.OffsetCount})
	c.selected = c.selected[:min(len(c.selected), groupSeriesMax)]
}

func (c *offsetCollector) find(id string) (at int, found bool) {
	return slices.BinarySearchFunc(c.selected, id, func(g countedGroup, id string) int {
		return cmp.Compare(g.id, id)
	})
}

func (c *offsetCollector) addGroup(g groups.GroupStats) {
	label, detailed := others, false
	if at, own := c.find(g.ID); own {
		label, detailed = groupLabel(g.ID), c.selected[at].detailed
	}
	c.members.add(float64(g.Members), label)
	if g.IsShare {
		c.addShareLags(g, label, detailed)
	}
	for o := range g.Offsets {
		t := c.topics[o.Topic]
		if t == nil || int(o.Partition) >= len(t.partitions) || o.Partition < 0 ||
			(o.TopicID != groups.TopicID{} && o.TopicID != groups.TopicID(t.id)) {
			continue // The topic was deleted, so there is no end offset.
		}
		partition := partitionLabel(o.Partition, detailed && t.label != others)
		c.committed.add(float64(o.Offset), t.label, partition, label)
		c.committedSum.add(float64(o.Offset), t.label, label)
		p := t.partitions[o.Partition]
		if g.IsShare {
			continue
		}
		if p.offline {
			c.unknownConsumerLags.add(1, label)
			continue
		}
		// The group may have committed after the end offset was read, so clamp the lag to zero. Records
		// below the log start offset cannot be read and do not count.
		lag := float64(max(0, int64(p.end)-max(o.Offset, int64(p.start))))
		c.lag.add(lag, t.label, partition, label)
		c.lagSum.add(lag, t.label, label)
	}
}

// addShareLags adds a share group's lag samples. A partition with unknown lag gets no sample and is
// counted in unknownLags.
func (c *offsetCollector) addShareLags(g groups.GroupStats, label string, detailed bool) {
	unknown := g.OffsetCount - len(g.ShareLags) // These have not been measured yet.
	for _, l := range g.ShareLags {
		if l.Lag < 0 {
			unknown++
		} else if t := c.topics[l.Topic]; t != nil {
			partition := partitionLabel(l.Partition.Index, detailed && t.label != others)
			c.lag.add(float64(l.Lag), t.label, partition, label)
			c.lagSum.add(float64(l.Lag), t.label, label)
		}
	}
	c.unknownLags.add(float64(unknown), label)
}

// groupLabel converts a group ID, which may contain any bytes, to a valid label value of bounded
// length.
func groupLabel(id string) string {
	if len(id) > groupLabelBytesMax {
		id = id[:groupLabelBytesMax] + "…"
	}
	return strings.ToValidUTF8(id, "\uFFFD")
}
