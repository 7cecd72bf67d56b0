package groups

import (
	"context"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// ShareOverview holds the data for measuring the progress of a share group.
type ShareOverview struct {
	ID         string
	Members    int
	Subscribed []string // the topics that its members subscribe to and may read
	Partitions []share.Progress
	IsBraking  bool // see share.Group.IsBraking
}

// ShareLag is the lag of a share group in one partition. Unknown values are -1.
type ShareLag struct {
	Topic     string
	Partition share.Partition
	Start     batch.Offset
	Lag       int64
}

func (g *group) appendShareOverview(all []ShareOverview) []ShareOverview {
	if g.shares == nil {
		return all
	}
	return append(all, ShareOverview{
		g.id, g.shares.Size(), g.shares.Subscribed(), g.shares.Progress(g.env.o.Topics()),
		g.shares.IsBraking(),
	})
}

// ShareOverviews returns the share groups that are loaded here, in no order.
func (c *Coordinator) ShareOverviews() (all []ShareOverview) {
	c.run.Visit(func(g *group) { all = g.appendShareOverview(all) })
	return all
}

// ConfirmedShareOverviews returns all share groups of a shard. It fails unless this node has loaded
// the shard and still leads it.
func (c *Coordinator) ConfirmedShareOverviews(
	ctx context.Context, shard int32,
) (all []ShareOverview, err error) {
	err = c.run.VisitConfirmed(ctx, shard, func(g *group) { all = g.appendShareOverview(all) })
	return all, err
}

// ShareGroupAdded returns a channel that is signaled after a share group is created or loaded. It
// supports one receiver.
func (c *Coordinator) ShareGroupAdded() <-chan struct{} { return c.env.shareGroupAdded }

// AssignIdleShareMembers calls share.Group.AssignIdle. Members learn the result from their
// heartbeats.
func (c *Coordinator) AssignIdleShareMembers(
	groupID string, backlogs map[share.Partition]int64,
) error {
	return c.update(groupID, func(fx *effects, g *group) error {
		if err := g.checkShares(groupID); err != nil {
			return err
		}
		g.shares.AssignIdle(c.o.Topics(), backlogs)
		fx.Touch(g)
		return nil
	})
}
