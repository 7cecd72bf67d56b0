package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
)

func TestSavingTheRecordsOfACorruptTieredPartition(t *testing.T) {
	harness.Parallel(t)
	dir := t.TempDir()
	w, s := operator.StartTiered(t, dir, "--remote-delete-delay", "1s")
	w.Chronos(0, "topic create "+operator.TieredTopic+" --partitions 1 --config remote.storage.enable=true --bootstrap "+s.Addr())
	cl := w.Client()
	for i := range 7 {
		w.PutTiered(cl, fmt.Sprint("record-", i))
		if i == 1 || i == 3 {
			w.Offload(int64(i + 1))
		}
	}
	w.Await(func() error {
		if all, _ := filepath.Glob(dir + "/store/*/*/0/*.manifest"); len(all) != 1 {
			return fmt.Errorf("the collector has left %q", all)
		}
		return nil
	})
	s.Stop()
	local := filepath.Dir(w.Files(s, "topics/*/remote")[0])
	segment := filepath.Join(local, fmt.Sprintf("%020d.log", 4))
	data, err := os.ReadFile(segment)
	w.Must(errors.Join(err, os.WriteFile(segment, bytes.Replace(data, []byte("record-5"), []byte("garbled!"), 1), 0o600)))

	const dump = "log dump --records --value-bytes 1000000000 "
	tail := w.Chronos(1, dump+local)
	state := regexp.MustCompile(`area=(\S+).* manifest=(\S+)`).FindStringSubmatch(tail)
	folder := filepath.Join(dir, "store", state[1], "0")
	for _, path := range []string{filepath.Join(folder, state[2]), folder} {
		saved := strings.Join(regexp.MustCompile(`record-\d`).FindAllString(w.Chronos(0, dump+path)+tail, -1), " ")
		if saved != "record-0 record-1 record-2 record-3 record-4 record-6" {
			t.Errorf("%s and the local log have %s", path, saved)
		}
	}
	objects, err := filepath.Glob(folder + "/*.data")
	w.Must(errors.Join(err, os.Truncate(objects[0], 100)))
	w.Chronos(1, dump+filepath.Join(folder, state[2]), "footer", "record-0", "record-3")
	s.Up()
	w.Chronos(0, "topic delete "+operator.TieredTopic+" --yes --bootstrap "+s.Addr())
	w.AwaitErased(dir, "record-")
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
	o := operator.NewCold(t, c)
	c.AwaitPreferred()
	if out := o.Do("topic describe cold", "UPLOAD LAG"); strings.Count(out, "15 KiB") != 3 {
		t.Errorf("not all partitions have their remote size:\n%s", out)
	}
	if out := o.Do("topic describe busy -o json") + string(o.Get(o.Server, "/v1/topics/busy")); strings.Contains(out, "tier") {
		t.Errorf("a topic without tiering has tiers: %s", out)
	}
	var sum float64
	for _, s := range c.Brokers {
		one, _ := s.Metrics().Sum("chronos_remote_bytes") // A broker that leads no partition has no sample.
		sum += one
	}
	if got := o.Detail().Summary.Tiers; got == nil || got.RemoteBytes>>10 != 45 || float64(got.RemoteBytes) != sum {
		t.Errorf("the API has %+v, and the metrics have %v bytes", got, sum)
	}

	mount(link) // A loop of links fails every access.
	o.Fill()
	leader := c.Broker(c.Leader("cold", 0))
	o.AwaitCondition(leader, "remote_uploads", true)
	o.Do("topic describe cold", "15 KiB, overdue by", "partition 0 cannot upload", link)
	o.AwaitMetric(leader, "chronos_remote_upload_overdue_seconds", 10)
	reader, err := kgo.NewClient(kgo.SeedBrokers(o.Addrs()...), kgo.ConsumeTopics("cold"))
	o.Must(err)
	defer reader.Close()
	o.AwaitCondition(leader, "remote_reads", true)
	for _, probe := range []string{"live", "ready", "synced"} {
		o.Get(leader, "/health/"+probe)
	}
	leader.Restart()
	o.Do("cluster wait")

	mount(store)
	o.AwaitUploads()
	for _, s := range c.Brokers {
		o.AwaitCondition(s, "remote_", false)
	}
}
