package reassign

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// TopicPartition names a partition as users do.
type TopicPartition struct {
	Topic string
	Index int32
}

// String returns the partition's name, such as orders-3.
func (p TopicPartition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Index) }

// place says where a partition is in an image.
type place struct {
	topic *metadata.Topic
	index int32
	group metadata.ReplicaGroupID
}

// layout indexes the partitions and the unfinished moves of one image. It is immutable.
type layout struct {
	image  *metadata.Image
	places map[metadata.PartitionNumber]place
	// partitions lists the partitions of each Raft group in ascending order.
	partitions map[metadata.ReplicaGroupID][]metadata.PartitionNumber
	tasks      map[metadata.ReplicaGroupID][]task
}

// task is the part of a move that lies in one Raft group. A move can span several groups, because
// it may have been planned just before a regroup.
type task struct {
	operation *metadata.Operation
	index     int // in operation.Moves
	// partitions is nil if the move covers the whole group.
	partitions []metadata.PartitionNumber
}

func (t task) move() *metadata.Move { return &t.operation.Moves[t.index] }

func (t task) isWhole() bool { return t.partitions == nil }

func newLayout(image *metadata.Image) *layout {
	l := &layout{
		image: image, places: make(map[metadata.PartitionNumber]place, image.Partitions()),
		partitions: map[metadata.ReplicaGroupID][]metadata.PartitionNumber{},
		tasks:      map[metadata.ReplicaGroupID][]task{},
	}
	for t := range image.EachTopic() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			l.places[p.Number] = place{t, int32(i), p.Group}
			l.partitions[p.Group] = append(l.partitions[p.Group], p.Number)
		}
	}
	for _, numbers := range l.partitions {
		slices.Sort(numbers)
	}
	for _, o := range running(image) {
		for i := range o.Moves {
			l.addTasks(o, i)
		}
	}
	return l
}

// addTasks adds the tasks of one move. Deleted partitions and Raft groups have none.
func (l *layout) addTasks(o *metadata.Operation, index int) {
	m := &o.Moves[index]
	if m.Group != metadata.MetadataGroup && l.image.ReplicaGroup(m.Group) != nil {
		l.tasks[m.Group] = append(l.tasks[m.Group], task{o, index, nil})
	}
	byGroup := map[metadata.ReplicaGroupID][]metadata.PartitionNumber{}
	for _, number := range m.Partitions {
		if at, ok := l.places[number]; ok {
			byGroup[at.group] = append(byGroup[at.group], number)
		}
	}
	for id, numbers := range byGroup {
		l.tasks[id] = append(l.tasks[id], task{o, index, numbers})
	}
}

// taskOf returns the task that covers a partition. A task that names the partition takes precedence
// over a task for its whole Raft group.
func (l *layout) taskOf(number metadata.PartitionNumber) (found task, ok bool) {
	for _, t := range l.tasks[l.places[number].group] {
		if _, isNamed := slices.BinarySearch(t.partitions, number); isNamed {
			return t, true
		}
		if t.isWhole() && !ok {
			found, ok = t, true
		}
	}
	return found, ok
}

func (l *layout) groupOf(number metadata.PartitionNumber) *metadata.ReplicaGroup {
	return l.image.ReplicaGroup(l.places[number].group)
}

func (l *layout) nameOf(number metadata.PartitionNumber) TopicPartition {
	at := l.places[number]
	return TopicPartition{at.topic.Name, at.index}
}

// namesOf returns the sorted names of the partitions that still exist.
func (l *layout) namesOf(numbers []metadata.PartitionNumber) (names []TopicPartition) {
	for _, number := range numbers {
		if _, ok := l.places[number]; ok {
			names = append(names, l.nameOf(number))
		}
	}
	slices.SortFunc(names, func(a, b TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
	})
	return names
}

// layoutCache keeps the layout of the last image, because the controller looks at the same image on
// every tick while a copy runs.
type layoutCache struct{ last atomic.Pointer[layout] }

func (c *layoutCache) of(image *metadata.Image) *layout {
	l := c.last.Load()
	if l == nil || l.image != image {
		l = newLayout(image)
		c.last.Store(l)
	}
	return l
}

// without returns the elements of list that are not in others.
func without[T comparable](list, others []T) []T {
	isOther := make(map[T]bool, len(others))
	for _, one := range others {
		isOther[one] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(one T) bool { return isOther[one] })
}

func nodesOf(members []metadata.Member) []int32 {
	return (&metadata.ReplicaGroup{Members: members}).Nodes()
}

// hasAny reports whether one of the brokers has a member of any kind in a Raft group.
func hasAny(g *metadata.ReplicaGroup, nodes []int32) bool {
	return slices.ContainsFunc(g.AllMembers(), func(m metadata.Member) bool {
		return slices.Contains(nodes, m.Node)
	})
}
