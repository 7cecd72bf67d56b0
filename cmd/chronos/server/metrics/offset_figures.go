package metrics

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Bounds of the families in kafka_exporter's names, whose labels clients make up.
const (
	// groupSeriesMax bounds the groups with series of their own: the first by name. The topics are
	// those that have them in the other families (replication.TopicMetricsMax).
	groupSeriesMax = 100
	// partitionSeriesMax bounds the series by partition, of one family. Where it is reached, the
	// partitions of a topic or of a group are summed up.
	partitionSeriesMax = 5000
	// groupLabelBytesMax bounds the label of a group, whose id may have 32 KiB.
	groupLabelBytesMax = 255
	// others is the label of whatever is summed up.
	others = replication.OtherTopics
)

// OffsetFigures are the samples of those families, by their labels: topic, partition, group.
type OffsetFigures struct {
	partitions, newest, oldest samples           // of topics
	copies                     map[string]copies // of the partitions that have series of their own
	members                    samples           // of groups
	committed, lag             samples
	committedSum, lagSum       samples // over the partitions of a topic
	unknownLags                samples // partitions, by share group
}

// samples sums up values by joined labels.
type samples map[string]float64

func (s samples) add(value float64, labels ...string) {
	s[strings.Join(labels, labelSeparator)] += value
}

// TopicOffsets is where the partitions of one topic begin and end.
type TopicOffsets struct {
	name       string
	id         metadata.TopicID
	partitions []offsetRange
}

// offsetRange is what consumers can read of a partition. What waits for its time is not in it.
type offsetRange struct {
	offline    bool // or, in a cluster, other brokers have it
	start, end batch.Offset
	// isOthers says that another broker has its series: then a sum over all has it once.
	isOthers bool
	copies   copies // zero on a single node
}

// copies counts the replicas of a partition. None is in sync where none leads.
type copies struct {
	all, inSync int
	isPreferred bool // the first one leads
}

// place notes how a partition of a group stands in the cluster. Its leader tells of it, and of one
// without the first broker that is up.
func (r *offsetRange) place(v *cluster.View, id metadata.ReplicaGroupID) {
	g, l := v.Image.ReplicaGroup(id), v.Leadership(id)
	if g == nil { // It is newer than the view.
		r.isOthers = true
		return
	}
	r.copies.all, r.isOthers = len(g.Members), l.Node != v.Self
	if l.Node == cluster.NoNode {
		r.isOthers = slices.ContainsFunc(v.Brokers, func(s cluster.BrokerState) bool {
			return s.IsHeard && s.Serves && s.Node < v.Self
		})
		return
	}
	r.copies.inSync, r.copies.isPreferred = len(l.InSync), l.Node == g.Members[0].Node
}

// OffsetsOf reads them from a node, the oldest topic first.
func OffsetsOf(replicas *replication.Manager) []TopicOffsets {
	topics := slices.DeleteFunc(replicas.Image().Topics(), func(t *metadata.Topic) bool {
		return len(t.Partitions) == 0
	})
	slices.SortFunc(topics, func(a, b *metadata.Topic) int {
		return cmp.Compare(a.Partitions[0].Number, b.Partitions[0].Number)
	})
	var view *cluster.View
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
				r.place(view, t.Partitions[index].Group)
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

// offsetCount makes the figures in two passes over the groups: the first finds those that get
// series of their own.
type offsetCount struct {
	OffsetFigures
	topics map[string]*countedTopic
	own    []countedGroup // sorted by id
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

// CountOffsets makes the figures of topics, the oldest first, and of groups.
func CountOffsets(
	topics []TopicOffsets, eachGroup func(visit func(groups.GroupFigures)),
) OffsetFigures {
	c := offsetCount{
		OffsetFigures: OffsetFigures{
			partitions: samples{}, newest: samples{}, oldest: samples{}, copies: map[string]copies{},
			members: samples{}, committed: samples{}, lag: samples{},
			committedSum: samples{}, lagSum: samples{}, unknownLags: samples{},
		},
		topics: make(map[string]*countedTopic, len(topics)),
	}
	c.addTopics(topics)
	eachGroup(c.choose)
	left := seriesLeft(partitionSeriesMax)
	for i := range c.own {
		c.own[i].detailed = left.take(c.own[i].offsetCount)
	}
	eachGroup(c.addGroup)
	return c.OffsetFigures
}

// seriesLeft is how many series there may still be.
type seriesLeft int

// take takes n of them, if there are so many.
func (l *seriesLeft) take(n int) bool {
	if int(*l) < n {
		return false
	}
	*l -= seriesLeft(n)
	return true
}

func (c *offsetCount) addTopics(topics []TopicOffsets) {
	left := seriesLeft(partitionSeriesMax)
	for i, t := range topics {
		label := t.name
		if i >= replication.TopicMetricsMax {
			label = others
		}
		c.topics[t.name] = &countedTopic{TopicOffsets: t, label: label}
		detailed := label != others && left.take(len(t.partitions))
		for index, p := range t.partitions {
			if p.isOthers {
				continue
			}
			c.partitions.add(1, label)
			partition := partitionLabel(int32(index), detailed)
			if detailed {
				alone := copies{all: 1}
				if !p.offline {
					alone.inSync, alone.isPreferred = 1, true
				}
				c.copies[label+labelSeparator+partition] = cmp.Or(p.copies, alone)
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

// choose keeps the first groups by name.
func (c *offsetCount) choose(g groups.GroupFigures) {
	at, _ := c.find(g.ID)
	if at == groupSeriesMax {
		return
	}
	c.own = slices.Insert(c.own, at, countedGroup{id: g.ID, offsetCount: g.OffsetCount})
	c.own = c.own[:min(len(c.own), groupSeriesMax)]
}

func (c *offsetCount) find(id string) (at int, found bool) {
	return slices.BinarySearchFunc(c.own, id, func(g countedGroup, id string) int {
		return cmp.Compare(g.id, id)
	})
}

func (c *offsetCount) addGroup(g groups.GroupFigures) {
	label, detailed := others, false
	if at, own := c.find(g.ID); own {
		label, detailed = groupLabel(g.ID), c.own[at].detailed
	}
	c.members.add(float64(g.Members), label)
	if g.IsShare {
		c.addShareLags(g, label, detailed)
	}
	for o := range g.Offsets {
		t := c.topics[o.Topic]
		if t == nil || int(o.Partition) >= len(t.partitions) || o.Partition < 0 ||
			(o.TopicID != groups.TopicID{} && o.TopicID != groups.TopicID(t.id)) {
			continue // of a topic that is gone, which has no end
		}
		partition := partitionLabel(o.Partition, detailed && t.label != others)
		c.committed.add(float64(o.Offset), t.label, partition, label)
		c.committedSum.add(float64(o.Offset), t.label, label)
		p := t.partitions[o.Partition]
		if p.offline || g.IsShare {
			continue
		}
		// The group may have committed since the end was read, which is no lag below zero.
		// What lies below the start nobody can read any more.
		lag := float64(max(0, int64(p.end)-max(o.Offset, int64(p.start))))
		c.lag.add(lag, t.label, partition, label)
		c.lagSum.add(lag, t.label, label)
	}
}

// addShareLags adds no sample for a lag that is not known, and counts its partition instead.
func (c *offsetCount) addShareLags(g groups.GroupFigures, label string, detailed bool) {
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

// groupLabel makes a label of an id, which may have any bytes.
func groupLabel(id string) string {
	if len(id) > groupLabelBytesMax {
		id = id[:groupLabelBytesMax] + "…"
	}
	return strings.ToValidUTF8(id, "\uFFFD")
}
