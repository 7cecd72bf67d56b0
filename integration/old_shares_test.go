package integration

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/archivetest"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/entry"
)

var oldSharesCommit = flag.String("oldshares.commit", "", "the commit whose server TestWriteOldShares runs")

const oldQueue = "old-queue"

// oldShareVersions has the version of each archive.
var oldShareVersions = map[string]archivetest.Version{
	"testdata/shares-ca5b32d.tar.zst": {Format: 4},
	"testdata/shares-1e2d505.tar.zst": {Format: 4, Level: 5},
	"testdata/shares-2d68c95.tar.zst": {Format: 4, Level: 5}, // version 0.5.0
	"testdata/shares-6dbec8c.tar.zst": {Format: 7, Level: 7}, // version 0.7.0
}

// TestWriteOldShares writes an archive for TestOldShares. It has one record in each state:
// released, accepted, rejected but not yet dead-lettered, acquired, and never delivered. A second
// queue has cancelled and replaced jobs.
func TestWriteOldShares(t *testing.T) {
	if *oldSharesCommit == "" {
		t.Skip("it is run for each format that is to be kept, with CHRONOS_BIN and -oldshares.commit")
	}
	c := harness.PrepareSingle(t, "--journal-size", "64MiB")
	c.UpAll()
	writeCutoffs(t, c)
	s := c.Broker(1)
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
	harness.Parallel(t)
	files, err := filepath.Glob("testdata/shares-*.tar.zst")
	if err != nil || len(files) == 0 {
		t.Fatal("there is no old data directory: ", err)
	}
	for _, file := range files {
		for _, hasIndex := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/index=%t", filepath.Base(file), hasIndex), func(t *testing.T) {
				checkOldShares(t, file, hasIndex)
			})
		}
	}
}

func checkOldShares(t *testing.T, file string, hasIndex bool) {
	version := oldShareVersions[file]
	unpack := func() string {
		dir := filepath.Join(archivetest.Unpack(t, file), "data")
		version.Expect(t, dir)
		if !hasIndex {
			if err := os.RemoveAll(filepath.Join(dir, "index")); err != nil {
				t.Fatal(err)
			}
		}
		return dir
	}
	if version.HasCutoffs() {
		checkStoredCutoffs(t, unpack())
	}
	dir := unpack()
	s := harness.Start(t, harness.Options{DataDir: dir, Args: oldArgs()})
	q := &rawQueue{t: t, addr: s.Addr(), name: oldQueue, c: dial(t, s.Addr())}
	known := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &q.name}}}
	q.id = rawRequest[*kmsg.MetadataResponse](t, q.c, known).Topics[0].TopicID
	q.create("dlq."+q.name, dlqEnableConfig, "true")
	q.awaitOffsets("start 0 lag 3")
	q.expect("the remaining records", q.newMember("m").acquire(9), "0-0#2 3-3#2 4-4#1")
	q.wantDeadLetters("2:" + rejectedAt(2))
	if version.HasCutoffs() {
		checkCutoffs(cutoffsOperator(t, &harness.Cluster{Brokers: []*harness.Server{s}}))
	}
	s.Stop()
	archivetest.ExpectRaised(t, dir)
}

// cutoffsOperator first waits for a cluster's preferred leaders, because a change of leaders could
// deliver a job twice.
func cutoffsOperator(t *testing.T, c *harness.Cluster) *shareOperator {
	if len(c.Brokers) > 1 {
		c.AwaitPreferred()
	}
	return &shareOperator{
		t: t, brokers: c.Brokers, group: "cutoffs", topic: "cutoffs",
		client: newClient(t, c.Broker(1).Addr(), kgo.RecordPartitioner(kgo.ManualPartitioner())),
	}
}

// writeCutoffs voids jobs in each way that a staging log stores. Their values begin with "void".
func writeCutoffs(t *testing.T, c *harness.Cluster) {
	d := cutoffsOperator(t, c)
	d.must("topic", "create", d.topic, "--partitions", "2", "--config", "retention.ms=-1")
	d.must("queue", "create", d.topic, "--partitions", "2", "--dead-letter-retention", "forever")
	d.schedule(0, "dead", "dead")
	d.schedule(0, "dead-cancelled", "void-dead")
	d.work("cat; echo; exit 65", "dead", "void-dead")
	d.awaitDeadLetters(2)
	d.schedule(0, "kept", "kept")
	for _, id := range []string{"here", "across", "command", "prefix-1", "replaced", "moved", "reused", "committed"} {
		d.schedule(0, id, "void-"+id)
	}
	d.schedule(0, "aborted", "aborted")
	d.awaitLagOf(10)
	cancel := func(partition int32, id string) *kgo.Record { return d.record(partition, "", "", headerCancel+"="+id) }
	d.produce(cancel(0, "here"), cancel(1, "across"), cancel(0, "dead-cancelled"))
	d.must("schedule", "cancel", "-t", d.topic, "--id", "command", "--yes")
	d.must("schedule", "cancel", "-t", d.topic, "--id-prefix", "prefix-", "--yes")
	d.schedule(0, "replaced", "replaced")
	d.schedule(1, "moved", "moved")

	for _, s := range c.Brokers {
		s.Stop() // The index has the cutoffs above, and a start must replay those below.
	}
	c.UpAll()
	d = cutoffsOperator(t, c)
	d.produce(cancel(0, "reused"))
	d.schedule(0, "reused", "reused")
	d.schedule(0, "prefix-2", "prefix-2")
	client := newClient(t, c.Broker(1).Addr(), kgo.TransactionalID(d.topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for _, id := range []string{"committed", "aborted"} {
		if err := client.BeginTransaction(); err != nil {
			d.t.Fatal(err)
		}
		produceSync(d.t, client, cancel(1, id))
		if err := client.EndTransaction(testContext(d.t), id == "committed"); err != nil {
			d.t.Fatal(err)
		}
	}
}

// oldVoidJobs has the values of the jobs that writeCutoffs voids, in order.
var oldVoidJobs = []string{
	"void-across", "void-command", "void-committed", "void-dead", "void-here", "void-moved", "void-prefix-1",
	"void-replaced", "void-reused",
}

// checkStoredCutoffs reads the cutoffs of a stopped node. The queue has dropped most void jobs already.
func checkStoredCutoffs(t *testing.T, dir string) {
	image, err := metadata.Inspect(vfs.OS(), filepath.Join(dir, "metadata"))
	if err != nil {
		t.Fatal(err)
	}
	m, err := replication.Open(replication.Options{DataDir: dir, NodeID: image.Node()})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	p, err := m.Peers().Leading(image.Topic("cutoffs").ID, 0)
	if err != nil {
		t.Fatal(err)
	}
	batches, _, err := p.Read(nil, partition.FetchRead{
		MaxBytes: 1 << 20, CurrentEpoch: batch.NoLeaderEpoch, LastFetchedEpoch: batch.NoLeaderEpoch,
	})
	var void []string
	for b := range dispatch.Batches(batches) {
		err = errors.Join(err, dispatch.EachRecord(b, func(_ batch.Offset, r batch.Record) {
			job := batch.ReadJobOptions(r)
			position, _ := entry.ParsePosition(job.Position)
			if c, _ := p.Cutoffs(job.Name); len(job.Name) > 0 && c.Voids(position, false) {
				void = append(void, string(r.Value))
			}
		}))
	}
	slices.Sort(void)
	if err != nil || !slices.Equal(void, oldVoidJobs) {
		t.Errorf("the void jobs are %q, want %q: %v", void, oldVoidJobs, err)
	}
}

func checkCutoffs(d *shareOperator) {
	finish := func(d *shareOperator, want ...string) {
		d.t.Helper()
		d.work("cat; echo", want...)
		d.awaitJobs("")
	}
	later := *d
	later.group = "later"
	later.configure("share.auto.offset.reset=earliest")
	finish(&later, "aborted", "dead", "kept", "moved", "prefix-2", "replaced", "reused")

	d.schedule(1, "kept", "kept-anew") // The topic still replaces jobs.
	d.must(d.redrive()...)
	finish(d, "aborted", "dead", "kept-anew", "moved", "prefix-2", "replaced", "reused")

	// The topic has the stored config chronos.schedule.replace.jobs, which blocks nothing and causes no warning.
	d.must("topic", "alter", d.topic, "--config", "segment.ms=86400000")
	apply := d.command("apply", "--dry-run", "-f", "-")
	apply.Stdin = strings.NewReader("queues: [" + d.topic + "]")
	if out, err := apply.CombinedOutput(); err != nil || strings.Contains(string(out), "replace") {
		d.t.Errorf("apply names a config that has no effect, or fails: %v\n%s", err, out)
	}
}
