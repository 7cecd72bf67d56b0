package cluster

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file looks up a batch's IDs through the topic's directories, so that it asks only the Raft
// groups that own or may have them. See "The directory" in DESIGN.md.

// directoryFrom is the number of brokers, and of a topic's Raft groups, from which lookups use the
// directories. An owner and a holder each take up to two RPCs, so it would save none below that.
const directoryFrom = 6

// ForceDirectories makes a simulation of a few brokers use the directories. hits counts the batches
// for which all of their owners knew the holders.
func (b *Broker) ForceDirectories(hits *atomic.Int64) { b.directoryHits.Store(hits) }

// usesDirectories need not have the same result on all brokers; see ResetDirectories.
func (r *remote) usesDirectories() bool {
	isLarge := min(len(r.b.View().Brokers), 1+len(r.others)) >= directoryFrom
	return isLarge || r.b.directoryHits.Load() != nil
}

// ForgetDirectory implements partition.RemotePartitions.
func (r *remote) ForgetDirectory() {
	r.directory.Reset()
	r.listings.Add(1) // Another leader may have come between.
}

// forgetDirectories precedes a forced recovery, which may bring back IDs that no listing has had.
// The recovered Raft groups can lead before this broker learns of that from the metadata.
func (b *Broker) forgetDirectories() {
	for t := range b.host.Image().EachTopic() {
		for i := range t.Partitions {
			if _, r, err := b.siblingsOf(t.ID, len(t.Partitions), t.Partitions[i].Group); err == nil {
				r.ForgetDirectory()
			}
		}
	}
}

// ResetDirectories implements partition.RemotePartitions. No directory is complete again until this
// Raft group lists its IDs.
func (r *remote) ResetDirectories(ctx context.Context) error {
	isListing := r.isListing.Load()
	listings := r.listings.Load()
	if !isListing && r.revoked.Load() > listings {
		return nil
	}
	r.directory.Reset()
	none := partition.EmptyLookup()
	none.LockMode = recordid.CheckLocks
	_, err := r.askAll(ctx, none)
	if err == nil && !isListing {
		r.revoked.Store(listings + 1)
	}
	return err
}

// register adds IDs to the local directory, and asks for the listings that it lacks.
func (r *remote) register(l *recordid.Lookup) *recordid.LookupResult {
	found := r.directory.Register(l)
	for _, id := range r.directory.Wanted(r.b.o.Clock.Elapsed()) {
		// Nobody waits for the response, because a later batch asks again.
		wantListingMethod.Begin(r.b, r.b.View().Leadership(id).Node, new(r.address(id)))
	}
	return found
}

// lookUpInDirectories is Lookup for a batch that has just locked its IDs.
func (r *remote) lookUpInDirectories(
	ctx context.Context, l *recordid.Lookup,
) ([]*recordid.LookupResult, error) {
	held, isKnown, err := r.findHolders(ctx, l.All())
	if err != nil {
		return nil, err
	}
	l = new(*l)
	l.LockMode = recordid.Registered
	if !isKnown {
		r.b.undirected.Add(1)
		return r.askAll(ctx, l)
	}
	r.b.directed.Add(1)
	if hits := r.b.directoryHits.Load(); hits != nil {
		hits.Add(1)
	}
	var questions []question
	for _, id := range slices.Sorted(maps.Keys(held)) {
		slices.Sort(held[id])
		questions = append(questions, question{id, l.Subset(held[id])})
	}
	all, err := r.askEach(ctx, questions)
	if err != nil {
		return nil, err
	}
	for i, q := range questions {
		l.Widen(all[i], held[q.group])
		r.marks.Take(q.group, all[i])
	}
	if len(l.Scheduled)+len(l.Cancelled) > 0 {
		// The local lookup has the marks of the local partitions, which may be later.
		all = append(all, &recordid.LookupResult{Marks: r.withoutLocal(r.marks.List())})
	}
	return all, nil
}

// findHolders registers the IDs with their owners. It returns for each other Raft group the places
// of those that it may have, unless an owner cannot tell.
func (r *remote) findHolders(
	ctx context.Context, ids []string,
) (held map[metadata.ReplicaGroupID][]int, isKnown bool, _ error) {
	owned := map[metadata.ReplicaGroupID][]int{}
	for i, id := range ids {
		owned[r.ownerOf(id)] = append(owned[r.ownerOf(id)], i)
	}
	var questions []question
	for _, owner := range slices.Sorted(maps.Keys(owned)) {
		l := &recordid.Lookup{LockMode: recordid.Register, From: r.local, Stamp: r.marks.Stamp(owner)}
		for _, i := range owned[owner] {
			l.Scheduled = append(l.Scheduled, ids[i])
		}
		questions = append(questions, question{owner, l})
	}
	all, err := r.askEach(ctx, questions)
	if err != nil {
		return nil, false, err
	}
	held = map[metadata.ReplicaGroupID][]int{}
	for i, q := range questions {
		if all[i].IsUnknown {
			return nil, false, nil
		}
		r.marks.Take(q.group, all[i])
		for _, h := range all[i].Holders {
			if !slices.Contains(r.others, h.Group) { // One of the two has yet to learn of a regroup.
				return nil, false, nil
			}
			for _, k := range h.IDs {
				if uint(k) >= uint(len(owned[q.group])) { // A malformed response rules out no group.
					return nil, false, nil
				}
				held[h.Group] = append(held[h.Group], owned[q.group][k])
			}
		}
	}
	return held, true, nil
}

func (r *remote) ownerOf(id string) metadata.ReplicaGroupID {
	return r.topic.Partitions[recordid.OwnerOf(id, len(r.topic.Partitions))].Group
}

func (r *remote) withoutLocal(all []staging.Mark) []staging.Mark {
	isLocal := func(m staging.Mark) bool { return !r.Has(m.Partition) }
	return slices.DeleteFunc(slices.Clone(all), isLocal)
}

// question is a lookup for one Raft group.
type question struct {
	group  metadata.ReplicaGroupID
	lookup *recordid.Lookup
}

// askEach returns a result for each question. One for the local Raft group must be a registration.
// That needs no quorum, because a deposed leader cannot commit its batch.
func (r *remote) askEach(
	ctx context.Context, questions []question,
) ([]*recordid.LookupResult, error) {
	all := make([]*recordid.LookupResult, len(questions))
	for i, q := range questions {
		if q.group == r.local {
			all[i] = r.register(q.lookup)
		}
	}
	if err := r.askInRounds(ctx, questions, all); err != nil {
		return nil, err
	}
	return all, r.askSeparately(ctx, all, func(i int) question { return questions[i] })
}

// askInRounds fills in the missing results that a confirmed leader can give at once.
func (r *remote) askInRounds(
	ctx context.Context, questions []question, all []*recordid.LookupResult,
) error {
	v, image := r.b.View(), r.b.host.Image()
	plan := roundPlan{{node: r.b.o.Node}}
	type place struct{ part, lookup int }
	places := map[int]place{}
	for i, q := range questions {
		if node := v.Leadership(q.group).Node; all[i] == nil && node != topology.NoNode {
			k := plan.partFor(node)
			places[i] = place{k, len(plan[k].lookups)}
			plan[k].lookups = append(plan[k].lookups, r.lookupIn(q.lookup, q.group))
		}
	}
	if len(places) == 0 {
		return nil
	}
	witnessed := map[int][]metadata.ReplicaGroupID{}
	for i, q := range questions {
		if _, isAsked := places[i]; isAsked {
			for _, node := range plan.witnesses(v, image.ReplicaGroup(q.group)) {
				k := plan.partFor(node)
				witnessed[k] = append(witnessed[k], q.group)
			}
		}
	}
	for k, groups := range witnessed {
		// Without a header it finds nothing, and the response has only the standings.
		none := &recordid.Lookup{LockMode: recordid.IgnoreLocks}
		plan[k].lookups = append(plan[k].lookups, r.lookupIn(none, groups...))
	}
	replies := r.b.rounds.exchange(ctx, plan)
	standings := make([]raftgroup.Standing, len(replies))
	for i, at := range places {
		id, leader := questions[i].group, replies[at.part]
		if leader.err != nil {
			return leader.err
		}
		for k := range replies {
			standings[k] = replies[k].standing(id)
		}
		if standings[at.part].IsConfirmedBy(standings) {
			all[i] = leader.response.resultOf(leader.first+at.lookup, id)
		}
	}
	return nil
}

// witnesses returns the followers whose standings complete the quorum of a Raft group's leader. It
// prefers the brokers that get a round anyway. g may be nil.
func (plan roundPlan) witnesses(v *topology.View, g *metadata.ReplicaGroup) []int32 {
	if g == nil {
		return nil
	}
	leadership := v.Leadership(g.ID)
	var asked, others []int32
	for _, node := range leadership.InSync {
		switch {
		case node == leadership.Node || !v.IsAlive(node):
		case plan.index(node) >= 0:
			asked = append(asked, node)
		default:
			others = append(others, node)
		}
	}
	all := append(asked, others...)
	return all[:min(len(all), len(g.Members)/2)]
}
