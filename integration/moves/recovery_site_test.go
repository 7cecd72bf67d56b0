package moves

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/workload"
)

var siteFlags = append([]string{"--retention-check-interval", "1s"}, workload.Flags...)

// site is a node or a cluster whose operator follows the manual. It knows all that was acknowledged.
type site struct {
	*busyWorld
	// rounds counts the calls of write. Each leaves a pending record, and commits its number as an offset.
	rounds int64
}

// procedure causes a fault, and recovers from it. It leaves all servers running.
type procedure struct {
	name string
	run  func(*site)
}

// follow runs the procedures one after another, on servers that begin with shared files.
func follow(t *testing.T, c *harness.Cluster, procedures []procedure) {
	s := &site{busyWorld: newBusyWorld(t, c)}
	defer s.End()
	s.during(func() { s.awaitMetric(c.Broker(1), `chronos_commit_way_bytes_total{way="shared"}`, 1<<20) })
	t.Parallel() // The disk is no longer saturated.
	for _, p := range procedures {
		s.write()
		s.LogStep("procedure: %s", p.name)
		p.run(s)
		s.compareState() // The next write replaces the committed offset.
		s.write()
		s.collect()
		s.compare(busyTopic)
		s.compareState()
	}
}

func (s *site) operator() *world { return &world{s.World} }

// do runs a command against the running servers.
func (s *site) do(code int, words string, parts ...string) string {
	s.Helper()
	return s.chronos(code, words+" --bootstrap "+s.Broker(s.Nodes()[0]).Addr(), parts...)
}

// withClient uses a new client, as the manual demands after most procedures.
func (s *site) withClient(use func(*kgo.Client)) {
	cl := s.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer cl.Close()
	s.Admin = kadm.NewClient(cl)
	use(cl)
}

func (s *site) write() {
	s.rounds++
	var records []*kgo.Record
	for i := range int32(busyPartitions) {
		records = append(records, &kgo.Record{Topic: busyTopic, Partition: i, Value: busyValue(s.next + 1)})
	}
	var offsets kadm.Offsets
	offsets.AddOffset(busyTopic, 0, s.rounds, -1)
	s.withClient(func(cl *kgo.Client) {
		s.ProduceAll(cl, []*kgo.Record{{Topic: busyTopic, Headers: []kgo.RecordHeader{
			{Key: "chronos-schedule-delay", Value: []byte("1d")},
			{Key: workload.HeaderID, Value: fmt.Appendf(nil, "round-%d.", s.rounds)},
		}}})
		s.ProduceAll(cl, records) // A replica that has these also has the pending record.
		s.Must(s.RetryAdmin(nil, func(ctx context.Context) error { return s.Admin.CommitAllOffsets(ctx, "g", offsets) }))
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next++
	for _, r := range records {
		if _, isUsed := s.acked[r.Partition][r.Offset]; isUsed {
			s.Fatalf("offset %d of partition %d is acknowledged twice", r.Offset, r.Partition)
		}
		s.acked[r.Partition][r.Offset] = s.next
	}
}

// remember returns a function that sets the expectations to the present ones, as for an announced loss.
func (s *site) remember() (recall func()) {
	acked, rounds := s.acked, s.rounds
	for i := range acked {
		acked[i] = maps.Clone(acked[i])
	}
	return func() { s.acked, s.rounds = acked, rounds }
}

// collect waits for retention, the collector of shared files and the removal of replicas. It then kills and
// starts all servers, which recycles their journals and empties their caches.
func (s *site) collect() {
	s.withClient(s.awaitRetention)
	s.each(func(b *harness.Server) {
		s.Await(func() error {
			if b.Metrics()["chronos_shared_file_bytes"] == 0 && len(s.files(b, "shared/*.shared")) > 0 {
				return errors.New("the collector has not counted the shared files")
			}
			return nil
		})
	})
	if len(s.Brokers) > 1 {
		s.operator().awaitSettled()
	}
	s.each((*harness.Server).Kill)
	s.UpAll()
	s.each(func(b *harness.Server) { s.awaitMetric(b, "chronos_journal_recycled_files_total", 1) })
}

// awaitRetention lets a record expire in each partition of a new topic, and deletes that topic.
func (s *site) awaitRetention(cl *kgo.Client) {
	const topic = "litter"
	var records []*kgo.Record
	for i := range int32(len(s.Nodes())) {
		records = append(records, &kgo.Record{Topic: topic, Partition: i})
	}
	s.Must(s.RetryAdmin(kerr.TopicAlreadyExists, func(ctx context.Context) error {
		_, err := s.Admin.CreateTopic(ctx, int32(len(records)), -1, map[string]*string{"retention.ms": new("1")}, topic)
		return err
	}))
	s.ProduceAll(cl, records)
	s.Await(func() error {
		starts, err := s.Admin.ListStartOffsets(s.Ctx, topic)
		for _, r := range records {
			if start, _ := starts.Lookup(topic, r.Partition); start.Offset < 1 {
				return errors.Join(err, fmt.Errorf("retention has not run: %+v", start))
			}
		}
		return nil
	})
	s.do(0, "topic delete --yes "+topic)
}

// compare checks that every replica of a topic has each acknowledged record at its offset.
func (s *site) compare(topic string) {
	s.Helper()
	s.Await(func() error {
		records, err := s.ReadAll(topic)
		missing := 0
		for _, offsets := range s.acked {
			missing += len(offsets)
		}
		for _, r := range records {
			if n, ok := s.acked[r.Partition][r.Offset]; ok && bytes.Equal(r.Value, busyValue(n)) {
				missing--
			}
		}
		if err == nil && missing > 0 {
			err = fmt.Errorf("%d acknowledged records of %s are missing or changed", missing, topic)
		}
		return err
	})
}

// compareState checks the pending records and the committed offset.
func (s *site) compareState() {
	s.Helper()
	s.withClient(func(*kgo.Client) {
		s.Await(func() error {
			o := s.operator()
			out, err := o.outcome(o.spawn(s.Nodes()[0], "schedule list --topic "+busyTopic))
			for i := range s.rounds {
				if strings.Count(out, fmt.Sprintf("round-%d.", i+1)) != 1 {
					return errors.Join(err, fmt.Errorf("the record of round %d is not pending:\n%s", i+1, out))
				}
			}
			offsets, err := s.Admin.FetchOffsets(s.Ctx, "g")
			if got, _ := offsets.Lookup(busyTopic, 0); err == nil && got.At != s.rounds {
				err = fmt.Errorf("the committed offset is %+v, want %d", got, s.rounds)
			}
			return err
		})
	})
}

func (s *site) each(do func(*harness.Server)) {
	for _, node := range s.Nodes() {
		do(s.Broker(node))
	}
}

// copyOf copies the directory of a stopped server.
func (s *site) copyOf(b *harness.Server) string {
	dir := filepath.Join(s.TempDir(), "copy")
	s.Must(exec.CommandContext(s.Ctx, "cp", "-a", b.DataDir(), dir).Run())
	return dir
}

// replace gives a stopped server another directory.
func (s *site) replace(b *harness.Server, dir string) {
	s.Must(os.RemoveAll(b.DataDir()))
	s.Must(os.Rename(dir, b.DataDir()))
}

// flip changes one byte of a file. A second call undoes that.
func (s *site) flip(path string, at int) {
	p, err := os.ReadFile(path)
	s.Must(err)
	p[at] ^= 1
	s.Must(os.WriteFile(path, p, 0o600))
}

// corruptRecord damages record n in one partition of a stopped server, and returns the file.
func (s *site) corruptRecord(b *harness.Server, n uint64) string {
	for _, path := range append(s.files(b, "topics/*/*.log"), s.files(b, "shared/*.shared")...) {
		p, err := os.ReadFile(path)
		s.Must(err)
		if at := bytes.Index(p, busyValue(n)); at >= 0 {
			s.flip(path, at+100)
			return path
		}
	}
	s.Fatalf("no file has record %d", n)
	return ""
}

// backUp takes a backup in a new location.
func (s *site) backUp() (location string) {
	location = s.TempDir()
	s.do(0, "backup create --rate 0 "+location)
	return location
}

func (s *site) newestBackup(location string) (id string) {
	return strings.Fields(s.chronos(0, "backup verify "+location))[1]
}

// restoreWords is the command that restores one server into dir.
func (s *site) restoreWords(location string, node int32, dir string) string {
	words := fmt.Sprintf("restore %s --data-dir %s", location, dir)
	if len(s.Brokers) > 1 {
		words += fmt.Sprintf(" --node-id %d --peers %s", node, s.Peers())
	}
	return words
}

// restore replaces the directories of the stopped servers by a backup, and finishes the restore.
func (s *site) restore(location, id string) {
	for _, node := range s.Nodes() {
		s.Broker(node).Wipe()
		s.chronos(0, s.restoreWords(location, node, s.Broker(node).DataDir())+" --backup "+id)
	}
	s.finishRestore()
}

func (s *site) finishRestore() {
	s.UpAll()
	s.do(0, "cluster wait")
	s.do(0, "restore finish --overdue deliver")
}
