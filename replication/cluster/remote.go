package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file has the RPCs between siblings, the partitions of one topic, when they are in different
// Raft groups. Schedule IDs and message IDs are unique across a topic, so a write to one partition
// can duplicate, replace or cancel a record in another.

type (
	// lookupRequest asks another Raft group for records with certain schedule or message IDs, which
	// are unique across a topic. Both sides must agree on the topic's partition count.
	lookupRequest struct {
		Topic      metadata.TopicID        `json:"Topic"`
		Partitions int                     `json:"Partitions"`
		From       metadata.ReplicaGroupID `json:"From"`
		To         metadata.ReplicaGroupID `json:"To"`
		Lookup     *recordid.Lookup        `json:"Look"`
	}
	// applyRequest propagates cancellations and replacements to a partition.
	applyRequest struct {
		Topic     metadata.TopicID  `json:"Topic"`
		Partition int32             `json:"Partition"`
		Commands  []staging.Command `json:"Commands"`
	}
	// adoptRequest has edited recurring records, as staged, for the partition of their series.
	adoptRequest struct {
		Topic     metadata.TopicID `json:"topic"`
		Partition int32            `json:"partition"`
		Records   [][]byte         `json:"records"`
	}
	// releaseRequest identifies scheduled records that a transaction has staged in a partition.
	releaseRequest struct {
		Topic    metadata.TopicID      `json:"Topic"`
		Producer batch.ProducerID      `json:"Producer"`
		At       staging.SupersededRef `json:"At"`
	}
)

var (
	lookupMethod = Method[lookupRequest, *recordid.LookupResult]{
		Name: "look for names", Errors: []WireError{
			{Name: "a batch of another partition is about to take the same name", Err: recordid.ErrBusy},
			{Name: "a message id is in an open transaction", Err: partition.ErrMessageIDClaimed},
		},
		CheckResponse: validLookupResult,
	}
	applyMethod   = Method[applyRequest, struct{}]{Name: "end names", CheckRequest: validApply}
	releaseMethod = Method[releaseRequest, struct{}]{Name: "release", CheckRequest: validRelease}
	// The partition checks the records of adoptMethod.
	adoptMethod = Method[adoptRequest, struct{}]{Name: "adopt recurring records"}
)

// serveRemote registers the RPCs that partitions in other Raft groups call.
func (b *Broker) serveRemote() {
	lookupMethod.Serve(b, b.handleLookup)
	b.serveListings()
	roundMethod.Serve(b, func(_ context.Context, q *Bulk) (*roundResponse, error) {
		lookups, err := decodeLookups(q.Data)
		return b.respondTo(lookups), err
	})
	applyMethod.Serve(b, func(ctx context.Context, q *applyRequest) (struct{}, error) {
		p, err := b.LeaderPartition(q.Topic, q.Partition)
		if err == nil {
			err = p.ApplyRemote(ctx, q.Commands)
		}
		return struct{}{}, err
	})
	adoptMethod.Serve(b, func(ctx context.Context, q *adoptRequest) (struct{}, error) {
		p, err := b.LeaderPartition(q.Topic, q.Partition)
		if err == nil {
			err = p.Adopt(ctx, q.Records)
		}
		return struct{}{}, err
	})
	releaseMethod.Serve(b, func(ctx context.Context, q *releaseRequest) (struct{}, error) {
		p, err := b.LeaderPartition(q.Topic, q.At.Partition)
		if err == nil {
			err = p.ReleaseBefore(ctx, q.Producer, q.At)
		}
		return struct{}{}, err
	})
}

func (b *Broker) handleLookup(
	ctx context.Context, q *lookupRequest,
) (*recordid.LookupResult, error) {
	siblings, r, err := b.siblingsOf(q.Topic, q.Partitions, q.To)
	if err != nil || q.Lookup == nil {
		return nil, cmp.Or(err, errors.New("the request has no lookup"))
	}
	found := r.respond(q.Lookup, func(l *recordid.Lookup) (found *recordid.LookupResult) {
		if found, err = siblings.HandleLookup(ctx, l, q.From < q.To); err != nil {
			return nil
		}
		return found
	})
	return found, err
}

// respond serves a lookup of another Raft group. lookUp returns nil if it fails.
func (r *remote) respond(
	l *recordid.Lookup, lookUp func(*recordid.Lookup) *recordid.LookupResult,
) *recordid.LookupResult {
	if l.LockMode == recordid.CheckLocks {
		r.directory.Reset() // It misses these IDs.
	}
	if l.LockMode != recordid.Register {
		return lookUp(l)
	}
	if lookUp(partition.EmptyLookup()) == nil {
		return nil
	}
	return r.register(l)
}

// siblingsOf returns a topic's partitions in one Raft group and their access to the others, for a
// lookup whose sender knows the given number of partitions.
func (b *Broker) siblingsOf(
	topic metadata.TopicID, partitions int, id metadata.ReplicaGroupID,
) (*partition.Siblings, *remote, error) {
	siblings, known := b.host.Siblings(topic, id)
	if b.Member(id) == nil { // A regroup may have replaced the Raft group.
		return nil, nil, fmt.Errorf("this broker has no member of replica group %d", id)
	}
	var r *remote
	if siblings != nil {
		r, _ = siblings.Remote().(*remote)
	}
	// The siblings learn of added partitions before the host publishes them.
	if r == nil || known != partitions || len(r.topic.Partitions) != partitions {
		return nil, nil, fmt.Errorf(
			"this broker knows %d partitions of the topic, but the caller knows %d", known, partitions)
	}
	return siblings, r, nil
}

// LeaderPartition returns a partition that this broker leads, or an error.
func (b *Broker) LeaderPartition(id metadata.TopicID, index int32) (*partition.Partition, error) {
	p, err := b.host.Partition(id, index)
	if err == nil && !p.IsLeader() {
		return nil, fmt.Errorf("%w: %s; refresh the metadata to find its leader", partition.ErrNotLeader,
			p.Name())
	}
	return p, err
}

// remote reaches, by RPC, the partitions of a topic that are outside the local Raft group.
type remote struct {
	b      *Broker
	topic  *metadata.Topic
	local  metadata.ReplicaGroupID
	others []metadata.ReplicaGroupID

	directory *recordid.Directory
	marks     recordid.KnownMarks
	// Whoever sets isListing owns listAgainAt.
	isListing   atomic.Bool
	listAgainAt time.Duration
	// listings rises whenever a directory may have got a listing of the local Raft group, and revoked
	// is one more than its value before the last reset of all directories.
	listings, revoked atomic.Int64
}

// Remote returns access to the partitions of t that are outside the given Raft group.
func (b *Broker) Remote(
	t *metadata.Topic, local metadata.ReplicaGroupID,
) partition.RemotePartitions {
	others := map[metadata.ReplicaGroupID]bool{}
	for i := range t.Partitions {
		others[t.Partitions[i].Group] = true
	}
	directory := recordid.NewDirectory(slices.Sorted(maps.Keys(others)))
	delete(others, local)
	return &remote{
		b: b, topic: t, local: local, others: slices.Sorted(maps.Keys(others)), directory: directory,
	}
}

// Has implements partition.RemotePartitions.
func (r *remote) Has(index int32) bool {
	return uint(index) >= uint(len(r.topic.Partitions)) || r.topic.Partitions[index].Group != r.local
}

// Exists implements partition.RemotePartitions.
func (r *remote) Exists() bool { return len(r.others) > 0 }

// Lookup implements partition.RemotePartitions.
func (r *remote) Lookup(ctx context.Context, l *recordid.Lookup) ([]*recordid.LookupResult, error) {
	if l.LockMode != recordid.CheckLocks || !r.Exists() {
		return r.askAll(ctx, l)
	}
	if r.usesDirectories() {
		return r.lookUpInDirectories(ctx, l)
	}
	// The lookup resets the directories too, but too late: another batch could register after this
	// one has asked its Raft group, and before it has reached the owner.
	if err := r.ResetDirectories(ctx); err != nil {
		return nil, err
	}
	return r.askAll(ctx, l)
}

// askAll returns a result for each of r.others.
func (r *remote) askAll(
	ctx context.Context, l *recordid.Lookup,
) (all []*recordid.LookupResult, err error) {
	if l.Declared != nil || l.LockMode == recordid.WaitOnly || !r.Exists() {
		all = make([]*recordid.LookupResult, len(r.others))
	} else if all, err = r.askAllInRounds(ctx, l); err != nil {
		return nil, err
	}
	if err := r.askSeparately(ctx, all, func(i int) question {
		return question{r.others[i], l}
	}); err != nil {
		return nil, err
	}
	return all, nil
}

// askSeparately fills in the missing results. Each takes an RPC of its own, which may wait, and in
// which the leader confirms itself.
func (r *remote) askSeparately(
	ctx context.Context, all []*recordid.LookupResult, questionFor func(i int) question,
) error {
	if !slices.Contains(all, nil) {
		return nil
	}
	v, calls := r.b.View(), make([]*Call[*recordid.LookupResult], len(all))
	for i := range all {
		if q := questionFor(i); all[i] == nil {
			calls[i] = lookupMethod.Begin(r.b, v.Leadership(q.group).Node,
				&lookupRequest{r.topic.ID, len(r.topic.Partitions), r.local, q.group, q.lookup})
		}
	}
	for i, c := range calls {
		if c == nil {
			continue
		}
		found, err := c.Wait(ctx)
		if err != nil {
			return err
		}
		all[i] = cmp.Or(found, &recordid.LookupResult{})
	}
	return nil
}

// ApplyRemote implements partition.RemotePartitions.
func (r *remote) ApplyRemote(
	ctx context.Context, commands map[int32][]staging.Command,
) (err error) {
	v := r.b.View()
	var calls []*Call[struct{}]
	for _, index := range slices.Sorted(maps.Keys(commands)) {
		calls = append(calls,
			applyMethod.Begin(r.b, v.LeaderOf(r.topic, index).Node,
				&applyRequest{r.topic.ID, index, commands[index]}))
	}
	for _, c := range calls {
		_, callErr := c.Wait(ctx)
		err = errors.Join(err, callErr)
	}
	return err
}

// Adopt implements partition.RemotePartitions.
func (r *remote) Adopt(ctx context.Context, index int32, stored [][]byte) error {
	if int(index) >= len(r.topic.Partitions) {
		return fmt.Errorf("this broker does not know partition %d yet", index)
	}
	leader := r.b.View().LeaderOf(r.topic, index).Node
	_, err := adoptMethod.At(ctx, r.b.peers, leader, &adoptRequest{r.topic.ID, index, stored})
	return err
}

// Release implements partition.RemotePartitions.
func (r *remote) Release(producer batch.ProducerID, at staging.SupersededRef) error {
	leader := r.b.View().LeaderOf(r.topic, at.Partition).Node
	_, err := releaseMethod.At(r.b.ctx, r.b.peers, leader, &releaseRequest{r.topic.ID, producer, at})
	return err
}
