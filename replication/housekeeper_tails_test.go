package replication

import (
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// upkeepFS counts checkpoints, and all syncs except those of the commit journal.
type upkeepFS struct {
	*vfs.Faulty
	journalSyncs, checkpoints atomic.Int64
}

func (f *upkeepFS) syncs() int64 {
	return f.Ops(vfs.OpSync) + f.Ops(vfs.OpSyncDir) - f.journalSyncs.Load()
}

func (f *upkeepFS) WriteFileAtomic(name string, data []byte) error {
	if strings.HasSuffix(name, datadir.ProducerSnapshot) {
		f.checkpoints.Add(1)
	}
	return f.Faulty.WriteFileAtomic(name, data)
}

func (f *upkeepFS) OpenLog(name string) (vfs.LogFile, error) {
	file, err := f.Faulty.OpenLog(name)
	if err != nil || !strings.HasPrefix(name, "/data/journal/") {
		return file, err
	}
	return syncCountingFile{file, &f.journalSyncs}, nil
}

type syncCountingFile struct {
	vfs.LogFile
	syncs *atomic.Int64
}

func (f syncCountingFile) SyncData() error {
	f.syncs.Add(1)
	return f.LogFile.SyncData()
}

// tailTarget is the smallest Options.TailBytesMax.
const tailTarget = 1 << 20

func startCountingUpkeep(t *testing.T, partitions int32) (*node, *upkeepFS) {
	t.Helper()
	n := &node{t: t, fs: vfs.NewCrash(1), clock: clock.NewManual(time.UnixMilli(1_700_000_000_000))}
	n.tailBytesMax = tailTarget
	disk := &upkeepFS{Faulty: vfs.NewFaulty(n.fs)}
	n.openOver(disk, new([]error))
	t.Cleanup(func() { _ = n.Manager.Close() }) // A test may have closed it.
	topic, err := n.CreateTopic(TopicSpec{Name: "t", Partitions: partitions, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = topic
	return n, disk
}

func (n *node) tailBytes() int64 {
	sum, _, _ := n.keeper.Backlog()
	return sum
}

func (n *node) isFlushing() bool {
	_, _, isFlushing := n.keeper.Backlog()
	return isFlushing
}

// keepMinute does what the housekeeper's timers cause in one minute.
func (n *node) keepMinute() {
	n.keeper.AgeTails()
	for range 60 {
		n.keeper.Trickle()
	}
	for n.isFlushing() { // Wait for the flush of the index.
		runtime.Gosched()
	}
}

// appendBytes appends one record of the given size, and does not wait for its commit.
func (n *node) appendBytes(index int32, size int) {
	n.t.Helper()
	b := n.batch(-1, -1, rec{value: strings.Repeat("x", size)})
	if _, err := n.at(index).Append(n.t.Context(), b, partition.AppendOptions{}); err != nil {
		n.t.Fatal(err)
	}
}

func TestSlowPartitionsCostAtMostOneSyncAMinute(t *testing.T) {
	const partitions, minutes = 4, 30
	check := func(t *testing.T, leader *node, nodes []*node, disks []*upkeepFS, commit func()) {
		write := func() {
			for i := range int32(partitions) {
				leader.appendBytes(i, 300)
			}
			commit()
		}
		write() // creates the files
		var before []int64
		for _, d := range disks {
			before = append(before, d.syncs())
		}
		for range minutes {
			write()
			for _, n := range nodes {
				n.keepMinute()
			}
		}
		for i, d := range disks {
			syncs := d.syncs() - before[i]
			t.Logf("%.2f syncs a minute for each partition", float64(syncs)/partitions/minutes)
			if syncs > partitions*minutes {
				t.Errorf("%d syncs for %d partitions in %d minutes", syncs, partitions, minutes)
			}
			if left := nodes[i].tailBytes(); left != 0 {
				t.Errorf("tails of %d bytes have outlived their greatest age", left)
			}
		}
	}
	t.Run("single node", func(t *testing.T) {
		n, disk := startCountingUpkeep(t, partitions)
		check(t, n, []*node{n}, []*upkeepFS{disk}, n.idle)
	})
	t.Run("brokers", func(t *testing.T) {
		var disks []*upkeepFS
		c := startTrioBy(t, 1, TopicSpec{Partitions: partitions}, func(o *Options, _ *cluster.Limits) {
			disks = append(disks, &upkeepFS{Faulty: vfs.NewFaulty(o.FS)})
			o.FS = disks[len(disks)-1]
		})
		check(t, c.leader, c.nodes, disks, func() {
			c.until("the records are committed", func() bool {
				last := c.leader.at(partitions - 1)
				return last.HighWatermark() == last.LogEnd()
			})
			c.catchUp()
		})
	})
}

// TestCheckpointsUnderLoad scales all sizes down by 1,024, and writes to the partitions in turn.
func TestCheckpointsUnderLoad(t *testing.T) {
	const target, spacing = tailTarget, tailTarget / 64
	for _, tc := range []struct {
		name               string
		partitions         int32
		recordBytes, total int
		tailsMax           int64
		checkpointsMax     int64
	}{
		{"below the target", 8, 8000, target * 9 / 10, target, 0},
		{"at the target", 32, 8000, 3 * target, target + 3*spacing, 2 * target / spacing},
		{"spaced out", 200, 4000, 4 * target, 2 * target, 3 * target / spacing},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n, disk := startCountingUpkeep(t, tc.partitions)
			k, sinceLast := n.keeper, 0
			for i := range tc.total / (tc.recordBytes + 70) {
				n.appendBytes(int32(i)%tc.partitions, tc.recordBytes)
				sinceLast += tc.recordBytes + 100
				for len(k.Wake) > 0 {
					<-k.Wake
					before := disk.checkpoints.Load()
					k.KeepPace()
					if disk.checkpoints.Load() == before {
						continue
					}
					if sinceLast < spacing {
						t.Fatalf("a checkpoint follows the previous one after %d bytes", sinceLast)
					}
					sinceLast = 0
				}
				if sum := n.tailBytes(); sum > tc.tailsMax {
					t.Fatalf("the tails have %d bytes, want at most %d", sum, tc.tailsMax)
				}
			}
			if got := disk.checkpoints.Load(); got > tc.checkpointsMax {
				t.Errorf("%d checkpoints, want at most %d", got, tc.checkpointsMax)
			}
		})
	}
}

// TestTailsOfAllPartitionsAreBounded lets the tails outgrow the checkpoints. The longest must go
// without a pause down to the bound, and then one a second down to the target.
func TestTailsOfAllPartitionsAreBounded(t *testing.T) {
	n, _ := startCountingUpkeep(t, 10)
	for i := range int32(10) {
		n.appendBytes(i, int(i+1)*100_000)
	}
	k := n.keeper
	wantTails := func(count int32) {
		t.Helper()
		sum := int64(0)
		for i := range int32(10) {
			sum += n.at(i).TailBytes()
			if (n.at(i).TailBytes() > 0) != (i < count) {
				t.Fatalf("partition %d has a tail of %d bytes; want only the %d shortest", i, n.at(i).TailBytes(), count)
			}
		}
		if n.tailBytes() != sum {
			t.Errorf("%d bytes are counted, the partitions have %d", n.tailBytes(), sum)
		}
	}
	for len(k.Wake) > 0 {
		<-k.Wake
		k.KeepPace()
	}
	wantTails(8)
	k.Trickle()
	wantTails(7)
	n.keepMinute()
	wantTails(4)
	if err := n.Manager.Close(); err != nil || n.tailBytes() != 0 {
		t.Errorf("%d bytes are left when all is closed: %v", n.tailBytes(), err)
	}
}

// TestMessageIDsKeepTheirTimeWithoutACheckpoint checks that a power failure does not extend the life
// of IDs that are older than a minute.
func TestMessageIDsKeepTheirTimeWithoutACheckpoint(t *testing.T) {
	n, disk := startCountingUpkeep(t, 1)
	n.set(metadata.ConfigDedupTTL, "600000")
	n.sendIDs(0, "a")
	n.keepMinute()
	if disk.checkpoints.Load() != 0 {
		t.Fatal("a short tail got a checkpoint")
	}
	n.clock.Advance(9 * time.Minute)
	n.powerCut()
	n.sendIDs(-1, "a")
	n.clock.Advance(time.Minute)
	n.sendIDs(1, "a")
}

func TestSealedStagingSegmentsGetACheckpoint(t *testing.T) {
	n, _ := startCountingUpkeep(t, 1)
	n.set(metadata.ConfigInternalSegmentBytes, "16384")
	for i := range 8 {
		n.appendAcked(n.batch(5, batch.Sequence(i), rec{strings.Repeat("x", 4000), new(1000)}))
	}
	n.keepMinute()
	if l := partition.NewProbe(n.part()).Log(progress.Staging); l.Segments() < 2 || l.RecoveryPoint() != l.End() {
		t.Errorf("cleaning stops at offset %d of %d, in %d segments", l.RecoveryPoint(), l.End(), l.Segments())
	}
}

// TestHousekeeperTimers runs the goroutine, whose timers must checkpoint an old tail.
func TestHousekeeperTimers(t *testing.T) {
	n, disk := startCountingUpkeep(t, 1)
	n.put(rec{value: "a"})
	n.keeper.Start()
	for deadline := time.Now().Add(testenv.Patience); disk.checkpoints.Load() == 0; runtime.Gosched() {
		n.clock.Advance(time.Second)
		if time.Now().After(deadline) {
			t.Fatal("the tail got no checkpoint")
		}
	}
}
