package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/staging"
)

type (
	// look is a names.Look from one group to another, which must know of as many partitions.
	look struct {
		Topic      metadata.TopicID        `json:"Topic"`
		Partitions int                     `json:"Partitions"`
		From       metadata.ReplicaGroupID `json:"From"`
		To         metadata.ReplicaGroupID `json:"To"`
		Look       *names.Look             `json:"Look"`
	}
	// order has commands for a partition.
	order struct {
		Topic     metadata.TopicID  `json:"Topic"`
		Partition int32             `json:"Partition"`
		Commands  []staging.Command `json:"Commands"`
	}
	// release names what a transaction has staged in a partition.
	release struct {
		Topic    metadata.TopicID  `json:"Topic"`
		Producer batch.ProducerID  `json:"Producer"`
		At       staging.Elsewhere `json:"At"`
	}
)

var (
	lookVerb = Verb[look, *names.Found]{
		Name: "look for names", Errors: []WireError{
			{Name: "a batch of another partition is about to take the same name", Err: names.ErrBusy},
			{Name: "a message id is in an open transaction", Err: partition.ErrMessageIDClaimed},
		},
		CheckAnswer: validFound,
	}
	obeyVerb    = Verb[order, struct{}]{Name: "end names", CheckQuestion: validOrder}
	releaseVerb = Verb[release, struct{}]{Name: "release", CheckQuestion: validRelease}
)

// serveNames answers the partitions of other groups.
func (b *Broker) serveNames() {
	lookVerb.Serve(b, func(ctx context.Context, q *look) (*names.Found, error) {
		siblings, known := b.host.Siblings(q.Topic, q.To)
		if siblings == nil || known != q.Partitions || q.Look == nil {
			return nil, fmt.Errorf("it knows %d partitions of the topic, not %d", known, q.Partitions)
		}
		return siblings.Answer(ctx, q.Look, q.From < q.To)
	})
	obeyVerb.Serve(b, func(ctx context.Context, q *order) (struct{}, error) {
		p, err := b.Leading(q.Topic, q.Partition)
		if err == nil {
			err = p.Obey(ctx, q.Commands)
		}
		return struct{}{}, err
	})
	releaseVerb.Serve(b, func(ctx context.Context, q *release) (struct{}, error) {
		p, err := b.Leading(q.Topic, q.At.Partition)
		if err == nil {
			err = p.ReleaseBefore(ctx, q.Producer, q.At)
		}
		return struct{}{}, err
	})
}

// Leading finds a partition that this broker leads.
func (b *Broker) Leading(id metadata.TopicID, index int32) (*partition.Partition, error) {
	p, err := b.host.Partition(id, index)
	if err == nil && !p.Leads() {
		return nil, fmt.Errorf("%w: %s; ask for its leader", partition.ErrNotLeader, p.Name())
	}
	return p, err
}

// LeaderOf returns who leads a partition; NoNode also for one that there is not.
func (v *View) LeaderOf(t *metadata.Topic, index int32) Leadership {
	if t == nil || index < 0 || int(index) >= len(t.Partitions) {
		return Leadership{Node: NoNode}
	}
	return v.Leadership(t.Partitions[index].Group)
}

// abroad is the partitions of a topic that are in other groups than one.
type abroad struct {
	b      *Broker
	topic  *metadata.Topic
	home   metadata.ReplicaGroupID
	others []metadata.ReplicaGroupID
}

// Abroad returns those.
func (b *Broker) Abroad(t *metadata.Topic, home metadata.ReplicaGroupID) partition.Abroad {
	others := map[metadata.ReplicaGroupID]bool{}
	for i := range t.Partitions {
		others[t.Partitions[i].Group] = true
	}
	delete(others, home)
	return &abroad{b, t, home, slices.Sorted(maps.Keys(others))}
}

// Has implements partition.Abroad.
func (a *abroad) Has(index int32) bool {
	return uint(index) >= uint(len(a.topic.Partitions)) || a.topic.Partitions[index].Group != a.home
}

// Look implements partition.Abroad.
func (a *abroad) Look(ctx context.Context, l *names.Look) (all []*names.Found, err error) {
	v, calls := a.b.View(), make([]*Call[*names.Found], len(a.others))
	for i, id := range a.others {
		calls[i] = lookVerb.Begin(a.b, v.Leadership(id).Node,
			&look{a.topic.ID, len(a.topic.Partitions), a.home, id, l})
	}
	for _, c := range calls {
		found, err := c.Wait(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, cmp.Or(found, &names.Found{}))
	}
	return all, nil
}

// Obey implements partition.Abroad.
func (a *abroad) Obey(ctx context.Context, commands map[int32][]staging.Command) (err error) {
	v := a.b.View()
	var calls []*Call[struct{}]
	for _, index := range slices.Sorted(maps.Keys(commands)) {
		calls = append(calls,
			obeyVerb.Begin(a.b, v.LeaderOf(a.topic, index).Node, &order{a.topic.ID, index, commands[index]}))
	}
	for _, c := range calls {
		_, one := c.Wait(ctx)
		err = errors.Join(err, one)
	}
	return err
}

// Release implements partition.Abroad.
func (a *abroad) Release(producer batch.ProducerID, at staging.Elsewhere) error {
	leader := a.b.View().LeaderOf(a.topic, at.Partition).Node
	_, err := releaseVerb.Ask(a.b.life, a.b, leader, &release{a.topic.ID, producer, at})
	return err
}
