package replication

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
)

// TestSweep in package server cuts copies short. These tests cover other releases, and crashes during a start.

const (
	inventoryPath = "/data/inventory"
	stampPath     = "/data/index/STAMP"
	markedPath    = "/data/metadata/log/recovery-point"
)

func (n *node) remove(paths ...string) {
	n.t.Helper()
	for _, path := range paths {
		n.noError(errors.Join(n.fs.RemoveAll(path), n.fs.SyncDir(n.fs.PathDir(path))))
	}
}

func (n *node) rewrite(path string, change func(text string) string) {
	n.t.Helper()
	data, err := n.fs.ReadFile(path)
	n.noError(errors.Join(err, n.fs.WriteFileAtomic(path, []byte(change(string(data))))))
}

func (n *node) unmark() {
	n.rewrite(markedPath, func(text string) string { return strings.TrimSuffix(text, "inventory\n") })
}

// makeLike040 removes all that version 0.4.0 does not write.
func (n *node) makeLike040() {
	n.unmark()
	n.remove(inventoryPath, stampPath)
}

func (n *node) files() map[string]string {
	all := map[string]string{}
	for _, path := range filesWith(n.fs, "/data", "") {
		data, _ := n.fs.ReadFile(path)
		all[path] = string(data)
	}
	delete(all, "/data/LOCK")
	return all
}

// doctor returns the paths that chronos doctor --data-dir reports.
func (n *node) doctor() (paths []string) {
	_, err := inspect.Verify(n.t.Context(), inspect.VerifyOptions{FS: n.fs, DataDir: "/data", OnFinding: func(f log.Finding) {
		if f.Severity == log.SeverityCorrupt {
			paths = append(paths, f.File)
		}
	}})
	n.noError(err)
	return paths
}

func TestALostInventoryRefusesTheStart(t *testing.T) {
	halve := func(text string) string { return text[:len(text)/2] }
	for name, c := range map[string]struct {
		lose func(n *node)
		path string
	}{
		"with the index":     {func(n *node) { n.remove(inventoryPath, "/data/index") }, inventoryPath},
		"with its mark":      {func(n *node) { n.remove(inventoryPath, "/data/index", markedPath) }, markedPath},
		"of version 0.5.0":   {func(n *node) { n.unmark(); n.remove(inventoryPath) }, inventoryPath},
		"cut in the middle":  {func(n *node) { n.rewrite(inventoryPath, halve) }, inventoryPath},
		"with only its name": {func(n *node) { n.noError(n.fs.WriteFileAtomic(inventoryPath, nil)) }, inventoryPath},
	} {
		t.Run(name, func(t *testing.T) {
			n := killAfterTwoRuns(t)
			c.lose(n)
			before, err := n.files(), n.tryOpen(false)
			if unfinished, ok := errors.AsType[*datadir.UnfinishedError](err); !ok || unfinished.Path != c.path {
				t.Fatalf("the start returns %v", err)
			}
			if !maps.Equal(before, n.files()) || !slices.Contains(n.doctor(), c.path) {
				t.Errorf("the start has changed files, or doctor reports only %q", n.doctor())
			}
			n.noError(n.tryOpen(true))
			n.powerCut() // The flag is needed only once.
			n.wantAll("new0", "new1", "old0", "old1")
		})
	}
}

// startWithUnused returns a node whose partition 0 has a record, and whose partition 1 is unused.
func startWithUnused(t *testing.T) (n *node, unused string) {
	n = startWide(t, 2)
	n.sendAcked(0, "a")
	return n, n.partitionDir(n.topic.ID, 1)
}

func TestAnUnusedPartitionGetsItsDirectoryBack(t *testing.T) {
	for name, stop := range map[string]func(n *node){
		"clean":     func(n *node) { n.noError(n.Close()) },
		"power cut": func(n *node) { n.fs = n.fs.Crash(0, nil) },
		"no index":  func(n *node) { n.noError(n.Close()); n.remove("/data/index") },
		"upgraded":  func(n *node) { n.noError(n.Close()); n.makeLike040(); n.open(); n.fs = n.fs.Crash(0, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			n, unused := startWithUnused(t)
			stop(n)
			n.remove(unused)
			if paths := n.doctor(); len(paths) > 0 {
				t.Errorf("doctor reports %q", paths)
			}
			n.open()
			n.sendAcked(1, "b")
			n.powerCut()
			n.wantAll("a", "b")
		})
	}
}

// An inventory knows only the logs that were written while it was kept.
func TestAPartitionThatMayHaveRecordsStaysOffline(t *testing.T) {
	plain := func(n *node) { n.sendAcked(1, "b"); n.noError(n.Close()) }
	for name, write := range map[string]func(n *node){
		"listed":           plain,
		"only scheduled":   func(n *node) { n.sendAcked(1, "b", inAMinute); n.noError(n.Close()) },
		"of version 0.4.0": func(n *node) { plain(n); n.makeLike040() },
		"killed without a journal": func(n *node) {
			n.noError(n.Close())
			m, err := Open(Options{DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, FsyncMode: log.Periodic})
			n.noError(err)
			n.Manager = m
			n.sendAcked(1, "b")
			n.fs = n.fs.Crash(0, nil)
		},
		"copied before the stop": func(n *node) {
			inventory := n.copyOf(inventoryPath)
			plain(n)
			inventory()
		},
		"after a downgrade": func(n *node) {
			n.noError(n.Close())
			inventory, stamp := n.copyOf(inventoryPath), n.copyOf(stampPath)
			n.open()
			plain(n)
			inventory()
			stamp()
		},
	} {
		t.Run(name, func(t *testing.T) {
			n, dir := startWithUnused(t)
			write(n)
			n.remove(dir)
			for range 2 { // The first start brings the inventory up to date.
				if !slices.Contains(n.doctor(), dir) {
					t.Errorf("doctor reports only %q", n.doctor())
				}
				n.open()
				if got := n.OfflinePartitions().Count; got != 1 {
					t.Fatalf("%d partitions are offline", got)
				}
				n.noError(n.Close())
			}
		})
	}
}

// eachCrashOfAStart calls check with the disks that a kill or a power cut can leave before a start's syncs.
func (n *node) eachCrashOfAStart(check func(after *node)) {
	var mu sync.Mutex
	var disks []*vfs.Crash
	rng, isOpen := rand.New(rand.NewPCG(seeds.New(n.t), 0)), false
	clone := func(path string) {
		mu.Lock()
		defer mu.Unlock()
		if !isOpen && !strings.HasPrefix(path, "/data/index/0") {
			disks = append(disks, n.fs.CrashClone([]float64{0, 0.5, 1}[rng.IntN(3)], rng))
		}
	}
	n.openOver(vfs.NewFaulty(n.fs, vfs.Fault{Op: vfs.OpSync, Before: clone}, vfs.Fault{Op: vfs.OpSyncDir, Before: clone}),
		new([]error))
	mu.Lock()
	isOpen = true
	mu.Unlock()
	n.noError(n.Close())
	for _, disk := range disks {
		after := &node{t: n.t, fs: disk, clock: n.clock, topic: n.topic}
		after.open()
		check(after)
		n.noError(after.Close())
	}
}

func TestACrashDuringAFirstStartNeedsNoOperator(t *testing.T) {
	testenv.Slow(t)
	n := killAfterTwoRuns(t)
	fresh := &node{t: t, fs: vfs.NewCrash(1), clock: n.clock}
	fresh.eachCrashOfAStart(func(*node) {})
	n.makeLike040()
	n.remove("/data/index")
	n.eachCrashOfAStart(func(after *node) { after.wantAll("new0", "new1", "old0", "old1") })
}

func TestACrashDuringAnUpgradeHidesNoMissingPartition(t *testing.T) {
	testenv.Slow(t)
	n, _ := startWithUnused(t)
	n.noError(n.Close())
	n.makeLike040()
	n.remove(n.partDir())
	n.eachCrashOfAStart(func(after *node) {
		if got := after.OfflinePartitions().Count; got != 1 {
			t.Errorf("%d partitions are offline", got)
		}
	})
}
