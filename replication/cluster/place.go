package cluster

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// ErrNoQuorum means that new partitions would have no leader. Nothing was changed.
var ErrNoQuorum = errors.New("too few brokers can take writes")

// defaultCopies is how many a topic gets that does not say, as soon as there are so many brokers.
const defaultCopies = 3

// DefaultCopies returns how many such a topic has now.
func (v *View) DefaultCopies() int {
	if len(v.Brokers) < defaultCopies {
		return 1
	}
	return defaultCopies
}

// copiesMax is how many voters a group can have.
const copiesMax = 9

// Wish says where new partitions of a topic are to be.
type Wish struct {
	Topic metadata.TopicID
	// Count is how many there are, unless Lists has the brokers of each.
	Count int
	Lists [][]int32
	// Copies is Kafka's replication factor. -1 is as many as the topic has, or the default.
	Copies int
}

// Place returns the group of each new partition, and the commands that make those which are not
// there.
func (b *Broker) Place(
	image *metadata.Image, w Wish,
) (groups []metadata.ReplicaGroupID, before []metadata.Command, err error) {
	p := &placing{image: image, brokers: weighed(image.Brokers())}
	if len(w.Lists) > 0 {
		groups, err = p.byLists(w.Lists)
	} else {
		groups, err = p.byHashing(w, b.View())
	}
	if err == nil && len(image.ReplicaGroups())+len(p.made) > GroupsMax {
		err = fmt.Errorf("%w: each list of brokers needs a replica group, and %d of them are the most;"+
			" name lists that other partitions have, or none",
			metadata.ErrInvalidReplicaAssignment, GroupsMax)
	}
	if len(p.made) > 0 {
		before = []metadata.Command{{SetReplicaGroups: &metadata.SetReplicaGroups{Groups: p.made}}}
	}
	return groups, before, err
}

// placing is one Place.
type placing struct {
	image   *metadata.Image
	brokers []placement.Broker
	made    []metadata.ReplicaGroup
}

func (p *placing) nextID() uint32 { return uint32(len(p.image.ReplicaGroups()) + len(p.made)) }

func (p *placing) makeGroup(nodes []int32, copies int) metadata.ReplicaGroupID {
	g := metadata.ReplicaGroup{ID: metadata.ReplicaGroupID(p.nextID()), Copies: copies}
	g.Members = membersOn(p.image, &g, nodes)
	g.First = g.Members
	p.made = append(p.made, g)
	return g.ID
}

// copiesFor returns how many copies are made where so many are asked for. With two voters, any
// death would stop both.
func (p *placing) copiesFor(asked int, kind error) (int, error) {
	switch n := len(p.brokers); {
	case asked < 1 || asked > min(n, copiesMax):
		return 0, fmt.Errorf("%w: %d; there are %d brokers, and a partition has 1 to %d copies", kind,
			asked,
			n, copiesMax)
	case asked == 2 && n == 2:
		return 0, fmt.Errorf("%w: 2 copies would stop at any death, and there is no third broker; ask"+
			" for 1, or for the default, which becomes 3 with a third broker", kind)
	case asked == 2:
		return 3, nil
	}
	return asked, nil
}

func (p *placing) byHashing(w Wish, view *View) (_ []metadata.ReplicaGroupID, err error) {
	var has []uint32
	copies := defaultCopies
	if t := p.image.TopicByID(w.Topic); t != nil {
		for i := range t.Partitions {
			has = append(has, uint32(t.Partitions[i].Group))
		}
		first := p.image.ReplicaGroup(t.Partitions[0].Group)
		copies = max(first.Copies, len(first.Members))
	} else if w.Copies != -1 {
		if copies, err = p.copiesFor(w.Copies, metadata.ErrInvalidReplicationFactor); err != nil {
			return nil, err
		}
	}
	pool := poolOf(p.image, copies)
	for _, g := range placement.MoreGroups(pool, copies, p.brokers, p.nextID()) {
		p.makeGroup(g.Members, copies)
		pool = append(pool, g)
	}
	pool = slices.DeleteFunc(pool, func(g placement.Group) bool {
		return !view.canPlaceIn(metadata.ReplicaGroupID(g.ID), g.Members)
	})
	if len(pool) == 0 {
		return nil, fmt.Errorf("%w: no replica group with replication factor %d has a quorum; chronos"+
			" cluster status shows which brokers to start or repair", ErrNoQuorum, copies)
	}
	return spread(w.Topic, has, w.Count, pool, p.brokers), nil
}

// canPlaceIn says whether a group takes writes, or will after an election. The group may be too new
// for the view, so the caller names its members.
func (v *View) canPlaceIn(id metadata.ReplicaGroupID, voters []int32) bool {
	if mutant.On(mutant.PlacedWithoutQuorum) {
		return true
	}
	if v.isImpairedForLong(id) {
		return false
	}
	// While a group grows, its new members do not vote yet.
	if actual := v.said(v.Leadership(id).Node, id).Voters; len(actual) > 0 {
		voters = actual
	}
	able := 0
	for _, node := range voters {
		// The members of a new group count as copying.
		if cause := v.obstacle(node, id); v.Hears(node) && (cause == CauseNone || cause == CauseCopying) {
			able++
		}
	}
	return 2*able > len(voters)
}

// byLists gives each list a group of its own, unless there is one with these members. A list may
// name brokers that are down: its partition then has no leader until a majority of them is back.
func (p *placing) byLists(lists [][]int32) (groups []metadata.ReplicaGroupID, err error) {
	known := map[string]metadata.ReplicaGroupID{}
	for _, g := range p.image.ReplicaGroups()[1:] {
		if len(g.Members) >= g.Copies {
			known[fmt.Sprint(g.Nodes())] = g.ID
		}
	}
	for i, list := range lists {
		if err := p.checkList(i, list, len(lists[0])); err != nil {
			return nil, err
		}
		copies, err := p.copiesFor(len(list), metadata.ErrInvalidReplicaAssignment)
		if err != nil {
			return nil, err
		}
		list = placement.Fill(0, list, copies, p.brokers)
		key := fmt.Sprint(list)
		if _, ok := known[key]; !ok {
			known[key] = p.makeGroup(list, 0)
		}
		groups = append(groups, known[key])
	}
	return groups, nil
}

func (p *placing) checkList(index int, list []int32, length int) error {
	refuse := func(format string, args ...any) error {
		return fmt.Errorf("%w: list %d: %s", metadata.ErrInvalidReplicaAssignment, index,
			fmt.Sprintf(format, args...))
	}
	if len(list) != length {
		return refuse("it names %d brokers, and the first one %d", len(list), length)
	}
	for i, node := range list {
		if p.image.Broker(node) == nil {
			return refuse("there is no broker %d", node)
		}
		if slices.Contains(list[:i], node) {
			return refuse("it names broker %d twice", node)
		}
	}
	return nil
}

// poolOf returns the groups that are meant to have so many members.
func poolOf(image *metadata.Image, copies int) (pool []placement.Group) {
	for _, g := range image.ReplicaGroups() {
		if g.Copies == copies {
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

func weighed(brokers []*metadata.Broker) []placement.Broker {
	all := make([]placement.Broker, len(brokers))
	for i, b := range brokers {
		all[i] = placement.Broker{ID: b.Node, Rack: b.Rack, Weight: b.Weight}
	}
	return all
}

// membersOn returns the members that brokers are in a group, or would be.
func membersOn(image *metadata.Image, g *metadata.ReplicaGroup, nodes []int32) []metadata.Member {
	members := make([]metadata.Member, len(nodes))
	for i, node := range nodes {
		var ok bool
		if members[i], ok = g.MemberOn(node); !ok {
			members[i] = image.Broker(node).Member()
		}
	}
	return members
}
