package moves

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// tierOperator runs commands on the tiered topic "cold", which has three partitions.
type tierOperator struct {
	*busyWorld
	s *harness.Server
}

func newTierOperator(t *testing.T, c *harness.Cluster) tierOperator {
	o, file := tierOperator{newBusyWorld(t, c), c.Broker(1)}, filepath.Join(t.TempDir(), "topics.yaml")
	o.Must(os.WriteFile(file, []byte(`topics:
  - name: cold
    partitions: 3
    config: {remote.storage.enable: yes, retention.ms: forever, local.retention.ms: forever}
`), 0o600))
	o.run("apply -f " + file)
	o.run("topic alter cold --config local.retention.ms=1")
	o.fill()
	o.awaitUploads()
	return o
}

func (o tierOperator) run(words string, parts ...string) string {
	o.Helper()
	return o.chronos(0, words+" --bootstrap "+o.s.Addr(), parts...)
}

// fill adds 15 KiB to each partition.
func (o tierOperator) fill() {
	cl, err := kgo.NewClient(kgo.SeedBrokers(o.Addrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	o.Must(err)
	defer cl.Close()
	for i := range int32(3) {
		o.Must(cl.ProduceSync(o.T.Context(), &kgo.Record{Topic: "cold", Partition: i, Value: busyValue(1)}).FirstErr())
	}
}

func (o tierOperator) get(s *harness.Server, path string) []byte {
	o.Helper()
	response, err := http.Get("http://" + s.HTTPAddr() + path)
	o.Must(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		o.T.Fatalf("%s: %s, %v: %s", path, response.Status, err, body)
	}
	return body
}

func (o tierOperator) detail() (d admin.TopicDetail) {
	o.Must(json.Unmarshal(o.get(o.s, "/v1/topics/cold"), &d))
	return d
}

// awaitUploads waits until all records are only remote.
func (o tierOperator) awaitUploads() {
	o.Await(func() error {
		for _, p := range o.detail().Partitions {
			if p.Tiers == nil || p.Tiers.LocalStart != *p.End || p.Tiers.LagBytes != 0 {
				return fmt.Errorf("partition %d has %+v", p.Partition, p.Tiers)
			}
		}
		return nil
	})
}

func (o tierOperator) awaitCondition(s *harness.Server, name string, want bool) {
	o.Await(func() error {
		if text := string(o.get(s, "/health")); strings.Contains(text, name) != want {
			return fmt.Errorf("waiting for %s to be %v: %s", name, want, text)
		}
		return nil
	})
}

func TestAnOperatorSeesTheTiersAndAnOutage(t *testing.T) {
	store, link := t.TempDir(), filepath.Join(t.TempDir(), "store")
	mount := func(target string) {
		if err := errors.Join(os.Symlink(target, link+".new"), os.Rename(link+".new", link)); err != nil {
			t.Fatal(err)
		}
	}
	mount(store)
	c := harness.PrepareCluster(t, make([]string, 3), "--remote-storage", link, "--remote-delete-delay", "4s")
	o := newTierOperator(t, c)
	c.AwaitPreferred()
	if out := o.run("topic describe cold", "UPLOAD LAG"); strings.Count(out, "15 KiB") != 3 {
		t.Errorf("not all partitions have their remote size:\n%s", out)
	}
	if out := o.run("topic describe busy -o json") + string(o.get(o.s, "/v1/topics/busy")); strings.Contains(out, "tier") {
		t.Errorf("a topic without tiering has tiers: %s", out)
	}
	var sum float64
	for _, s := range c.Brokers {
		one, _ := s.Metrics().Sum("chronos_remote_bytes") // A broker that leads no partition has no sample.
		sum += one
	}
	if got := o.detail().Summary.Tiers; got == nil || got.RemoteBytes>>10 != 45 || float64(got.RemoteBytes) != sum {
		t.Errorf("the API has %+v, and the metrics have %v bytes", got, sum)
	}

	mount(link) // A loop of links fails every access.
	o.fill()
	leader := c.Broker(c.Leader("cold", 0))
	o.awaitCondition(leader, "remote_uploads", true)
	o.run("topic describe cold", "15 KiB, overdue by", "partition 0 cannot upload", link)
	o.awaitMetric(leader, "chronos_remote_upload_overdue_seconds", 10)
	reader, err := kgo.NewClient(kgo.SeedBrokers(o.Addrs()...), kgo.ConsumeTopics("cold"))
	o.Must(err)
	defer reader.Close()
	o.awaitCondition(leader, "remote_reads", true)
	for _, probe := range []string{"live", "ready", "synced"} {
		o.get(leader, "/health/"+probe)
	}
	leader.Restart()
	o.run("cluster wait")

	mount(store)
	o.awaitUploads()
	for _, s := range c.Brokers {
		o.awaitCondition(s, "remote_", false)
	}
}

func TestTiersAndTheWayBack(t *testing.T) {
	released := buildReleased(t, unsortedCommit)
	o := newTierOperator(t, harness.PrepareSingle(t, "--remote-storage", t.TempDir()))
	s, dir := o.s, " --data-dir "+o.s.DataDir()
	o.run("topic create gone --config remote.storage.enable=true")
	o.run("topic delete gone")
	o.run("topic create later")
	o.run("schedule put --topic later --id reminder --in 1h --value v")
	o.run("topic alter cold --config chronos.remote.takeover=false")
	s.Stop()
	checkTierFile(o, o.files(s, "topics/*/remote")[0])
	o.chronos(1, "log unshare"+dir, "topic cold is tiered", "--default chronos.remote.takeover")

	s.Up()
	o.run("topic alter cold --config remote.storage.enable=false --config remote.log.delete.on.disable=true " +
		"--default chronos.remote.takeover")
	o.fill()
	s.Kill()
	o.chronos(0, "log unshare"+dir, "format is lowered", "delete these unused prefixes")
	if left := o.files(s, "topics/*/remote*"); len(left) > 0 {
		t.Errorf("left after unsharing: %q", left)
	}
	o.s = harness.Prepare(t, harness.Options{DataDir: s.DataDir()})
	o.s.UseBinary(released)
	o.s.Up()
	if out := o.run("topic describe cold -o json"); strings.Count(out, `"start":1,"end":2`) != 3 {
		t.Errorf("the older version does not have the local records: %s", out)
	}
	if out := o.run("topic list", "cold", "later"); strings.Contains(out, "gone") {
		t.Errorf("the deleted topic is back: %s", out)
	}
	o.run("schedule list --topic later", "reminder")
}

// checkTierFile damages a stopped node's file in two ways, and puts it back.
func checkTierFile(o tierOperator, file string) {
	verify, dir := "log verify --data-dir "+o.s.DataDir(), filepath.Dir(file)
	o.chronos(0, "log dump "+dir, "start=0 end=1 bytes=", ".manifest")
	state, err := datadir.ReadTier(vfs.OS(), dir)
	o.Must(err)
	o.Must(os.Remove(filepath.Join(dir, datadir.TierCopy)))
	o.Must(os.Truncate(file, 20))
	o.chronos(1, verify, file, "checksum")
	o.chronos(1, "log dump "+file, "checksum")
	outdated := state
	outdated.End = 0
	o.Must(datadir.WriteTier(vfs.OS(), dir, outdated))
	o.chronos(1, verify, "the remote records end at offset 0, but the local log starts at 1")
	o.Must(datadir.WriteTier(vfs.OS(), dir, state))
	o.chronos(0, verify)
}
