package replication

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// copyDirectory copies the stopped node's directory. The result returns to that copy, once.
func (n *tierNode) copyDirectory() (goBack func()) {
	n.must(n.Close())
	fs, sent := n.fs.CrashClone(0, rand.New(rand.NewPCG(1, 2))), slices.Clone(n.sent)
	n.open()
	return func() {
		n.must(n.Close())
		n.fs, n.sent, n.history = fs, sent, n.history+"'"
		n.open()
	}
}

// setFile replaces a file of the partition, or removes it if data is nil. It returns the old content.
func (n *tierNode) setFile(name string, data []byte) []byte {
	path := n.partDir() + "/" + name
	old, _ := n.fs.ReadFile(path)
	if data == nil {
		n.must(n.fs.RemoveAll(path))
	} else {
		n.must(n.fs.WriteFileAtomic(path, data))
	}
	return old
}

func (n *tierNode) loseState() {
	n.setFile(datadir.Tier, nil)
	n.setFile(datadir.TierCopy, nil)
	n.restart()
}

// runJobs uploads and collects for longer than the delay, whatever fails.
func (n *tierNode) runJobs() {
	for range 4 {
		_, _ = n.tryUpload(), n.CollectRemote()
		n.clock.Advance(tierDelay)
	}
}

func (n *tierNode) wantStored(records []string, want bool) {
	n.t.Helper()
	keys := n.bucket.Keys(".data")
	for _, r := range records {
		has := func(key string) bool { return bytes.Contains(n.bucket.Peek(key), []byte(r)) }
		if slices.ContainsFunc(keys, has) != want {
			n.t.Fatalf("the store has record %s: %v; the status is %+v", strings.TrimSpace(r), !want, n.state())
		}
	}
}

func (n *tierNode) wantCleanupProblem(words string) {
	n.t.Helper()
	if got := n.state().CollectProblem; !strings.Contains(got, words) || words == "" && got != "" {
		n.t.Fatalf("the cleanup reports %q, want %q", got, words)
	}
}

// archive writes batches, and leaves none of them local.
func (n *tierNode) archive(batches int) {
	n.set(metadata.ConfigLocalRetentionMs, "60000")
	n.write(batches)
	n.clock.Advance(tierDelay)
	n.spill(0)
}

func TestTierReturnToACopy(t *testing.T) {
	for _, later := range []int{2, 100} { // A single round has the stamp of a failed upload.
		n := startTierNode(t)
		n.archive(20)
		toMonday := n.copyDirectory()
		n.archive(later)
		toOld := n.copyDirectory()
		toMonday()
		n.archive(150)
		n.runJobs()
		n.wantFrom(0)
		n.wantCleanupProblem("(offsets 20 to ")
		n.set(metadata.ConfigRemoteTakeover, "true")
		n.runJobs()
		n.wantFrom(0)
		abandoned := n.sent
		toOld()
		n.set(metadata.ConfigRemoteTakeover, "true")
		n.archive(200)
		n.runJobs()
		n.wantFrom(0)
		n.wantStored(abandoned, true)
	}
}

func TestTierDeletesOnlyItsOwnHistory(t *testing.T) {
	for _, uploadsFirst := range []bool{false, true} {
		n := startTierNode(t)
		n.archive(20)
		toMonday, common := n.copyDirectory(), n.bucket.Keys("")
		n.archive(10)
		abandoned, keys := n.sent[20:], n.bucket.Keys("")
		toMonday()
		n.set(metadata.ConfigRemoteTakeover, "true")
		n.write(100)
		if uploadsFirst {
			n.spill(0)
		}
		n.deleteBelow(120, 120)
		n.upload()
		n.restart()
		n.runJobs()
		n.wantStored(abandoned, true)
		n.wantStored(n.sent, false)
		n.wantCleanupProblem("only copy")
		for _, key := range keys {
			if !slices.Contains(common, key) {
				if n.bucket.Peek(key) == nil {
					t.Errorf("the other history has lost %s", key)
				}
				n.bucket.Poke(key, nil)
			}
		}
		n.collect()
		n.wantNoGarbage()
	}
}

// The other history's only round has the stamp that a failed round of this one would have.
func TestTierKeepsForeignObjectsBelowItsStart(t *testing.T) {
	n := startTierNode(t)
	n.archive(20)
	n.set(metadata.ConfigRemoteTakeover, "true")
	toMonday := n.copyDirectory()
	n.archive(2)
	abandoned := n.sent[20:]
	toMonday()
	n.write(10)
	n.deleteBelow(30, 30)
	n.restart()
	n.runJobs()
	n.wantStored(abandoned, true)
	n.wantCleanupProblem("(offsets 20 to 21)")
}

func TestTierKeepsForeignObjectsThatWereAway(t *testing.T) {
	n := startTierNode(t)
	n.archive(20)
	n.set(metadata.ConfigRemoteTakeover, "true")
	n.clock.Advance(tierDelay)
	toMonday, common := n.copyDirectory(), n.bucket.Keys("")
	n.archive(2)
	abandoned, away := n.sent[20:], map[string][]byte{}
	for _, key := range n.bucket.Keys("") {
		if !slices.Contains(common, key) {
			away[key] = n.bucket.Peek(key)
			n.bucket.Poke(key, nil)
		}
	}
	n.clock.Advance(tierDelay)
	toMonday()
	n.archive(30)
	n.deleteBelow(50, 50)
	n.runJobs()
	for key, data := range away {
		n.bucket.Poke(key, data)
	}
	n.restart()
	n.runJobs()
	n.wantStored(abandoned, true)
	n.wantStored(n.sent, false)
	n.wantCleanupProblem("(offsets 20 to 21)")
}

// The original has a later epoch, and has deleted the offsets that the copy then uses.
func TestTierKeepsForeignObjectsOfAnEarlierEpoch(t *testing.T) {
	n := startTierNode(t)
	n.archive(20)
	n.set(metadata.ConfigRemoteTakeover, "true")
	toMonday := n.copyDirectory()
	n.restart()
	n.archive(10)
	n.archive(10)
	n.archive(10)
	n.deleteBelow(40, 40)
	n.upload()
	toOriginal := n.copyDirectory()
	toMonday()
	n.archive(2)
	abandoned := n.sent[20:]
	toOriginal()
	n.runJobs()
	n.wantFrom(40)
	n.wantStored(abandoned, true)
}

func TestTierTakeoverRefusesALoneForeignHistory(t *testing.T) {
	for _, c := range []struct {
		rounds   []int
		hasState bool
	}{{[]int{15}, false}, {[]int{10, 5}, false}, {[]int{10}, false}, {[]int{15}, true}, {[]int{10}, true}} {
		n := startTierNode(t)
		n.archive(20)
		toMonday := n.copyDirectory()
		for _, batches := range c.rounds {
			n.archive(batches)
		}
		abandoned, others := n.sent[20:], n.bucket.Keys("")
		toMonday()
		n.archive(10)
		for _, key := range n.bucket.Keys("") {
			if !slices.Contains(others, key) {
				n.bucket.Poke(key, nil)
			}
		}
		n.restart()
		if !c.hasState {
			n.loseState()
		}
		n.set(metadata.ConfigRemoteTakeover, "true")
		n.runJobs()
		n.wantRetriable(25, "remote storage")
		if !strings.Contains(n.state().UploadProblem, "another history") {
			t.Fatalf("%+v: the status is %+v", c, n.state())
		}
		n.deleteBelow(30, 30)
		n.archive(10)
		n.runJobs()
		n.wantFrom(30)
		n.wantStored(abandoned, true)
	}
}

// The objects of the other history are away while the leader looks for them.
func TestTierKeepsForeignObjectsThatAppearLater(t *testing.T) {
	n := startTierNode(t)
	n.archive(20)
	toMonday := n.copyDirectory()
	n.archive(2)
	abandoned, key := n.sent[20:], n.objectAt(20)
	object := n.bucket.Peek(key)
	n.bucket.Poke(key, nil)
	toMonday()
	n.set(metadata.ConfigRemoteTakeover, "true")
	n.archive(40)
	n.bucket.Poke(key, object)
	n.runJobs()
	n.deleteBelow(50, 50)
	n.restart()
	n.runJobs()
	n.wantFrom(50)
	n.wantStored(abandoned, true)
}

func TestTierTakeoverAdoptsOnlyItsOwnHistory(t *testing.T) {
	for _, hasOverlap := range []bool{false, true} {
		n := startTierNode(t)
		n.archive(20)
		toMonday := n.copyDirectory()
		if hasOverlap {
			n.set(metadata.ConfigLocalRetentionMs, "")
			n.spill(60)
		} else {
			n.archive(60)
		}
		toOwn, own := n.copyDirectory(), n.bucket.Keys("")
		toMonday()
		n.archive(60) // The other history has the newer manifests, and the same epochs.
		n.archive(60)
		abandoned := n.sent
		toOwn()
		n.loseState()
		n.set(metadata.ConfigRemoteTakeover, "true")
		n.runJobs()
		n.wantStored(abandoned, true)
		if !hasOverlap {
			n.wantRetriable(30, "no manifest")
			if !strings.Contains(n.state().UploadProblem, "two histories") {
				t.Fatalf("the status is %+v", n.state())
			}
			for _, key := range n.bucket.Keys("") {
				if !slices.Contains(own, key) {
					n.bucket.Poke(key, nil)
				}
			}
			n.runJobs()
		}
		n.wantFrom(0)
	}
}

func (n *tierNode) wantFinding(name string) {
	n.t.Helper()
	var files []string
	_, err := inspect.Verify(n.t.Context(), inspect.VerifyOptions{
		FS: n.fs, DataDir: "/data", OnFinding: func(f log.Finding) {
			if f.Severity != log.SeverityInfo {
				files = append(files, n.fs.PathBase(f.File))
			}
		},
	})
	n.must(err)
	if strings.Join(files, " ") != name {
		n.t.Fatalf("the verification reports %q, want %q", files, name)
	}
}

// A directory of version 0.4.0 has no second copy of the file.
func TestTierStateFileIsAwayForOneStart(t *testing.T) {
	testenv.Slow(t)
	for _, hasCopy := range []bool{false, true} {
		for _, accident := range []string{"missing", "empty", "outdated"} {
			n := startTierNode(t)
			n.spill(40)
			outdated, err := n.fs.ReadFile(n.partDir() + "/" + datadir.Tier)
			n.must(err)
			n.spill(60)
			n.deleteBelow(8, 8)
			n.upload()
			n.must(n.Close())
			if !hasCopy {
				n.setFile(datadir.TierCopy, nil)
			}
			n.wantFinding("")
			intact := n.setFile(datadir.Tier, map[string][]byte{"empty": {}, "outdated": outdated}[accident])
			n.wantFinding(datadir.Tier)
			n.open()
			if n.offsetFor(partition.EarliestTimestamp) > 8 {
				t.Fatalf("with the file %s, consumers and queues skip the remote records", accident)
			}
			n.write(40)
			n.runJobs()
			if hasCopy {
				n.wantFrom(8)
			} else {
				n.wantRetriable(50, "no manifest")
			}
			n.setFile(datadir.Tier, intact)
			n.restart()
			n.runJobs()
			n.wantFrom(8)
			n.wantNoGarbage()
			n.wantFinding("")
		}
	}
}

func TestTierWithoutUploadsNeedsNoStateFile(t *testing.T) {
	n := startTierNode(t)
	n.write(10)
	n.deleteBelow(5, 5)
	n.powerCut()
	n.wantFrom(5)
	n.loseState() // Version 0.4.0 wrote none.
	n.upload()
	n.wantFrom(5)
}

func TestTierObjectIsAwayForOneStart(t *testing.T) {
	n := startTierNode(t)
	n.archive(16)
	n.collect()
	for _, key := range n.bucket.Keys("") {
		for _, wrong := range [][]byte{nil, {}, n.bucket.Peek(n.objectAt(0))} {
			intact := n.bucket.Peek(key)
			n.bucket.Poke(key, wrong)
			n.restart()
			n.clock.Advance(tierDelay / 4)
			_, _ = n.tryUpload(), n.CollectRemote()
			n.clock.Advance(tierDelay)
			_ = n.CollectRemote()
			for offset := range batch.Offset(16) {
				if n.readAt(offset) != nil {
					n.wantRetriable(offset, "remote storage")
				}
			}
			n.bucket.Poke(key, intact)
			n.restart()
			n.wantFrom(0)
		}
	}
}

func TestTierGivesUpDamagedRecords(t *testing.T) {
	n := startTierNode(t)
	n.archive(40)
	key := n.objectAt(4)
	n.bucket.Poke(key, n.bucket.Peek(key)[:3000])
	n.wantRetriable(4, key)
	n.deleteBelow(8, 8)
	n.runJobs()
	n.wantFrom(8)
	n.wantStored(n.sent[:8], false)
	n.wantCleanupProblem("")
}

func TestTierDeletesPartOfAnObject(t *testing.T) {
	n := startTierNode(t)
	n.archive(40)
	for _, start := range []batch.Offset{2, 3, 38} {
		n.deleteBelow(start, start)
		n.wantFrom(start)
		n.runJobs()
		n.wantFrom(start)
		n.wantStored(n.sent[:start], false)
		if n.state().Damage != "" {
			t.Fatal(n.state().Damage)
		}
	}
}

func TestTierReportsAFailedPurge(t *testing.T) {
	n := startTierNode(t)
	n.archive(10)
	n.must(n.DeleteTopic(n.topic.ID))
	n.bucket.SetHook(func(_ context.Context, op, _ string, do func() error) error {
		if op == "delete" {
			return errors.New("denied")
		}
		return do()
	})
	n.runJobs()
	if !strings.Contains(n.Remote().PurgeProblem(), "denied") {
		t.Fatalf("the purge reports %q", n.Remote().PurgeProblem())
	}
	n.bucket.SetHook(nil)
	n.runJobs()
	if n.Remote().PurgeProblem() != "" || len(n.bucket.Keys("")) != 1 {
		t.Fatalf("the purge reports %q, and has left %q", n.Remote().PurgeProblem(), n.bucket.Keys(""))
	}
}

func TestTierPurgeEndsAfterTheStoreWasGivenUp(t *testing.T) {
	for _, dropsFlag := range []bool{false, true} {
		n := startTierNode(t)
		n.archive(10)
		n.set(metadata.ConfigRemoteDelete, "true")
		n.set(metadata.ConfigRemoteStorageEnable, "false")
		n.bucket = &tiertest.Store{}
		n.tiering.Open = n.bucket.Open
		if dropsFlag {
			n.tiering.Open = nil
		}
		n.restart()
		n.runJobs()
		_, advice, _ := strings.Cut(n.Remote().PurgeProblem(), "write any text to ")
		key, _, _ := strings.Cut(advice, " ")
		n.bucket.Poke(key, []byte("x"))
		n.tiering.Open = n.bucket.Open
		n.restart()
		n.collect()
		n.tiering.Open = nil
		n.restart()
		n.runJobs()
		if n.Remote().PurgeProblem() != "" {
			t.Fatal(n.Remote().PurgeProblem())
		}
	}
}

func TestTierIsTurnedOnAfterItsPrefixWasDeleted(t *testing.T) {
	n := startTierNode(t)
	n.spill(60)
	n.set(metadata.ConfigRemoteDelete, "true")
	n.set(metadata.ConfigRemoteStorageEnable, "false")
	start := n.part().LocalStart()
	for _, key := range n.bucket.Keys("") {
		n.bucket.Poke(key, nil)
	}
	n.runJobs()
	n.set(metadata.ConfigRemoteStorageEnable, "true")
	n.spill(60)
	n.collect()
	n.wantFrom(start)
}

func TestTierWritesItsMarkerOnce(t *testing.T) {
	n, puts := untieredNode(t), 0
	n.bucket.SetHook(func(_ context.Context, op, key string, do func() error) error {
		if op == "put" && strings.HasSuffix(key, "/cluster") {
			puts++
		}
		return do()
	})
	results := make(chan error, 20)
	for range cap(results) {
		go func() { results <- n.prepareRemote(t.Context()) }()
	}
	for range cap(results) {
		n.must(<-results)
	}
	if puts != 1 {
		t.Fatalf("the marker was written %d times", puts)
	}
}
