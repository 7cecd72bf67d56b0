package reassign

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// A balance leaves a tenth of each disk free, or spareBytesMax of a large one. Health reports a
// disk with less as nearly full.
const spareDivisor, spareBytesMax = 10, 10 << 30

func spareBytes(d cluster.DiskSpace) int64 { return min(d.Total/spareDivisor, spareBytesMax) }

// forecast sums up what moves do to each broker's disk. It is pure.
//
// A replica frees its space only when its move has finished, and moves finish in any order. So the
// copies that a broker gets must fit without the space that other moves will free there.
type forecast struct {
	*layout
	*survey
	// arriving and departing are bytes by broker. They include the running operations.
	arriving, departing map[int32]int64
	// targets has the brokers that get a replica from the moves that were added.
	targets map[int32]bool
	// moving has the target of each partition that moves. stuck lists the Raft groups whose splits
	// need a detour.
	moving map[metadata.PartitionNumber][]int32
	stuck  []*metadata.ReplicaGroup
}

// newForecast returns the forecast for the running operations.
func newForecast(l *layout, measured *survey) *forecast {
	f := &forecast{
		layout: l, survey: measured, arriving: map[int32]int64{}, departing: map[int32]int64{},
		targets: map[int32]bool{}, moving: map[metadata.PartitionNumber][]int32{},
	}
	for _, g := range l.image.ReplicaGroups() {
		if f.lacksRoom != nil &&
			slices.ContainsFunc(g.Nodes(), func(node int32) bool { return f.lacksRoom(node, g.ID) }) {
			f.stuck = append(f.stuck, g)
		}
	}
	for id := range l.tasks {
		for _, number := range l.partitions[id] {
			if t, ok := l.taskOf(number); ok {
				f.count(number, t.move().To, 1)
			}
		}
	}
	return f
}

// count adds the move of one partition, or takes it back if sign is -1.
func (f *forecast) count(number metadata.PartitionNumber, to []int32, sign int64) {
	g, size := f.groupOf(number), f.sizes[number].Bytes
	delete(f.moving, number)
	if sign > 0 {
		f.moving[number] = to
	}
	for _, node := range to {
		if _, has := g.MemberOn(node); !has {
			f.arriving[node] += sign * (max(size-f.stored[node][number], 0) + placement.EmptySize)
		}
	}
	for _, m := range g.Members {
		if !slices.Contains(to, m.Node) {
			f.departing[m.Node] += sign * size
		}
	}
}

// add adds the moves of a plan.
func (f *forecast) add(moves []placement.Move) *forecast {
	for i, numbers := range f.partitionsOf(moves) {
		for _, number := range numbers {
			f.count(number, moves[i].To, 1)
		}
		for _, node := range without(moves[i].To, moves[i].From) {
			f.targets[node] = true
		}
	}
	return f
}

// redirect gives a partition a new target, in place of its running move if it has one. A nil target
// cancels. It changes nothing if the new replicas do not fit.
func (f *forecast) redirect(number metadata.PartitionNumber, to []int32) error {
	has := f.groupOf(number).Nodes()
	old := has
	if to == nil {
		to = has
	}
	if t, ok := f.taskOf(number); ok {
		old = t.move().To
	}
	f.count(number, old, -1)
	f.count(number, to, 1)
	added := without(to, slices.Concat(has, old))
	if err := f.check(added, metadata.OperationMove); err != nil {
		f.count(number, to, -1)
		f.count(number, old, 1)
		return err
	}
	for _, node := range added {
		f.targets[node] = true
	}
	return nil
}

// rooms returns the bytes that each broker with a known disk can still take.
func (f *forecast) rooms() map[int32]int64 {
	rooms := map[int32]int64{}
	for node, d := range f.disks {
		rooms[node] = max(d.Room-f.arrivingAt(node), 0)
	}
	return rooms
}

// freeAfter returns the free space of a broker's disk when all moves have finished.
func (f *forecast) freeAfter(node int32) int64 {
	d := f.disks[node]
	return min(max(d.Free-f.arrivingAt(node)+f.departing[node], 0), d.Total)
}

func (f *forecast) sortedTargets() []int32 { return slices.Sorted(maps.Keys(f.targets)) }

// namedBrokersMax limits the brokers that a refusal describes.
const namedBrokersMax = 5

// check refuses the moves if one of the brokers has no room for its copies.
func (f *forecast) check(nodes []int32, kind metadata.OperationKind) error {
	var causes []string
	for _, node := range nodes {
		if d, isKnown := f.disks[node]; isKnown && f.arrivingAt(node) > d.Room {
			causes = append(causes, fmt.Sprintf("broker %d would get %s, and has room for %s (%s are free)",
				node, sizeText(f.arrivingAt(node)), sizeText(d.Room), sizeText(d.Free)))
		}
	}
	if len(causes) == 0 {
		return nil
	}
	if more := len(causes) - namedBrokersMax; more > 0 {
		causes = append(causes[:namedBrokersMax], fmt.Sprintf("%d more brokers lack room", more))
	}
	remedy := "add a broker, in the same rack if the cluster has racks"
	if kind == metadata.OperationMove {
		remedy = "choose other brokers, or first move partitions away from them"
	}
	return fmt.Errorf("%w: the replicas do not fit, because each disk keeps a reserve: %s; enlarge "+
		"these disks, shorten the retention, or %s", ErrRefused, strings.Join(causes, ", "), remedy)
}

// spaceWarnings names the targets that the moves leave nearly full, or whose disks are unknown.
func (f *forecast) spaceWarnings() (warnings []string) {
	var unknown, tight []int32
	for _, node := range f.sortedTargets() {
		if d, isKnown := f.disks[node]; !isKnown {
			unknown = append(unknown, node)
		} else if f.freeAfter(node) < spareBytes(d) {
			tight = append(tight, node)
		}
	}
	if len(unknown) > 0 {
		warnings = append(warnings, fmt.Sprintf("the free space of %s is unknown, so the replicas may "+
			"not fit; a broker that is down does not report it", topology.NameBrokers(unknown)))
	}
	if len(tight) > 0 {
		warnings = append(warnings, fmt.Sprintf("the plan leaves %s with a nearly full disk; enlarge "+
			"the disk, shorten the retention, or add a broker", topology.NameBrokers(tight)))
	}
	return warnings
}

func sizeText(bytes int64) string { return humanize.IBytes(uint64(max(bytes, 0))) }
