package replication

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// TestSweep in package server hides and returns every path. These tests cover what it leaves out.

func (n *node) noError(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// killAfterTwoRuns leaves two partitions, each with an "old" record in its segment and a "new" one in the journal.
func killAfterTwoRuns(t *testing.T) *node {
	n := startWide(t, 2)
	n.sendAcked(0, "old0")
	n.sendAcked(1, "old1")
	n.restart()
	n.sendAcked(0, "new0")
	n.sendAcked(1, "new1")
	n.fs = n.fs.Crash(1, rand.New(rand.NewPCG(1, 2)))
	return n
}

func (n *node) tryOpen(acceptsLoss bool) error {
	m, err := Open(Options{DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, AcceptLoss: acceptsLoss})
	if err == nil {
		n.Manager = m
	}
	return err
}

func (n *node) wantRefusal(want error, path string) {
	n.t.Helper()
	err := n.tryOpen(false)
	for _, words := range []string{path, "back", "--accept-loss"} {
		if !errors.Is(err, want) || !strings.Contains(err.Error(), words) {
			n.t.Fatalf("the start returns %v; want %q with %q", err, want, words)
		}
	}
}

func TestGivingUpAPathKeepsAllOtherRecords(t *testing.T) {
	for name, c := range map[string]struct {
		path    func(n *node) string
		refusal error
		left    []string
	}{
		"partition": {(*node).partDir, ErrIncomplete, []string{"new1", "old1"}},
		"topics":    {func(*node) string { return "/data/topics" }, ErrIncomplete, nil},
		"journal":   {func(*node) string { return "/data/journal" }, journal.ErrMissing, []string{"old0", "old1"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := killAfterTwoRuns(t)
			n.noError(n.fs.RemoveAll(c.path(n)))
			n.wantRefusal(c.refusal, c.path(n))
			n.noError(n.tryOpen(true))
			n.wantAll(c.left...)
			n.powerCut() // The flag is needed only once.
			n.sendAcked(0, "z")
			n.noError(errors.Join(n.Retain(), n.eraser.erase(t.Context())))
			n.powerCut()
			n.wantAll(append(c.left, "z")...)
		})
	}
}

func TestAcceptLossKeepsAnIntactDirectory(t *testing.T) {
	n := killAfterTwoRuns(t)
	n.noError(n.tryOpen(true))
	n.powerCut()
	n.wantAll("new0", "new1", "old0", "old1")
}

func TestGivingUpTheMetadataLeavesThePartitionsFiles(t *testing.T) {
	n := killAfterTwoRuns(t)
	n.noError(n.fs.RemoveAll("/data/metadata"))
	n.wantRefusal(metadata.ErrOutdated, "/data/metadata")
	n.noError(n.tryOpen(true))
	n.powerCut()
	if topics, found := n.Image().Topics(), filesWith(n.fs, n.partDir(), "new0"); len(topics) != 0 || len(found) != 1 {
		t.Errorf("the node has %d topics, and the last record is in %q", len(topics), found)
	}
}

// copyOf returns a function that puts the current files below a path back.
func (n *node) copyOf(dir string) (putBack func()) {
	files := map[string][]byte{}
	for _, path := range filesWith(n.fs, dir, "") {
		files[path], _ = n.fs.ReadFile(path)
	}
	return func() {
		for path, data := range files {
			n.noError(n.fs.WriteFileAtomic(path, data))
		}
	}
}

func TestGivingUpNewerMetadataReusesNoProducerIDOrEpoch(t *testing.T) {
	n := startNode(t)
	outdate := n.copyOf("/data/metadata")
	send := func(value string) {
		id, err := n.NextProducerID()
		n.noError(err)
		n.appendAcked(n.batch(id, 0, rec{value: value}))
	}
	n.restart()
	n.restart()
	send("a")
	n.noError(n.Close())
	outdate()
	n.wantRefusal(metadata.ErrOutdated, "/data/metadata")
	n.noError(n.tryOpen(true))
	send("b")
	n.wantValues("a", "b")
}

func TestAcceptLossKeepsTheRecordsBeyondAnOutdatedRecoveryPoint(t *testing.T) {
	n := startWide(t, 1)
	path := n.partDir() + "/recovery-point"
	n.sendAcked(0, "a")
	n.restart()
	outdate := n.copyOf(path)
	n.sendAcked(0, "b")
	n.noError(n.Close())
	outdate()
	n.noError(n.tryOpen(true))
	if _, err := n.Partition(n.topic.ID, 0); !errors.Is(err, log.ErrOnlyStateOutdated) {
		t.Fatalf("the partition has the error %v", err)
	}
	n.noError(errors.Join(n.Close(), n.fs.Remove(path)))
	n.open()
	n.wantAll("a", "b")
}

func TestAnOfflinePartitionDoesNotStopTheStartAfterACrash(t *testing.T) {
	n := killAfterTwoRuns(t)
	n.open()
	n.noError(errors.Join(n.Close(), n.fs.Rename(n.partDir(), n.partDir()+".bak"), n.fs.SyncDir("/data/topics")))
	n.open()
	n.sendAcked(1, "z")
	n.powerCut()
	n.noError(errors.Join(n.Close(), n.fs.Rename(n.partDir()+".bak", n.partDir())))
	n.open()
	n.wantAll("new0", "new1", "old0", "old1", "z")
}

// A broker removes the directories that have a replica's name with another suffix.
func TestAnOperatorsCopyIsNotTakenForAReplica(t *testing.T) {
	for name, want := range map[string]string{
		"a-0.7": "a-0", "3.7.corrupt": "3", "3.corrupt": "3",
		"a-0.7.bak": "a-0.7.bak", "a-0.old": "a-0.old", "a-0.corrupt": "a-0.corrupt", "3.01": "3.01",
	} {
		if got := datadir.WithoutIncarnation(name); got != want {
			t.Errorf("%s counts as %s, want %s", name, got, want)
		}
	}
}

// Version 0.4.0 leaves no inventory.
func TestTheFirstStartAfterAnUpgradeChecksToo(t *testing.T) {
	for path, want := range map[string]error{"/data/metadata": metadata.ErrOutdated, "/data/topics": ErrIncomplete} {
		n := killAfterTwoRuns(t)
		n.makeLike040()
		n.noError(n.fs.Rename(path, "/away"))
		n.wantRefusal(want, path)
		n.noError(errors.Join(n.fs.RemoveAll(path), n.fs.Rename("/away", path)))
		n.open()
		n.wantAll("new0", "new1", "old0", "old1")
	}
}

func TestALeftoverDirectoryDoesNotStopAnUpgrade(t *testing.T) {
	n := startNode(t)
	stray := n.partitionDir(metadata.TopicID{1}, 0)
	n.noError(errors.Join(n.Close(), n.fs.MkdirAll(stray, 0o755),
		n.fs.WriteFileAtomic(stray+"/file", []byte("kept")), n.fs.SyncDir("/data/topics")))
	n.makeLike040()
	n.open()
	n.powerCut()
	if len(filesWith(n.fs, stray, "kept")) != 1 {
		t.Error("the leftover is gone")
	}
}

func TestJournalEntriesWaitForATruncatedSegment(t *testing.T) {
	n := killAfterTwoRuns(t)
	path := n.partDir() + "/00000000000000000000.log"
	original, err := n.fs.ReadFile(path)
	n.noError(errors.Join(err, n.fs.WriteFileAtomic(path, nil)))
	n.open()
	n.noError(n.eraser.erase(t.Context()))
	n.powerCut()
	if _, err := n.Partition(n.topic.ID, 0); !errors.Is(err, log.ErrCorrupt) {
		t.Fatalf("the partition has the error %v", err)
	}
	n.noError(errors.Join(n.Close(), n.fs.WriteFileAtomic(path, original), n.fs.Rename("/data/unreplayed", "/away")))
	n.open()
	if _, err := n.Partition(n.topic.ID, 0); !strings.Contains(fmt.Sprint(err), "/data/unreplayed") {
		t.Fatalf("without the saved entries, the partition has the error %v", err)
	}
	n.noError(errors.Join(n.Close(), n.fs.Rename("/away", "/data/unreplayed")))
	n.open()
	n.wantAll("new0", "new1", "old0", "old1")
}

func (n *node) wantFormat(want string) {
	n.t.Helper()
	if got, err := n.fs.ReadFile("/data/FORMAT"); string(got) != want {
		n.t.Errorf("the format is %q, %v; want %q", got, err, want)
	}
}

func TestAnIndexOfOtherLogsIsRebuilt(t *testing.T) {
	n, other := startWide(t, 1), startWide(t, 1)
	n.sendAcked(0, "pending", "chronos-schedule-delay=1h")
	other.sendAcked(0, "", "chronos-schedule-cancel=a")
	other.clock.Advance(1000)
	other.restart()
	n.noError(errors.Join(n.Close(), other.Close(), n.fs.RemoveAll("/data/index"), n.fs.MkdirAll("/data/index", 0o755)))
	for _, path := range filesWith(other.fs, "/data/index", "") {
		data, err := other.fs.ReadFile(path)
		n.noError(errors.Join(err, n.fs.WriteFileAtomic(path, data)))
	}
	n.open()
	if count, _ := n.at(0).Schedule().Progress(); count != 1 {
		t.Errorf("%d records are pending, want 1", count)
	}
}

func TestADeletedTopicLeavesEveryFile(t *testing.T) {
	for name, between := range map[string]func(*node){
		"running": func(*node) {}, "restart": (*node).restart, "power cut": (*node).powerCut,
	} {
		t.Run(name, func(t *testing.T) {
			n := startWide(t, 1)
			for i := range 100 { // They fill more than one file of the journal.
				n.sendAcked(0, "secret"+strings.Repeat(".", 60_000), "chronos-schedule-delay=1h",
					fmt.Sprint("chronos-schedule-id=private", i))
			}
			deleted := n.topic
			n.topic = n.Image().Topic("t")
			n.sendAcked(0, "kept", "chronos-schedule-delay=0", "chronos-schedule-id=public")
			n.noError(errors.Join(n.index.Flush(), n.DeleteTopic(deleted.ID)))
			between(n)
			n.noError(n.eraser.erase(t.Context()))
			n.sendAcked(0, "later")
			n.powerCut()
			n.wantAll("kept", "later")
			n.noError(n.Close())
			if found := append(filesWith(n.fs, "/data", "secret"), filesWith(n.fs, "/data", "private")...); len(found) > 0 {
				t.Errorf("the topic's data is still in %q", found)
			}
		})
	}
}

func TestHealthReportsATopicWhoseFilesStay(t *testing.T) {
	n := startWide(t, 1)
	_, _, err := n.forgetTopic(n.topic.ID)
	n.noError(errors.Join(err, n.eraser.erase(t.Context()), n.CleanupProblem()))
	if _ = n.eraser.erase(t.Context()); !strings.Contains(fmt.Sprint(n.CleanupProblem()), "topic wide") {
		t.Errorf("the problem is %v", n.CleanupProblem())
	}
	n.noError(n.purgeDeleted())
	n.noError(errors.Join(n.eraser.erase(t.Context()), n.CleanupProblem()))
}

// filesWith returns the files below a path that contain a text.
func filesWith(fs vfs.FS, path, text string) (found []string) {
	if info, err := fs.Stat(path); err == nil && !info.IsDir() {
		if data, _ := fs.ReadFile(path); bytes.Contains(data, []byte(text)) {
			return []string{path}
		}
		return nil
	}
	names, _ := fs.List(path)
	for _, name := range names {
		found = append(found, filesWith(fs, path+"/"+name, text)...)
	}
	return found
}
