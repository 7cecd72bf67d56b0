package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// TestUpdatesMatchTheSource moves one directory through the backups of a random history, first in
// order and then at random. After each update it must behave like the source after a power failure.
func TestUpdatesMatchTheSource(t *testing.T) {
	testenv.Slow(t)
	for seed := range uint64(seeds.Count(6)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h, standby := newHistory(t, seed), vfs.NewCrash(seed)
			update := func(s snapshot) {
				must(Run(t.Context(), h.store, Options{
					FS: standby, DataDir: dataDir, BackupID: s.id, Workers: 1 + int(seed%3),
				}))
				h.want(standby, s)
			}
			for range 10 {
				if s := h.grow(h.rng.IntN(80)); h.rng.IntN(4) > 0 {
					update(s)
				}
			}
			for range 8 {
				update(h.backups[h.rng.IntN(len(h.backups))])
			}
			for _, dir := range must(inspect.Verify(t.Context(), inspect.VerifyOptions{FS: standby, DataDir: dataDir})) {
				if dir.Problems > 0 {
					t.Errorf("%s has problems", dir.Name)
				}
			}
		})
	}
}

// cutsDuring returns the disks that a power failure leaves before each change that run makes. It
// also returns what a killed process leaves.
func cutsDuring(disk *vfs.Crash, run func(vfs.FS)) (disks []*vfs.Crash) {
	rng, faulty := rand.New(rand.NewPCG(1, 2)), vfs.NewFaulty(disk)
	for _, op := range []vfs.Op{
		vfs.OpCreate, vfs.OpWrite, vfs.OpTruncate, vfs.OpSync, vfs.OpSyncDir, vfs.OpRename, vfs.OpRemove, vfs.OpMkdir,
	} {
		faulty.Add(vfs.Fault{Op: op, Before: func(string) {
			disks = append(disks, disk.CrashClone([]float64{0, 0.5, 0.5, 1}[rng.IntN(4)], rng))
		}})
	}
	run(faulty)
	return disks
}

// files describes the files that a server would read.
func files(fs vfs.FS, dir string) string {
	var out strings.Builder
	for _, name := range slices.Sorted(slices.Values(must(fs.List(dir)))) {
		switch path := fs.PathJoin(dir, name); {
		case name == datadir.Downloads || name == "LOCK" || name == "recovery-point" || strings.HasSuffix(name, ".tmp"):
		case must(fs.Stat(path)).IsDir():
			out.WriteString(files(fs, path))
		default:
			fmt.Fprintf(&out, "%s %x\n", path, must(fs.ReadFile(path)))
		}
	}
	return out.String()
}

func TestPowerFailureAtEveryOperation(t *testing.T) {
	testenv.Slow(t)
	h := newHistory(t, 3)
	h.create("passing", 1)
	h.send("passing", 0, "k=v")
	first := h.grow(50)
	if topic := h.Image().Topic("passing"); topic != nil {
		check(h.DeleteTopic(topic.ID))
	}
	second := h.grow(70)
	disk, unreachable := vfs.NewCrash(1), objectstore.NewDir(vfs.NewCrash(1), "/gone")
	var before snapshot
	for _, next := range []snapshot{first, second, first} {
		checked := map[string]bool{}
		// Starting a node is slow, and most power failures lead to the same files.
		want := func(fs *vfs.Crash, s snapshot) {
			if key := s.id + files(fs.CrashClone(0, nil), dataDir+"/topics"); !checked[key] {
				checked[key] = true
				h.want(fs, s)
			}
		}
		cuts := cutsDuring(disk, func(fs vfs.FS) { must(h.restore(fs, next.id)) })
		for i := 0; i < len(cuts); i += seeds.Stride() {
			fs := cuts[i]
			switch state := must(datadir.ReadRestore(fs, dataDir)); {
			case state == nil && before.id == "":
			case state.IsComplete && state.Backup == next.id:
				want(fs, next)
			case state.IsComplete:
				want(fs, before)
			default:
				if _, err := tryNode(t, fs, next.at); !errors.Is(err, datadir.ErrRestoreUnfinished) {
					t.Fatalf("a node starts on an unfinished restore with %v", err)
				}
				_, err := inspect.Verify(t.Context(), inspect.VerifyOptions{FS: fs, DataDir: dataDir})
				if !errors.Is(err, datadir.ErrRestoreUnfinished) {
					t.Fatalf("the verification of an unfinished restore ends with %v", err)
				}
				if before.id != "" { // An update no longer needs the store.
					_, err := Run(t.Context(), unreachable, Options{FS: fs, DataDir: dataDir, Workers: 1})
					if err == nil || !strings.Contains(err.Error(), "is now complete") {
						t.Fatalf("without the store, the update ends with %v", err)
					}
				}
			}
			must(h.restore(fs, next.id))
			want(fs, next)
		}
		t.Logf("%d power failures, %d different results", len(cuts), len(checked))
		before = next
	}
}

func TestAnUpdateFetchesOnlyWhatIsNew(t *testing.T) {
	h, disk := newHistory(t, 1), vfs.NewCrash(1)
	fill := func(records int) snapshot {
		for i := range records {
			h.send("plain", 0, fmt.Sprintf("k=%02000d", i))
		}
		return h.grow(0)
	}
	first := fill(300)
	full := must(h.restore(disk, ""))
	second := fill(5)
	for _, s := range []snapshot{second, first} {
		read := disk.BytesReadUnder(dataDir + "/topics")
		r := must(h.restore(disk, s.id))
		read = disk.BytesReadUnder(dataDir+"/topics") - read
		if !r.IsUpdate || r.IsUnchanged || r.FetchedBytes > full.Bytes/20 || read > full.Bytes/2 {
			t.Errorf("the update to %s reads %d local bytes and has the result %+v", s.id, read, r)
		}
		h.want(disk, s)
	}
	faulty := vfs.NewFaulty(disk)
	if r := must(h.restore(faulty, first.id)); !r.IsUnchanged || faulty.Ops(vfs.OpLock)+faulty.Ops(vfs.OpWrite) > 0 {
		t.Errorf("restoring the same backup again has the result %+v, or uses the directory", r)
	}
	read := disk.BytesReadUnder(dataDir + "/topics")
	check(must(tryNode(t, disk, first.at)).Close())
	if read = disk.BytesReadUnder(dataDir+"/topics") - read; read > full.Bytes/5 {
		t.Errorf("the first start reads %d of %d bytes", read, full.Bytes)
	}
}

func TestAFailedUpdateKeepsTheEarlierBackup(t *testing.T) {
	h, disk := newHistory(t, 2), vfs.NewCrash(1)
	first := h.grow(40)
	must(h.restore(disk, ""))
	second := h.grow(80)
	for nth := 1; ; nth++ {
		fs := disk.CrashClone(1, nil)
		h.objects.Add(vfs.Fault{Op: vfs.OpOpen, Nth: nth, Err: vfs.ErrIO})
		_, err := h.restore(fs, "")
		h.objects.Clear()
		if err == nil {
			h.want(fs, second)
			break
		}
		h.want(fs, first)
	}
	ctx, cancel := context.WithCancel(t.Context())
	faulty := vfs.NewFaulty(disk, vfs.Fault{Op: vfs.OpRename, Glob: datadir.Restore, Before: func(string) { cancel() }})
	must(Run(ctx, h.store, Options{FS: faulty, DataDir: dataDir}))
	h.want(disk, second)
}

func TestIDsAndTransactionsContinue(t *testing.T) {
	h, disk := newHistory(t, 1), vfs.NewCrash(1)
	h.create("t", 1, "chronos.dedup.ttl.ms=3600000")
	used := must(h.NextProducerID())
	h.send("t", 0, "k=first", "chronos-message-id=m")
	h.begin("t", 0, 7, "k=open")
	h.begin("t", 0, 8, "k=staged", "chronos-schedule-delay=1m")
	h.grow(0)
	must(h.restore(disk, ""))
	n := must(tryNode(t, disk, began.Add(50*time.Minute)))
	defer n.Close()
	p, r := partitionOf(n.Manager, "t", 0), n.Image().Restore()
	if n.ClusterID() == h.ClusterID() || r.Epoch < 65536 || p.LeaderEpoch() < r.Epoch ||
		must(n.NextProducerID()) < used+1<<32 {
		t.Errorf("the node has the cluster ID %s, the epoch %d and %+v", n.ClusterID(), p.LeaderEpoch(), r)
	}
	must(n.FinishRestore(t.Context(), replication.FinishOptions{}))
	n.send("t", 0, "k=duplicate", "chronos-message-id=m")
	n.end("t", 0, 7, false)
	n.end("t", 0, 8, true)
	n.advance(20 * time.Minute)
	n.send("t", 0, "k=expired", "chronos-message-id=m")
	if got := fmt.Sprint(visible(p, false)); got != "[k=first k=staged k=expired]" {
		t.Errorf("consumers see %s", got)
	}
}

func TestChosenTopics(t *testing.T) {
	h, disk := newHistory(t, 1), vfs.NewCrash(1)
	h.create("__consumer_offsets", 3)
	h.create("dlq.plain", 1)
	check(h.ChangeGroupConfigs("workers", func(map[string]string) (map[string]*string, error) {
		return map[string]*string{"errors.deadletterqueue.topic.name": new("dlq.plain")}, nil
	}, false))
	s := h.grow(30)
	must(h.restore(disk, ""))
	r := must(Run(t.Context(), h.store, Options{FS: disk, DataDir: dataDir, Topics: []string{"plain"}}))
	if r.Topics != 2 || len(must(disk.List(dataDir+"/topics"))) != 5 ||
		!strings.Contains(fmt.Sprint(r.Notes), "dlq.plain") {
		t.Errorf("the result is %+v", r)
	}
	for line := range strings.Lines(future(t, disk, s.at, nil)) {
		if !strings.Contains(s.future, line) {
			t.Errorf("the source does not have %s", line)
		}
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	h, other := newHistory(t, 1), newHistory(t, 2)
	h.grow(60)
	other.grow(1)
	restored := func(h *history) func(*vfs.Faulty) { return func(fs *vfs.Faulty) { must(h.restore(fs, "")) } }
	peers := map[int32]string{1: "a.test:1", 2: "a.test:1"}
	for name, c := range map[string]struct {
		prepare func(*vfs.Faulty)
		o       Options
		want    error
		text    string
	}{
		"other files": {
			func(fs *vfs.Faulty) { check(fs.MkdirAll(dataDir+"/photos", 0o755)) },
			Options{},
			ErrNotEmpty, "photos",
		},
		"started": {func(fs *vfs.Faulty) {
			restored(h)(fs)
			check(must(tryNode(t, fs.Unwrap().(*vfs.Crash), began)).Close())
		}, Options{}, ErrStarted, dataDir},
		"other cluster": {restored(other), Options{}, ErrOtherCluster, other.ClusterID()},
		"full":          {func(fs *vfs.Faulty) { fs.SetFree(5000) }, Options{}, ErrNoSpace, "needs 1 MiB"},
		"topic":         {nil, Options{Topics: []string{"Plian"}}, ErrUnknownTopic, "names are plain"},
		"backup":        {nil, Options{BackupID: "x"}, backup.ErrNoBackup, `"x"`},
		"not a peer":    {nil, Options{Peers: peers}, ErrInvalid, "--node-id"},
		"same address":  {nil, Options{Peers: peers, NodeID: 1}, ErrInvalid, "same address"},
		"name":          {nil, Options{Name: "x"}, ErrInvalid, "--peers"},
	} {
		fs := vfs.NewFaulty(vfs.NewCrash(1))
		if c.prepare != nil {
			c.prepare(fs)
		}
		changes := func() int64 { return fs.Ops(vfs.OpWrite) + fs.Ops(vfs.OpMkdir) + fs.Ops(vfs.OpRemove) }
		before := changes()
		c.o.FS, c.o.DataDir = fs, dataDir
		if _, err := Run(t.Context(), h.store, c.o); !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.text) ||
			changes() != before {
			t.Errorf("%s: %d changes and the error %v", name, changes()-before, err)
		}
	}
}

func TestARefusedStartKeepsTheStandby(t *testing.T) {
	h, disk := newHistory(t, 1), vfs.NewCrash(1)
	h.grow(5)
	check(disk.MkdirAll(dataDir+"/lost+found", 0o755))
	must(Run(t.Context(), h.store, Options{FS: disk, DataDir: dataDir, NodeID: 4}))
	if _, err := tryNode(t, disk, began); !errors.Is(err, replication.ErrOtherNode) {
		t.Fatalf("node 0 starts with %v", err)
	}
	must(h.restore(disk, ""))
	h.want(disk, h.backups[0])
}

func TestDamagedChunksAreNamed(t *testing.T) {
	h, disk := newHistory(t, 1), vfs.NewCrash(1)
	s, ctx := h.grow(60), t.Context()
	m := must(backup.Load(ctx, h.store, ""))
	p := m.Partitions[slices.IndexFunc(m.Partitions, func(p backup.Partition) bool { return p.Topic == "plain" })]
	c := p.Logs[0].Chunks[0]
	object := must(h.store.Get(ctx, c.Key()))
	intact := must(io.ReadAll(object))
	check(object.Close())
	for i, damage := range []func() error{
		func() error { return h.store.Delete(ctx, c.Key()) },
		func() error { return h.store.Put(ctx, c.Key(), intact[1:]) },
		func() error { return h.store.Put(ctx, c.Key(), append([]byte{1}, intact[1:]...)) },
	} {
		check(damage())
		_, err := Run(ctx, h.store, Options{FS: disk, DataDir: dataDir})
		if err == nil || !strings.Contains(err.Error(), c.SHA256) || !strings.Contains(err.Error(), "plain-0") ||
			i < 2 && len(must(disk.List("/"))) > 0 {
			t.Errorf("damage %d leads to %v, or to a change", i, err)
		}
	}
	check(h.store.Put(ctx, c.Key(), intact))
	must(h.restore(disk, ""))
	h.want(disk, s)
}

// TestCompactionBetweenBackups removes a record together with its tombstone and a pending record
// together with its delivery, after the standby has copied them.
func TestCompactionBetweenBackups(t *testing.T) {
	h, disk := newHistory(t, 1), vfs.NewCrash(1)
	churn := func() {
		for i := range 30 {
			h.send("compacted", 0, fmt.Sprintf("other=%02000d", i))
			h.send("plain", 0, fmt.Sprintf("k=%02000d", i), "chronos-schedule-delay=1s")
		}
		h.advance(time.Minute)
		h.CompactAll()
		h.CleanStaging()
	}
	h.send("compacted", 0, "kept=1")
	h.send("compacted", 0, "deleted=1")
	h.send("compacted", 0, "last=1") // The batch at the standby's end stays the same.
	h.send("plain", 0, "k=pending", "chronos-schedule-delay=30s")
	h.grow(0)
	h.send("compacted", 0, "deleted=")
	churn()
	churn()
	h.grow(0)
	// This backup ends with a batch that the next compaction keeps.
	h.send("compacted", 0, "unique=1")
	h.grow(0)
	h.send("compacted", 0, "kept=2")
	churn()
	h.grow(0)
	for _, i := range []int{0, 1, 2, 3, 2, 0} {
		must(h.restore(disk, h.backups[i].id))
		h.want(disk, h.backups[i])
	}
}

func TestALogWithAnotherHistoryIsWrittenAgain(t *testing.T) {
	h, disk := newHistory(t, 1), vfs.NewCrash(1)
	h.send("plain", 0, "k=shared")
	earlier := h.fs.CrashClone(1, nil)
	h.send("plain", 0, "k=lost")
	h.grow(0)
	must(h.restore(disk, ""))
	check(h.Close())
	h.node = must(tryNode(t, earlier, h.clock.Now()))
	h.hasLostData = true
	h.send("plain", 0, "k=other")
	h.send("plain", 0, "k=later")
	s := h.grow(0)
	must(h.restore(disk, ""))
	h.want(disk, s)
}

func TestAStandbyDoesNotKeepCompactedRecordsForever(t *testing.T) {
	want := &backup.Log{End: 100, GapsBelow: 50, Chunks: []backup.Chunk{{Bytes: 1 << 20}}}
	for bytes, keeps := range map[int64]bool{2 << 20: true, 4 << 20: false} {
		if mayKeep(localLog{end: 90, bytes: bytes}, want, false) != keeps {
			t.Errorf("a local log of %d bytes is kept: %v", bytes, !keeps)
		}
	}
}

// TestPowerFailureOfABroker checks that an update which ends at any operation can be completed to
// the files of an undisturbed restore.
func TestPowerFailureOfABroker(t *testing.T) {
	seeds.Long(t)
	h, disk := newHistory(t, 1), vfs.NewCrash(1)
	run := func(fs vfs.FS) {
		must(Run(t.Context(), h.store, Options{
			FS: fs, DataDir: dataDir, Peers: map[int32]string{0: "a.test:1"}, Workers: 1,
		}))
	}
	describe := func(fs *vfs.Crash) string {
		fs = fs.CrashClone(0, nil)
		return files(fs, dataDir+"/groups") + files(fs, dataDir+"/metadata") + string(must(fs.ReadFile(dataDir+"/broker")))
	}
	h.grow(3)
	run(disk)
	before := describe(disk)
	id := h.grow(3).id
	cuts := cutsDuring(disk, run)
	after := describe(disk)
	for i, fs := range cuts {
		if state := must(datadir.ReadRestore(fs, dataDir)); state.IsComplete {
			if got := describe(fs); got != map[bool]string{false: before, true: after}[state.Backup == id] {
				t.Fatalf("power failure %d leaves an incomplete restore of %s", i, state.Backup)
			}
		}
		run(fs)
		if describe(fs) != after {
			t.Fatalf("the restore after power failure %d has other files", i)
		}
	}
}
