package queues

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

var holdsCall = Call[holdsRequest, []hold]{Name: "retention holds of shares"}

// holdsRequest asks which records the share groups of some coordinator shards still need.
type holdsRequest struct {
	Shards     []int32           `json:"Shards"`
	Partitions []share.Partition `json:"Partitions"`
	// Version is the sender's metadata version. The coordinator waits for it, because older metadata
	// may lack a partition.
	Version metadata.Version `json:"Version"`
	// ChecksPins asks for hold.HasUnpinned.
	ChecksPins bool `json:"ChecksPins,omitempty"`
	// Group, unless empty, leaves out all other groups.
	Group string `json:"Group,omitempty"`
}

// hold records that a group still needs a partition's records, starting at offset From.
type hold struct {
	Partition share.Partition `json:"Partition"`
	Group     string          `json:"Group"`
	From      batch.Offset    `json:"From"`
	// HasUnpinned means that some group may have a dead letter without a pin. See old_letters.go.
	HasUnpinned bool `json:"HasUnpinned,omitempty"`
}

// holds keeps the hold with the lowest offset for each partition.
type holds map[share.Partition]hold

func (all holds) add(h hold) {
	lowest, ok := all[h.Partition]
	hasUnpinned := h.HasUnpinned || lowest.HasUnpinned
	if !ok || cmp.Or(cmp.Compare(h.From, lowest.From), cmp.Compare(h.Group, lowest.Group)) < 0 {
		lowest = h
	}
	lowest.HasUnpinned = hasUnpinned
	all[h.Partition] = lowest
}

func (all holds) addGroup(image *metadata.Image, g *groups.ShareOverview) {
	for _, p := range g.Partitions {
		all.add(hold{Partition: p.Partition, Group: g.ID, From: p.State.Start()})
	}
	// With the policy "latest", only a member that is about to fetch can need existing records.
	isLatest := image.ShareConfig(g.ID).LookbackMs() == metadata.ResetToLatest
	for _, p := range unfetched(image, g) {
		if !isLatest || slices.Contains(g.Subscribed, TopicOf(image, p).Name) {
			all.add(hold{Partition: p, Group: g.ID})
		}
	}
}

func (n *Node) handleHolds(ctx context.Context, _ string, q *holdsRequest) (found []hold, _ error) {
	if err := n.peers.AwaitApplied(ctx, q.Version); err != nil {
		return nil, err
	}
	all, checksPins := holds{}, map[share.Partition]bool{}
	for _, p := range q.Partitions {
		checksPins[p] = q.ChecksPins
	}
	for _, shard := range slices.Compact(slices.Sorted(slices.Values(q.Shards))) {
		overviews, err := n.o.Groups.ConfirmedShareOverviews(ctx, shard)
		if err != nil {
			return nil, err
		}
		for i := range overviews {
			if q.Group != "" && q.Group != overviews[i].ID {
				continue
			}
			all.addGroup(n.o.Replicas.Image(), &overviews[i])
			for _, p := range n.keeper.unpinnedIn(&overviews[i], checksPins) {
				all.add(hold{Partition: p, From: math.MaxInt64, HasUnpinned: true})
			}
		}
	}
	for _, p := range q.Partitions {
		if h, ok := all[p]; ok {
			found = append(found, h)
			delete(all, p)
		}
	}
	return found, nil
}

// collectHolds asks all coordinator shards for their holds on the partitions. It fails unless every
// shard responds, because any shard may have a group that reads them.
func (n *Node) collectHolds(ctx context.Context, asked holdsRequest) (holds, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	if err := n.peers.Sync(ctx); err != nil {
		return nil, err
	}
	all, image := holds{}, n.o.Replicas.Image()
	for leader, shards := range n.ByLeader(KeysOf(image.Topic(n.o.OffsetsTopic))) {
		q := asked
		q.Version = image.Version()
		for _, shard := range shards {
			q.Shards = append(q.Shards, shard.Index)
		}
		found, err := holdsCall.At(ctx, n, leader, "", &q)
		if err != nil {
			return nil, err
		}
		for _, h := range found {
			all.add(h)
		}
	}
	return all, nil
}

// Expiring is a partition in which retention is about to delete the records from Start up to Limit.
type Expiring struct {
	Key          share.Partition
	Topic        string
	Config       metadata.TopicConfig
	Epoch        batch.LeaderEpoch
	Start, Limit batch.Offset
	// Held says why Limit was lowered, if an operator should know.
	Held string

	p *partition.Partition
}

// Hold keeps the records from an offset on. cause continues the partition's name, or is empty.
func (e *Expiring) Hold(from batch.Offset, cause string) {
	if from < e.Limit {
		e.Limit, e.Held = from, cause
	}
}

// DeadJobGuard keeps the records of dead jobs, or accounts for their end. Calls do not overlap.
type DeadJobGuard func(ctx context.Context, all []*Expiring)

// SetDeadJobGuard sets the guard. Until then, retention deletes nothing that may hold a job.
func (n *Node) SetDeadJobGuard(guard DeadJobGuard) { n.monitor.deadJobGuard.Store(&guard) }

// guardRetention is a replication.RetentionGuard. It lowers each partition's deletion limit to the
// first offset that a share group still needs. It asks the coordinators in every retention pass, so
// that no restart, leader change or reset can leave it with a stale limit.
func (m *monitor) guardRetention(limits map[*partition.Partition]batch.Offset) {
	var all []*Expiring
	guard := m.deadJobGuard.Load()
	for p, limit := range limits {
		if topic := m.n.o.Replicas.Image().Topic(p.Topic()); topic != nil && guard != nil {
			all = append(all, &Expiring{
				Key: KeyOf(topic, p.Index()), Topic: topic.Name, Config: m.n.o.Replicas.ConfigOf(topic),
				Epoch: p.LeaderEpoch(), Start: p.LogStart(), Limit: limit, p: p,
			})
		}
		limits[p] = 0
	}
	if len(all) > 0 {
		// A job leaves its group's state only after its dead letter is durable, so this order sees it.
		m.holdUnfinished(all)
		(*guard)(m.tasks.Context(), all)
	}
	held := m.uncleanedFinding()
	slices.SortFunc(all, func(a, b *Expiring) int { return a.Key.Compare(b.Key) })
	for _, e := range all {
		limits[e.p] = e.Limit
		if e.Held != "" {
			held.add(e.p.Name() + " " + e.Held)
		}
	}
	m.setRetentionFinding(held)
}

// uncleanedFinding names the topics of jobs that nothing cleans up. The leader of a topic's first
// partition reports it.
func (m *monitor) uncleanedFinding() (f finding) {
	var names []string
	for t := range m.n.o.Replicas.Image().EachTopic() {
		if m.n.o.Replicas.KeepsForever(t) && m.n.LeaderOf(KeyOf(t, 0)) == m.n.peers.Self() {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		f.add(fmt.Sprintf("%s grows without limit, because it holds jobs and ignores its %s=compact "+
			"(set %[2]s=delete)", name, metadata.ConfigCleanupPolicy))
	}
	return f
}

// holdUnfinished keeps the unfinished jobs in the topics that wait for their share groups.
func (m *monitor) holdUnfinished(all []*Expiring) {
	waiting := map[share.Partition]*Expiring{}
	for _, e := range all {
		if e.Config.RetentionWaitsForShares {
			waiting[e.Key] = e
		}
	}
	if len(waiting) == 0 {
		return
	}
	found, err := m.n.collectHolds(m.tasks.Context(),
		holdsRequest{Partitions: slices.Collect(maps.Keys(waiting))})
	for key, e := range waiting {
		if err != nil {
			e.Hold(0, fmt.Sprintf("waits because a group coordinator is unavailable (%v)", err))
		} else if h, ok := found[key]; ok {
			e.Hold(h.From, fmt.Sprintf("waits for %s at offset %d", groupText(h.Group),
				max(h.From, e.Start)))
		}
	}
}

// ReadersOf returns the given partitions by the share groups that read their topics. It asks about
// all topics at the same time, and fails unless every coordinator responds.
func (n *Node) ReadersOf(ctx context.Context, all []*Expiring) (map[string][]*Expiring, error) {
	byTopic := map[string][]*Expiring{}
	for _, e := range all {
		byTopic[e.Topic] = append(byTopic[e.Topic], e)
	}
	topics := slices.Collect(maps.Keys(byTopic))
	found, err := InParallel(topics, func(topic string) (map[string]bool, error) {
		busy, err := n.findAllBusy(ctx, topic, -1)
		ids := map[string]bool{}
		for _, b := range busy {
			ids[string(b.Group)] = true
		}
		return ids, err
	})
	if err != nil {
		return nil, err
	}
	byGroup := map[string][]*Expiring{}
	for i, ids := range found {
		for id := range ids {
			byGroup[id] = append(byGroup[id], byTopic[topics[i]]...)
		}
	}
	return byGroup, nil
}
