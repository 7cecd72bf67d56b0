package topology

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// ErrNoQuorum means that new partitions would have no leader. Nothing was changed.
var ErrNoQuorum = errors.New("too few brokers can accept writes")

// defaultReplicas is the default replication factor, once the cluster has that many brokers.
const defaultReplicas = 3

// DefaultReplicationFactor returns the effective default for the current number of brokers.
func (v *View) DefaultReplicationFactor() int {
	if len(v.Brokers) < defaultReplicas {
		return 1
	}
	return defaultReplicas
}

// ReplicasMax is the maximum number of voters in a Raft group.
const ReplicasMax = 9

// PlacementRequest describes new partitions of a topic.
type PlacementRequest struct {
	Topic metadata.TopicID
	// Count is the number of new partitions. It is ignored if Assignment lists the brokers of each.
	Count      int
	Assignment [][]int32
	// ReplicationFactor is -1 for the default. An existing topic keeps its replication factor.
	ReplicationFactor int
}

// Place returns the Raft group of each new partition, and the commands that create missing Raft
// groups. The caller must propose those commands before its own.
func (v *View) Place(
	image *metadata.Image, req PlacementRequest,
) (groups []metadata.ReplicaGroupID, before []metadata.Command, err error) {
	p := &placer{image: image, brokers: stayingBrokers(image)}
	if len(req.Assignment) > 0 {
		groups, err = p.byAssignment(req.Assignment)
	} else {
		groups, err = p.byHashing(req, v)
	}
	if err != nil || len(p.created) == 0 {
		return groups, nil, err
	}
	create := metadata.Command{SetReplicaGroups: &metadata.SetReplicaGroups{Groups: p.created}}
	after, _, err := metadata.Apply(image, create)
	if err != nil {
		return nil, nil, err
	}
	if err := CheckGroupGrowth(image, after); err != nil {
		return nil, nil, fmt.Errorf("%w: each distinct list of brokers needs a replica group, so reuse "+
			"the lists of other partitions or omit the assignment: %w",
			metadata.ErrInvalidReplicaAssignment, err)
	}
	return groups, []metadata.Command{create}, nil
}

// placer holds the state of one call to Place.
type placer struct {
	image   *metadata.Image
	brokers []placement.Broker
	created []metadata.ReplicaGroup
}

func (p *placer) nextID() uint32 {
	return uint32(p.image.NextReplicaGroup()) + uint32(len(p.created))
}

// makeGroup plans a new Raft group on nodes. replicas is its target replication factor, or 0 for an
// explicit assignment, which keeps the Raft group out of automatic placement.
func (p *placer) makeGroup(nodes []int32, replicas int) metadata.ReplicaGroupID {
	g := metadata.ReplicaGroup{ID: metadata.ReplicaGroupID(p.nextID()), ReplicationFactor: replicas}
	for _, node := range nodes {
		g.Members = append(g.Members, p.image.Broker(node).Member())
	}
	g.InitialMembers = g.Members
	p.created = append(p.created, g)
	return g.ID
}

// replicasFor returns the number of replicas for a requested replication factor. It rounds 2 up to
// 3, because two voters lose their quorum when either fails.
func (p *placer) replicasFor(requested int, kind error) (int, error) {
	switch n := len(p.brokers); {
	case requested < 1 || requested > min(n, ReplicasMax):
		return 0, fmt.Errorf("%w: %d; there are %d brokers, and a partition can have 1 to %d replicas",
			kind,
			requested,
			n, ReplicasMax)
	case requested == 2 && n == 2:
		return 0, fmt.Errorf("%w: replication factor 2 loses its quorum when either broker fails, and "+
			"the cluster has only two brokers; use 1, or the default, which grows to 3 when a third "+
			"broker joins", kind)
	case requested == 2:
		return 3, nil
	}
	return requested, nil
}

// byHashing spreads partitions over the Raft groups that have the right replication factor and a
// quorum, and creates more Raft groups as needed.
func (p *placer) byHashing(
	req PlacementRequest, view *View,
) (_ []metadata.ReplicaGroupID, err error) {
	var has []uint32
	replicas := defaultReplicas
	if t := p.image.TopicByID(req.Topic); t != nil {
		for i := range t.Partitions {
			has = append(has, uint32(t.Partitions[i].Group))
		}
		first := p.image.ReplicaGroup(t.Partitions[0].Group)
		replicas = max(first.ReplicationFactor, len(first.Members))
	} else if req.ReplicationFactor != -1 {
		if replicas, err = p.replicasFor(req.ReplicationFactor,
			metadata.ErrInvalidReplicationFactor); err != nil {
			return nil, err
		}
	}
	pool := slices.DeleteFunc(poolOf(p.image, replicas), func(g placement.Group) bool {
		return !p.acceptsPartitions(p.image.ReplicaGroup(metadata.ReplicaGroupID(g.ID)))
	})
	for _, g := range placement.MoreGroups(pool, replicas, p.brokers, p.nextID()) {
		p.makeGroup(g.Members, replicas)
		pool = append(pool, g)
	}
	pool = slices.DeleteFunc(pool, func(g placement.Group) bool {
		return !view.canPlaceIn(metadata.ReplicaGroupID(g.ID), g.Members)
	})
	if len(pool) == 0 {
		return nil, fmt.Errorf("%w: no replica group with replication factor %d has a quorum; chronos"+
			" cluster status shows which brokers to start or repair", ErrNoQuorum, replicas)
	}
	return spread(req.Topic, has, req.Count, pool, p.brokers), nil
}

// acceptsPartitions reports whether a Raft group may get new partitions. An empty group on a broker
// that is being removed is about to be deleted.
func (p *placer) acceptsPartitions(g *metadata.ReplicaGroup) bool {
	return !g.IsTemporary &&
		(g.Partitions > 0 || !slices.ContainsFunc(g.Nodes(), p.image.IsBeingRemoved))
}

// canPlaceIn reports whether a Raft group accepts writes, or will after an election. The caller
// passes the voters because the Raft group may be newer than the view.
func (v *View) canPlaceIn(id metadata.ReplicaGroupID, voters []int32) bool {
	if v.IsImpairedForLong(id) {
		return false
	}
	// While a Raft group grows, its new members do not vote yet.
	if actual := v.memberState(v.Leadership(id).Node, id).Voters; len(actual) > 0 {
		voters = actual
	}
	able := 0
	for _, node := range voters {
		// Members that have not opened a new Raft group yet count as Copying.
		if cause := v.memberCause(node, id); v.IsAlive(node) &&
			(cause == CauseNone || cause == CauseCopying) {
			able++
		}
	}
	return 2*able > len(voters)
}

// byAssignment finds or creates a Raft group for each explicit replica list. A list may include
// brokers that are down. Its partition then has no leader until a majority of them is back.
func (p *placer) byAssignment(lists [][]int32) (groups []metadata.ReplicaGroupID, err error) {
	known := map[string]metadata.ReplicaGroupID{}
	for _, g := range p.image.ReplicaGroups()[1:] {
		if len(g.Members) >= g.ReplicationFactor && p.acceptsPartitions(g) && !isMoving(p.image, g.ID) {
			known[fmt.Sprint(g.Nodes())] = g.ID
		}
	}
	for i, list := range lists {
		if err := p.checkList(i, list, len(lists[0])); err != nil {
			return nil, err
		}
		replicas, err := p.replicasFor(len(list), metadata.ErrInvalidReplicaAssignment)
		if err != nil {
			return nil, err
		}
		list = placement.Fill(0, list, replicas, p.brokers)
		key := fmt.Sprint(list)
		if _, ok := known[key]; !ok {
			known[key] = p.makeGroup(list, 0)
		}
		groups = append(groups, known[key])
	}
	return groups, nil
}

func (p *placer) checkList(index int, list []int32, length int) error {
	refuse := func(format string, args ...any) error {
		return fmt.Errorf("%w: list %d: %s", metadata.ErrInvalidReplicaAssignment, index,
			fmt.Sprintf(format, args...))
	}
	if len(list) != length {
		return refuse("has %d brokers, but the first list has %d", len(list), length)
	}
	for i, node := range list {
		if p.image.Broker(node) == nil {
			return refuse("there is no broker %d", node)
		}
		if p.image.IsBeingRemoved(node) {
			return refuse("broker %d is being removed", node)
		}
		if slices.Contains(list[:i], node) {
			return refuse("contains broker %d twice", node)
		}
	}
	return nil
}

// poolOf returns the Raft groups with the given target replication factor.
func poolOf(image *metadata.Image, replicas int) (pool []placement.Group) {
	for _, g := range image.ReplicaGroups() {
		if g.ReplicationFactor == replicas {
			pool = append(pool,
				placement.Group{ID: uint32(g.ID), Members: g.Nodes(), Partitions: g.Partitions})
		}
	}
	return pool
}

func spread(
	topic metadata.TopicID, has []uint32, n int, pool []placement.Group, brokers []placement.Broker,
) []metadata.ReplicaGroupID {
	groups := make([]metadata.ReplicaGroupID, 0, n)
	for _, id := range placement.Spread(topic, has, n, pool, brokers) {
		groups = append(groups, metadata.ReplicaGroupID(id))
	}
	return groups
}

func placementBrokers(brokers []*metadata.Broker) []placement.Broker {
	all := make([]placement.Broker, len(brokers))
	for i, b := range brokers {
		all[i] = placement.Broker{ID: b.Node, Rack: b.Rack, Weight: b.Weight}
	}
	return all
}

// DefaultWeight is the weight of a broker that has been given none.
const DefaultWeight = 100

// isMoving reports whether a running operation moves a whole Raft group.
func isMoving(image *metadata.Image, id metadata.ReplicaGroupID) bool {
	return slices.ContainsFunc(image.Operations(), func(o *metadata.Operation) bool {
		return o.IsRunning() &&
			slices.ContainsFunc(o.Moves, func(m metadata.Move) bool { return m.Group == id })
	})
}
