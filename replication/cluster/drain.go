package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// ErrUnknownBroker means that the cluster has no broker with some node ID. Nothing was changed.
var ErrUnknownBroker = errors.New("unknown broker")

// Drain sets whether a broker avoids leadership. The flag is in the metadata, so it survives
// restarts. Drain does not wait until other brokers have taken over; View.LedBy shows that.
func (b *Broker) Drain(ctx context.Context, node int32, isDrained bool) error {
	older := b.store.Image()
	image, err := b.Change(ctx, func(image *metadata.Image) ([]metadata.Command, error) {
		if image.Broker(node) == nil {
			return nil, UnknownBrokerError(image, node)
		}
		if image.IsDrained(node) == isDrained && image.Level() >= metadata.OperationsLevel {
			return nil, nil
		}
		set := &metadata.SetDrained{Node: node, IsDrained: isDrained}
		return []metadata.Command{{SetDrained: set}}, nil
	})
	if err != nil {
		return err
	}
	return b.AwaitPropagation(ctx, older, image)
}

// UnknownBrokerError returns an error that wraps ErrUnknownBroker and lists the brokers that exist.
func UnknownBrokerError(image *metadata.Image, node int32) error {
	if image.WasRemoved(node) {
		return fmt.Errorf("%w %d: it has already been removed from the cluster", ErrUnknownBroker, node)
	}
	var nodes []int32
	for _, known := range image.Brokers() {
		nodes = append(nodes, known.Node)
	}
	return fmt.Errorf("%w %d: the cluster has %s; chronos cluster status lists them", ErrUnknownBroker,
		node, NameBrokers(nodes))
}

// LedGroup is a Raft group that some broker leads.
type LedGroup struct {
	ID         metadata.ReplicaGroupID
	Partitions int
	// Successor is the broker that would take over after a drain, or NoNode if none could.
	Successor int32
}

// LedBy returns the Raft groups that a broker leads, in order of ID.
func (v *View) LedBy(node int32) (led []LedGroup) {
	for _, g := range v.Image.ReplicaGroups() {
		l := v.Leadership(g.ID)
		if l.Node != node {
			continue
		}
		one := LedGroup{ID: g.ID, Partitions: g.Partitions, Successor: NoNode}
		if i := slices.IndexFunc(g.Members, func(m metadata.Member) bool {
			// A leader that is not confirmed yet reports no ISR.
			return m.Node != node && (slices.Contains(l.InSync, m.Node) || !l.IsConfirmed) &&
				v.IsAlive(m.Node) && !v.Hangs(m.Node) && !v.Image.AvoidsLeadership(m.Node) &&
				v.memberState(m.Node, g.ID).Condition == raftgroup.Healthy
		}); i >= 0 {
			one.Successor = g.Members[i].Node
		}
		led = append(led, one)
	}
	return led
}
