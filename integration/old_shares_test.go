package integration

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/archivetest"
	"github.com/chronosdb/chronosdb/integration/harness"
)

var oldSharesCommit = flag.String("oldshares.commit", "", "the commit whose server TestWriteOldShares runs")

const oldQueue = "old-queue"

// TestWriteOldShares leaves records that are accepted, released, dead without a letter, held and new.
func TestWriteOldShares(t *testing.T) {
	if *oldSharesCommit == "" {
		t.Skip("it is run for each format that is to be kept, with CHRONOS_BIN and -oldshares.commit")
	}
	s := harness.Start(t, harness.Options{Args: []string{"--journal-size", "64MiB"}})
	q := &rawQueue{t: t, addr: s.Addr(), name: oldQueue, c: dial(t, s.Addr())}
	q.id = q.create(q.name, "retention.ms", "-1", "chronos.share.retry.backoff.ms", "1")
	q.configure("share.auto.offset.reset", "earliest", lettersGoTo, "dlq."+q.name)
	q.put(5)
	m := q.join("m")
	q.is("the fetch", m.take(4), "0-3#1")
	q.is("the answers", m.says(ofOffsets(0, 2, saysRelease, saysAccept, saysReject)), "ok")
	s.Kill()
	dir := t.TempDir()
	if err := os.Rename(s.DataDir(), filepath.Join(dir, "data")); err != nil {
		t.Fatal(err)
	}
	archivetest.Pack(t, "testdata/shares-"+*oldSharesCommit+".tar.zst", dir)
}

// TestOldShares opens what released servers have left of a share group when they were killed.
func TestOldShares(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/shares-*.tar.zst")
	if err != nil || len(files) == 0 {
		t.Fatal("there is no old data directory: ", err)
	}
	for _, file := range files {
		s := harness.Start(t, harness.Options{
			DataDir: filepath.Join(archivetest.Unpack(t, file), "data"), Args: []string{"--max-downtime", "0"},
		})
		q := &rawQueue{t: t, addr: s.Addr(), name: oldQueue, c: dial(t, s.Addr())}
		known := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &q.name}}}
		q.id = rawAnswer[*kmsg.MetadataResponse](t, q.c, known).Topics[0].TopicID
		q.create("dlq."+q.name, takesLetters, "true")
		q.awaitOffsets("start 0 lag 3")
		q.is("what is left", q.stranger("m").take(9), "0-0#2 3-3#2 4-4#1")
		q.wantLetters("2:" + rejectedAt(2))
	}
}
