package recovery

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

func TestMain(m *testing.M) { harness.Main(m) }

var siteFlags = append([]string{"--retention-check-interval", "1s"}, workload.Flags...)

// site is a node or a cluster whose operator follows the manual. It knows all that was acknowledged.
type site struct {
	*operator.Busy
	// rounds counts the calls of write. Each leaves a pending record, and commits its number as an offset.
	rounds int64
	// jobRounds counts the calls of work.
	jobRounds int
	// lastUnsure is the last record of the initial load, which stops without waiting for its acknowledgements.
	lastUnsure uint64
	// finally is a further check of the current procedure, for the time after the collectors have run.
	finally func()
}

// procedure causes a fault, and recovers from it. It leaves all servers running.
type procedure struct {
	name string
	run  func(*site)
}

// follow runs the procedures one after another, on servers that begin with shared files.
func follow(t *testing.T, c *harness.Cluster, procedures []procedure) {
	s := &site{Busy: operator.NewBusy(t, c)}
	defer s.End()
	s.During(func() { s.AwaitMetric(c.Broker(1), `chronos_commit_way_bytes_total{way="shared"}`, 1<<20) })
	harness.Parallel(t) // The disk is no longer saturated.
	s.lastUnsure = s.Next
	s.do(0, fmt.Sprintf("queue create %s --partitions %d", queue, queuePartitions))
	for _, p := range procedures {
		s.finally = func() {}
		s.write()
		s.LogStep("procedure: %s", p.name)
		p.run(s)
		s.compareState() // The next write replaces the committed offset.
		s.write()
		s.collect()
		s.compare(operator.BusyTopic)
		s.compareState()
		s.finally()
	}
}

func (s *site) operator() *operator.Operator { return &operator.Operator{World: s.World} }

// do runs a command against the running servers.
func (s *site) do(code int, words string, parts ...string) string {
	s.Helper()
	return s.Chronos(code, words+" --bootstrap "+s.Broker(s.Nodes()[0]).Addr(), parts...)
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
	for i := range int32(operator.BusyPartitions) {
		records = append(records, &kgo.Record{Topic: operator.BusyTopic, Partition: i, Value: operator.BusyValue(s.Next + 1)})
	}
	var offsets kadm.Offsets
	offsets.AddOffset(operator.BusyTopic, 0, s.rounds, -1)
	s.withClient(func(cl *kgo.Client) {
		s.work(cl)
		s.ProduceAll(cl, []*kgo.Record{{Topic: operator.BusyTopic, Headers: []kgo.RecordHeader{
			{Key: "chronos-schedule-delay", Value: []byte("1d")},
			{Key: workload.HeaderID, Value: fmt.Appendf(nil, "round-%d.", s.rounds)},
		}}})
		s.ProduceAll(cl, records) // A replica that has these also has the pending record.
		s.Must(s.RetryAdmin(nil, func(ctx context.Context) error { return s.Admin.CommitAllOffsets(ctx, "g", offsets) }))
	})
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Next++
	for _, r := range records {
		if _, isUsed := s.Acked[r.Partition][r.Offset]; isUsed {
			s.Fatalf("offset %d of partition %d is acknowledged twice", r.Offset, r.Partition)
		}
		s.Acked[r.Partition][r.Offset] = s.Next
	}
}

// remember returns a function that sets the expectations to the present ones, as for an announced loss.
func (s *site) remember() (recall func()) {
	acked, rounds, jobRounds := s.Acked, s.rounds, s.jobRounds
	for i := range acked {
		acked[i] = maps.Clone(acked[i])
	}
	return func() { s.Acked, s.rounds, s.jobRounds = acked, rounds, jobRounds }
}

// collect waits for retention, the collector of shared files and the removal of replicas. It then kills and
// starts all servers, which recycles their journals and empties their caches.
func (s *site) collect() {
	s.withClient(s.awaitRetention)
	s.each(func(b *harness.Server) {
		s.Await(func() error {
			if b.Metrics()["chronos_shared_file_bytes"] == 0 && len(s.Files(b, "shared/*.shared")) > 0 {
				return errors.New("the collector has not counted the shared files")
			}
			return nil
		})
	})
	if len(s.Brokers) > 1 {
		s.operator().AwaitSettled()
	}
	s.each((*harness.Server).Kill)
	s.UpAll()
	s.each(func(b *harness.Server) { s.AwaitMetric(b, "chronos_journal_recycled_files_total", 1) })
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

// compare checks that every replica of a topic has each acknowledged record at its offset, and no other.
func (s *site) compare(topic string) {
	s.Helper()
	s.Await(func() error {
		records, err := s.ReadAll(topic)
		missing := 0
		for _, offsets := range s.Acked {
			missing += len(offsets)
		}
		for _, r := range records {
			if n, ok := s.Acked[r.Partition][r.Offset]; ok && bytes.Equal(r.Value, operator.BusyValue(n)) {
				missing--
			} else if !s.isUnsure(r) {
				return fmt.Errorf("%s has the unexpected record %.24q", topic, placed(r))
			}
		}
		if err == nil && missing > 0 {
			err = fmt.Errorf("%d acknowledged records of %s are missing or changed", missing, topic)
		}
		return err
	})
}

// isUnsure reports whether the initial load has sent a record, and got no acknowledgement.
func (s *site) isUnsure(r *kgo.Record) bool {
	var n uint64
	if _, err := binary.Decode(r.Value, binary.BigEndian, &n); err != nil || n > s.lastUnsure {
		return false
	}
	isAcked := slices.Contains(slices.Collect(maps.Values(s.Acked[r.Partition])), n)
	return !isAcked && bytes.Equal(r.Value, operator.BusyValue(n))
}

// fillScratch creates a topic with one replica. After the procedure, its partitions on the lost brokers must be
// empty with a committed offset of 0, and the others whole.
func (s *site) fillScratch(lost ...int32) {
	const topic, partitions = "scratch", 6
	s.do(0, fmt.Sprintf("topic create %s --replicas 1 --partitions %d", topic, partitions))
	s.do(0, "cluster wait")
	var kept []string
	var ends [partitions]int64
	s.withClient(func(cl *kgo.Client) {
		var offsets kadm.Offsets
		for i := range int32(partitions) {
			r := &kgo.Record{Topic: topic, Partition: i, Value: fmt.Append(nil, "only-", i)}
			s.ProduceAll(cl, []*kgo.Record{r})
			offsets.AddOffset(topic, i, 1, -1)
			if !slices.Contains(lost, s.Leader(topic, i)) {
				kept, ends[i] = append(kept, placed(r)), 1
			}
		}
		s.Must(s.RetryAdmin(nil, func(ctx context.Context) error { return s.Admin.CommitAllOffsets(ctx, "g", offsets) }))
	})
	if len(kept) == 0 || len(kept) == partitions {
		s.Fatalf("the loss of the brokers %v leaves %d of %d partitions", lost, len(kept), partitions)
	}
	s.finally = func() {
		s.wantRecords(topic, placed, kept)
		s.withClient(func(*kgo.Client) {
			for i, end := range ends {
				s.Await(func() error { return s.checkCommitted(topic, int32(i), end) })
			}
		})
		s.do(0, "topic delete --yes "+topic)
	}
}

func (s *site) checkCommitted(topic string, partition int32, want int64) error {
	offsets, err := s.Admin.FetchOffsets(s.Ctx, "g")
	if got, _ := offsets.Lookup(topic, partition); err == nil && got.At != want {
		err = fmt.Errorf("the committed offset is %+v, want %d", got, want)
	}
	return err
}

// compareState checks the queue, the pending records and the committed offset.
func (s *site) compareState() {
	s.Helper()
	s.compareQueue()
	s.withClient(func(*kgo.Client) {
		s.Await(func() error {
			o := s.operator()
			out, err := o.Outcome(o.Spawn(s.Nodes()[0], "schedule list -o json --topic "+operator.BusyTopic))
			for i := range s.rounds {
				if strings.Count(out, fmt.Sprintf("round-%d.", i+1)) != 1 {
					return errors.Join(err, fmt.Errorf("the record of round %d is not pending:\n%s", i+1, out))
				}
			}
			if int64(strings.Count(out, `"id":`)) != s.rounds {
				return fmt.Errorf("want only %d pending records:\n%s", s.rounds, out)
			}
			return errors.Join(err, s.checkCommitted(operator.BusyTopic, 0, s.rounds))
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
	for _, path := range append(s.Files(b, "topics/*/*.log"), s.Files(b, "shared/*.shared")...) {
		p, err := os.ReadFile(path)
		s.Must(err)
		if at := bytes.Index(p, operator.BusyValue(n)); at >= 0 {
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

var backupID = regexp.MustCompile(`\d{8}-\d{6}\S*`)

// newestBackup searches the output, because a slow verification first reports its progress.
func (s *site) newestBackup(location string) (id string) {
	return backupID.FindString(s.Chronos(0, "backup verify "+location))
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
	s.restoreDirectories(location, "--backup "+id)
	s.finishRestore()
}

func (s *site) restoreDirectories(location, flags string) {
	for _, node := range s.Nodes() {
		s.Broker(node).Wipe()
		s.Chronos(0, s.restoreWords(location, node, s.Broker(node).DataDir())+" "+flags)
	}
}

func (s *site) finishRestore() {
	s.UpAll()
	s.do(0, "cluster wait")
	s.do(0, "restore finish --overdue deliver")
}
