package reassign

import (
	"errors"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

const mib = 1 << 20

// surveyOf gives each partition 10 MiB, and broker 4 the room. Broker 5 does not report its disk.
func surveyOf(room int64) *survey {
	s := &survey{sizes: sizes{}, disks: map[int32]cluster.DiskSpace{
		3: {Total: 1000 * mib}, 4: {Total: 1000 * mib, Free: room + 50*mib, Room: room},
	}}
	for number := range metadata.PartitionNumber(6) {
		s.sizes[number] = replicaSize{Number: number, Bytes: 10 * mib}
	}
	return s
}

func TestRunningMovesTakeRoomUntilTheyHaveCopied(t *testing.T) {
	to := []int32{4, 2, 1}
	running := metadata.Move{Partitions: numbers{0, 1}, To: to}
	l := newLayout(withOperation(t, newImage(t, 5), metadata.OperationMove, running))
	s := surveyOf(25 * mib)
	f := newForecast(l, s)
	err := f.redirect(2, to)
	if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "broker 4 would get 30 MiB, and has room for 25 MiB") {
		t.Errorf("a third partition: %v", err)
	}
	if err := errors.Join(f.redirect(0, nil), f.redirect(2, to)); err != nil {
		t.Errorf("in place of a cancelled one: %v", err)
	}
	s.stored = map[int32]map[metadata.PartitionNumber]int64{4: {0: 10 * mib}}
	if err := newForecast(l, s).redirect(2, to); err != nil {
		t.Errorf("after the first copy: %v", err)
	}
}

func TestSpaceThatAPlanFreesIsNoRoomForItsCopies(t *testing.T) {
	image := apply(t, newImage(t, 5), setGroups(groupOn(2, 4, 2, 1)))
	f := newForecast(newLayout(image), surveyOf(5*mib)).add([]placement.Move{
		{Group: 2, From: []int32{4, 2, 1}, To: []int32{5, 2, 1}},
		{Group: 1, Partitions: []uint64{0}, From: []int32{1, 2, 3}, To: []int32{1, 2, 4}},
	})
	if err := f.check(f.sortedTargets(), metadata.OperationMove); !errors.Is(err, ErrRefused) {
		t.Errorf("got %v", err)
	}
	if got := f.freeAfter(4); got != 65*mib-placement.EmptySize {
		t.Errorf("broker 4 is left with %d bytes", got)
	}
	warnings := strings.Join(f.spaceWarnings(), "\n")
	if !strings.Contains(warnings, "free space of broker 5 is unknown") || !strings.Contains(warnings, "leaves broker 4 with") {
		t.Errorf("the warnings are %q", warnings)
	}
}

func TestADetourCountsItsWholeGroup(t *testing.T) {
	l, s, to := newLayout(newImage(t, 5)), surveyOf(25*mib), []int32{1, 2, 4}
	s.lacksRoom = func(node int32, _ metadata.ReplicaGroupID) bool { return node == 3 }
	if err := newForecast(l, s).redirect(0, to); err == nil || !strings.Contains(err.Error(), "would get 40 MiB") {
		t.Errorf("a group of four partitions: %v", err)
	}
	s.disks[4] = cluster.DiskSpace{Total: 1000 * mib, Free: 50 * mib, Room: 41 * mib}
	f := newForecast(l, s)
	if err := errors.Join(f.redirect(0, to), f.redirect(1, to)); err != nil {
		t.Fatal(err)
	}
	if got := f.detourWarnings(); len(got) != 1 || !strings.Contains(got[0], "broker 4 too: 2 partitions with 20 MiB") {
		t.Errorf("the warnings are %q", got)
	}
}

func TestAMoveThatWouldWaitForAFullDiskIsRefused(t *testing.T) {
	move := func(partitions []uint64, to ...int32) placement.Move {
		return placement.Move{Group: 1, Partitions: partitions, From: []int32{1, 2, 3}, To: to}
	}
	one, all := []uint64{0}, []uint64{0, 1, 2, 3}
	frees20 := placement.Move{Group: 2, From: []int32{2, 3, 1}, To: []int32{2}}
	for name, c := range map[string]struct {
		moves     []placement.Move
		free      int64
		isRefused bool
	}{
		"a split without a new broker":  {[]placement.Move{move(one, 1)}, 0, true},
		"a split that keeps the member": {[]placement.Move{move(one, 4, 2, 3)}, 0, true},
		"a split after a detour":        {[]placement.Move{move(one, 1, 2, 4)}, 0, false},
		"a group that drops the member": {[]placement.Move{move(all, 1)}, 0, false},
		"a group that keeps the member": {[]placement.Move{move(all, 4, 2, 3)}, 0, false},
		"a group that keeps only it":    {[]placement.Move{move(all, 3)}, 0, true},
		"another move makes room":       {[]placement.Move{move(one, 1), frees20}, 15 * mib, false},
		"another move makes too little": {[]placement.Move{move(one, 1), frees20}, 0, true},
	} {
		s := surveyOf(100 * mib)
		s.disks[3] = cluster.DiskSpace{Total: 100 * mib, Free: c.free}
		s.lacksRoom = func(node int32, _ metadata.ReplicaGroupID) bool { return node == 3 }
		err := newForecast(newLayout(newImage(t, 5)), s).add(c.moves).checkBlocked(c.moves, metadata.OperationMove)
		if errors.Is(err, ErrRefused) != c.isRefused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
