package group

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
)

// Partition is a group's progress in one partition. If Err is set, End and Lag are unknown.
type Partition struct {
	Topic     string
	Index     int32
	Committed *int64 // nil before the first commit
	End, Lag  int64
	Member    *Member // nil if the partition is not assigned
	Err       error
}

// Describe returns one group with its lag.
func Describe(ctx context.Context, c service.Cluster, id string) (*Group, error) {
	g, err := find(ctx, c, id, false)
	if err == nil {
		err = Measure(ctx, c, g)
	}
	if err != nil {
		return nil, err
	}
	return g, g.Err
}

// Measure sets the lag of groups in every partition of their topics. Without a committed offset,
// all records of a partition count. Those that were deleted before the group read them never do.
func Measure(ctx context.Context, c service.Cluster, all ...*Group) error {
	names := map[string]bool{}
	for _, g := range all {
		maps.Copy(names, g.topics)
	}
	q := service.OffsetQuery{Topics: slices.Sorted(maps.Keys(names)), Time: service.Latest}
	topics, err := c.Offsets(ctx, q)
	for _, g := range all {
		g.measure(topics)
	}
	return err
}

func (g *Group) measure(topics map[string]service.Topic) {
	first := map[string]int{} // the position of each topic in g.Partitions
	for _, name := range g.Topics() {
		first[name], g.Err = len(g.Partitions), cmp.Or(g.Err, topics[name].Err)
		for i, o := range topics[name].Partitions {
			c := g.committed[partitionID{name, int32(i)}]
			p := Partition{Topic: name, Index: int32(i), Committed: c.offset, End: o.End}
			p.Err = cmp.Or(c.err, o.Err)
			if p.Err == nil {
				next := max(o.Start, *cmp.Or(c.offset, &o.Start))
				p.Lag = max(o.End-next, 0)
			} else {
				g.UnknownLags++
			}
			g.Partitions, g.Lag = append(g.Partitions, p), g.Lag+p.Lag
		}
	}
	for _, m := range g.Members {
		for _, t := range m.assigned {
			for _, index := range t.Partitions {
				if index >= 0 && int(index) < len(topics[t.Topic].Partitions) {
					p := &g.Partitions[first[t.Topic]+int(index)]
					p.Member, m.Partitions, m.Lag = m, m.Partitions+1, m.Lag+p.Lag
				}
			}
		}
	}
}
