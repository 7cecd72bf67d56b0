package log

import (
	"flag"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

var (
	sharingSeed      = flag.Uint64("sharing.seed", 0, "run this one history of the model test with shared files")
	sharingHistories = flag.Int("sharing.histories", 400, "how many histories the model test with shared files runs")
)

// TestSharingModel is TestNodeModel with shared files. A write to such a file may stay in flight
// during other operations, and the files are collected and unshared at random moments.
func TestSharingModel(t *testing.T) {
	testenv.Slow(t)
	if *sharingSeed != 0 {
		runNodeWith(t, *sharingSeed, true)
		return
	}
	for seed := range seeds.Many(*sharingHistories) {
		runNodeWith(t, seed, true)
		if t.Failed() {
			t.Fatalf("rerun with -run TestSharingModel -sharing.seed=%d", seed)
		}
	}
}

func (m *nodeModel) openSharing(fs vfs.FS) (err error) {
	m.writing = nil
	m.o.Sharing, err = OpenSharing(SharingOptions{
		FS: fs, DataDir: "/data", LogsDir: "/data/topics", Manual: true,
		Tuning: SharingTuning{
			IsBusy: func() bool { return !m.isCalm }, IsIdle: func() bool { return m.isIdle },
			PartBytesMin: int64(1 + m.rng.IntN(m.sizes)), FileBytes: int64(1 + m.rng.IntN(100_000)),
		},
	})
	return err
}

func (m *nodeModel) stepSharing() {
	if m.t.Failed() {
		return
	}
	switch m.rng.IntN(8) {
	case 0:
		m.armCrash()
	case 1:
		m.armKill()
	}
	n := m.logs[m.rng.IntN(len(m.logs))]
	switch k := m.rng.IntN(100); {
	case k < 25 && m.writing == nil:
		m.trace("begin a shared write")
		m.writing = m.c.beginSharedWrite()
	case k < 40:
		m.finishWrite()
	case k < 48:
		m.isCalm = m.rng.IntN(3) == 0
		m.trace("calm: %v", m.isCalm)
	case k < 55:
		m.rewrite(n)
	case k < 70:
		m.append(n)
		m.commit()
	default:
		m.collect(m.rng.IntN(2) == 0)
	}
	if m.c.failure() != nil {
		m.failed("the committer", m.c.failure())
	}
	m.restartIfDown()
}

func (m *nodeModel) finishWrite() {
	if w := m.writing; w != nil {
		m.trace("finish the shared write")
		m.writing = nil
		m.c.finishSharedWrite(w)
		m.failed("shared write", m.c.failure())
	}
}

// rewrite merges the sealed segments, and keeps all their batches.
func (m *nodeModel) rewrite(n *nodeLog) {
	m.trace("%s: rewrite", n.name)
	_, err := n.log.Rewrite(RewriteRequest{
		Choose: func(SealedSegment) bool { return true },
		Filter: func(dst []byte, b batch.Batch, _ compaction.MinKeep) ([]byte, error) { return append(dst, b...), nil },
	})
	m.failed("rewrite", err)
}

func (m *nodeModel) collect(isIdle bool) {
	m.trace("collect, idle: %v", isIdle)
	m.isIdle = isIdle
	if m.rng.IntN(2) == 0 {
		m.o.Sharing.store.Seal()
	}
	_, err := m.c.CollectOnce()
	if _, listErr := m.fs.List("/data"); listErr != nil { // The collector only logs some errors.
		err = listErr
	}
	if m.failed("collect", err) {
		return
	}
	for _, n := range m.logs {
		m.check(n)
	}
}

// checkNothingLeaks checks that an idle node ends up without shared files and maps.
func (m *nodeModel) checkNothingLeaks() {
	m.isCalm = true
	m.collect(true)
	for _, dir := range []string{"shared", "topics/p0", "topics/p1", "topics/p2", "topics/p3"} {
		names, _ := m.fs.List("/data/" + dir)
		for _, name := range names {
			if dir == "shared" || strings.HasSuffix(name, shared.MapSuffix) {
				m.fail("%s/%s is left", dir, name)
			}
		}
	}
}
