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

// TestWriteOldShares writes an archive for TestOldShares. It has one record in each state:
// released, accepted, rejected but not yet dead-lettered, acquired, and never delivered.
func TestWriteOldShares(t *testing.T) {
	if *oldSharesCommit == "" {
		t.Skip("it is run for each format that is to be kept, with CHRONOS_BIN and -oldshares.commit")
	}
	s := harness.Start(t, harness.Options{Args: []string{"--journal-size", "64MiB"}})
	q := &rawQueue{t: t, addr: s.Addr(), name: oldQueue, c: dial(t, s.Addr())}
	q.id = q.create(q.name, "retention.ms", "-1", "chronos.share.retry.backoff.ms", "1")
	q.configure("share.auto.offset.reset", "earliest", dlqTopicConfig, "dlq."+q.name)
	q.put(5)
	m := q.join("m")
	q.expect("the fetch", m.acquire(4), "0-3#1")
	q.expect("the acknowledgements", m.ack(ackRange(0, 2, ackRelease, ackAccept, ackReject)), "ok")
	s.Kill()
	dir := t.TempDir()
	if err := os.Rename(s.DataDir(), filepath.Join(dir, "data")); err != nil {
		t.Fatal(err)
	}
	archivetest.Pack(t, "testdata/shares-"+*oldSharesCommit+".tar.zst", dir)
}

// TestOldShares opens the share group state of released servers that were killed.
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
		q.id = rawRequest[*kmsg.MetadataResponse](t, q.c, known).Topics[0].TopicID
		q.create("dlq."+q.name, dlqEnableConfig, "true")
		q.awaitOffsets("start 0 lag 3")
		q.expect("the remaining records", q.newMember("m").acquire(9), "0-0#2 3-3#2 4-4#1")
		q.wantDeadLetters("2:" + rejectedAt(2))
	}
}
