package replication

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// recordRun commits the root that precedes the uploads of a leadership. An upload must be due.
func (n *tierNode) recordRun() {
	n.t.Helper()
	for s := n.state().State; s.Root == "" || tier.RootEpoch(s) != n.part().LeaderEpoch(); s = n.state().State {
		if hasCommitted, err := n.UploadOnce(); !hasCommitted {
			n.t.Fatalf("no round has committed: %v", err)
		}
	}
}

// interruptUpload leaves a round that has stored its records, and fails at a manifest.
func (n *tierNode) interruptUpload(failsAt string) {
	n.t.Helper()
	n.recordRun()
	n.before("put", failsAt, func() error { return tiertest.ErrDown })
	if n.tryUpload() == nil {
		n.t.Fatal("the upload has succeeded")
	}
}

func (n *tierNode) deleteAll() {
	n.t.Helper()
	n.deleteBelow(batch.Offset(len(n.sent)), batch.Offset(len(n.sent)))
}

// The steps follow the upload: r is a restart, c a power cut, w a write, and d the deletion of all records.
func TestTierDeletesWhatAFailedUploadHasLeft(t *testing.T) {
	for i, steps := range []string{"d", "dr", "dc", "rd", "cd", "cwrwdrwdc"} {
		for _, earlier := range []int{0, 24} {
			t.Run(fmt.Sprint(steps, earlier), func(t *testing.T) {
				n := startTierNode(t)
				if earlier > 0 {
					n.archive(earlier)
					n.restart()
				}
				n.write(24)
				n.interruptUpload([]string{".manifest", ".manifest.copy"}[i%2])
				for _, step := range steps {
					n.clock.Advance(time.Second)
					map[rune]func(){'r': n.restart, 'c': n.powerCut, 'w': func() { n.write(2) }, 'd': n.deleteAll}[step]()
				}
				n.runJobs()
				n.wantCleanupProblem("")
				n.wantStored(n.sent, false)
				n.wantNoGarbage()
			})
		}
	}
}

// The next leader has looked for objects and deleted their records when they arrive.
func TestTierDeletesALateUpload(t *testing.T) {
	n := startTierNode(t)
	n.write(24)
	n.interruptUpload(".manifest")
	late := map[string][]byte{}
	for _, key := range n.bucket.Keys(".data") {
		late[key] = n.bucket.Peek(key)
		n.bucket.Poke(key, nil)
	}
	n.clock.Advance(time.Second)
	n.restart()
	n.archive(4)
	n.deleteAll()
	n.runJobs()
	for key, data := range late {
		n.bucket.Poke(key, data)
	}
	n.runJobs()
	n.wantCleanupProblem("")
	n.wantNoGarbage()
}

// The original's only further round has the run and the stamp of an interrupted upload. It has two records that the
// copy has too, and two that it lacks.
func TestTierKeepsWhatFollowsACopyOfARunningNode(t *testing.T) {
	for _, isAway := range []bool{false, true} {
		n := startTierNode(t)
		n.archive(20)
		n.set(metadata.ConfigRemoteTakeover, "true")
		n.write(2)
		snapshot, sent := n.fs.CrashClone(0, rand.New(rand.NewPCG(1, 2))), slices.Clone(n.sent)
		n.archive(2)
		abandoned, key := n.sent[22:], n.objectAt(20)
		object := n.bucket.Peek(key)
		if isAway {
			n.bucket.Poke(key, nil)
		}
		n.must(n.Close())
		n.fs, n.sent, n.history = snapshot, sent, "'"
		n.open()
		for range 2 {
			n.write(10)
			n.deleteAll()
			n.restart()
		}
		n.runJobs()
		n.bucket.Poke(key, object)
		n.runJobs()
		n.wantStored(abandoned, true)
		n.wantCleanupProblem("(offsets 20 to 23)")
	}
}
