package java

import (
	"context"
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
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/apachekafka"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// This file has the processes and clients of TestMigrationWithMirrorMaker.

const (
	mirroredPartitions = 2
	// recordAge makes the timestamp of a record differ from the time of its copy.
	recordAge = 48 * time.Hour
	// lookAgain is the pause between two looks at a cluster, which leaves the CPU to the JVMs.
	lookAgain = 200 * time.Millisecond
)

// quickKafka and quickMirrorMaker shorten the start of the two programs, and do not change what is copied.
const (
	quickKafka = `group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
log.cleaner.dedupe.buffer.size=2097152
auto.create.topics.enable=false
`
	quickMirrorMaker = `plugin.discovery = service_load
new.plugin.discovery = service_load
offset.storage.partitions = 1
status.storage.partitions = 1
`
)

// interval matches the settings that say how often MirrorMaker repeats a task.
var interval = regexp.MustCompile(`(interval\.seconds =) \d+`)

type migration struct {
	t              *testing.T
	dir            string // where the page's commands run
	kafka, chronos *site
	server         *harness.Server
	security       *harness.Security
	classPath      string           // of MirrorMaker
	mirrorMaker    *harness.Process // the latest
	delivery       *kgo.Record      // a scheduled record as ChronosDB delivered it
	billed         map[string]bool  // the values that the group billing has read in Kafka
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newMigration starts Kafka and a secured ChronosDB.
func newMigration(t *testing.T) *migration {
	needJava(t)
	m := &migration{t: t, dir: t.TempDir(), security: harness.NewSecurity(t)}
	classPath, err := apachekafka.Fetch(t.TempDir())
	addr, addrErr := harness.FreeAddr()
	controller, controllerErr := harness.FreeAddr()
	must(t, errors.Join(err, addrErr, controllerErr))
	launch, err := apachekafka.Node{
		ClassPath: classPath, Dir: t.TempDir(), ID: 1, Addr: addr, Controllers: []string{controller}, Config: quickKafka,
	}.Prepare()
	must(t, err)
	launch.Args = append([]string{shortLived}, launch.Args...)
	kafka := m.spawn("Kafka", launch)
	m.classPath, err = apachekafka.FetchMirrorMaker(t.TempDir())
	must(t, err)

	m.server = m.security.Start("--group-initial-rebalance-delay", "0")
	m.shell(fmt.Sprintf("chronos profile set admin --bootstrap %s --ca %s --user %s --password-file %s",
		m.server.Addr(), m.security.CAFile, harness.Admin, m.security.PasswordFile))
	m.chronos = newSite(t, "chronos", m.server.Addr(), m.security.Login(harness.Admin, harness.AdminPassword))
	if err := harness.Eventually(programMax, launch.Ready); err != nil {
		t.Fatalf("Kafka did not start: %v\n%s", err, kafka.Logs())
	}
	m.kafka = newSite(t, "kafka", addr, nil)
	return m
}

// spawn starts a program that ends with the test, and whose output is shown if the test fails.
func (m *migration) spawn(name string, launch harness.Launch) *harness.Process {
	process, err := launch.Spawn()
	must(m.t, err)
	m.t.Cleanup(func() {
		process.Kill()
		if m.t.Failed() {
			m.t.Logf("%s:\n%s", name, process.Logs())
		}
	})
	return process
}

// snippet returns a code block from a numbered step of the page.
func (m *migration) snippet(firstLine string, replacements ...string) string {
	return harness.Snippet(m.t, "kafka/migrate.md", "   "+firstLine, replacements...)
}

// shell runs commands as ChronosDB's administrator, and returns their output.
func (m *migration) shell(commands string) string {
	m.t.Helper()
	binary, err := harness.Binary()
	must(m.t, err)
	cmd := exec.CommandContext(m.t.Context(), "sh", "-ec", `chronos() { "$binary" "$@"; }`+"\n"+commands)
	cmd.Dir = m.dir
	cmd.Env = []string{"binary=" + binary, "HOME=" + m.dir, "CHRONOS_PROFILE=admin"}
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", commands, err, out)
	}
	return string(out)
}

// restartChronos restarts the server with a config file.
func (m *migration) restartChronos(config string) {
	path := filepath.Join(m.dir, "chronosdb.yaml")
	must(m.t, os.WriteFile(path, []byte(config), 0o600))
	m.server.Stop()
	m.server.AddArgs("--config", path)
	m.server.Up()
}

// startMirrorMaker starts MirrorMaker with the page's settings, but with shorter intervals. It returns a function that
// stops MirrorMaker.
func (m *migration) startMirrorMaker(isWayBack bool) (stop func()) {
	password, err := os.ReadFile(filepath.Join(m.dir, "mirror.password"))
	must(m.t, err)
	from, to, prefix := m.kafka, m.chronos, "new."
	if isWayBack {
		from, to, prefix = to, from, "old."
	}
	settings := m.snippet("# mirror.properties",
		"kafka.example.org:9092", from.addr, "chronos.example.org:9092", to.addr)
	settings += m.snippet("# Log in to ChronosDB",
		"new.", prefix, "ca.crt", m.security.CAFile, "PASSWORD", strings.TrimSpace(string(password)))
	path := filepath.Join(m.dir, "mirror.properties")
	must(m.t, os.WriteFile(path, []byte(interval.ReplaceAllString(settings, "$1 1")+quickMirrorMaker), 0o600))
	process := m.spawn("MirrorMaker", harness.Launch{Binary: "java", Args: []string{
		shortLived, "-XX:+UseSerialGC", "-Xms256M", "-Xmx512M", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", m.classPath, "org.apache.kafka.connect.mirror.MirrorMaker", path,
	}})
	m.mirrorMaker = process
	return func() {
		m.mirrorMaker = nil
		process.Kill()
	}
}

// await waits until try succeeds. It gives up early if MirrorMaker exits.
func (m *migration) await(try func() error) {
	m.t.Helper()
	var exited <-chan struct{}
	if m.mirrorMaker != nil {
		exited = m.mirrorMaker.Exited()
	}
	timeout := time.After(programMax)
	for err := try(); err != nil; err = try() {
		select {
		case <-exited:
			m.t.Fatalf("MirrorMaker has exited: %v", err)
		case <-timeout:
			m.t.Fatal(err)
		case <-time.After(lookAgain):
		}
	}
}

// site has the clients of one of the two clusters.
type site struct {
	t          *testing.T
	name, addr string
	options    []kgo.Opt
	client     *kgo.Client
	admin      *kadm.Client
	produced   int
}

func newSite(t *testing.T, name, addr string, login []kgo.Opt) *site {
	s := &site{t: t, name: name, addr: addr}
	s.options = append(login, kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0), kgo.MetadataMinAge(lookAgain), kgo.FetchMaxWait(lookAgain),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.UnknownTopicRetries(int(20*time.Second/lookAgain)))
	s.client = s.newClient()
	t.Cleanup(s.client.Close)
	s.admin = kadm.NewClient(s.client)
	return s
}

func (s *site) newClient(more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(slices.Concat(s.options, more)...)
	must(s.t, err)
	return client
}

func (s *site) createTopic(topic string, configs map[string]*string) {
	s.admin.SetTimeoutMillis(int32(programMax.Milliseconds()))
	_, err := s.admin.CreateTopic(s.t.Context(), mirroredPartitions, 1, configs, topic)
	must(s.t, err)
}

// produce writes a record with a unique value. headers are pairs of a name and a value.
func (s *site) produce(topic string, partition int32, headers ...string) *kgo.Record {
	s.t.Helper()
	s.produced++
	record := &kgo.Record{
		Topic: topic, Partition: partition, Key: fmt.Append(nil, "key-", s.produced),
		Value: fmt.Append(nil, s.name, "-", s.produced), Timestamp: time.Now().Add(-recordAge),
	}
	for pair := range slices.Chunk(headers, 2) {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: pair[0], Value: []byte(pair[1])})
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), programMax)
	defer cancel()
	must(s.t, s.client.ProduceSync(ctx, record).FirstErr())
	return record
}

// produceAborted writes an aborted transaction. It is not copied, so a record has different offsets in the two
// clusters.
func (s *site) produceAborted(topic string) {
	ctx, cancel := context.WithTimeout(s.t.Context(), programMax)
	defer cancel()
	client := s.newClient(kgo.TransactionalID("aborted"), kgo.TransactionTimeout(programMax))
	defer client.Close()
	must(s.t, client.BeginTransaction())
	var records []*kgo.Record
	for i := range int32(100) {
		records = append(records, &kgo.Record{Topic: topic, Partition: i % mirroredPartitions, Value: []byte("aborted")})
	}
	must(s.t, client.ProduceSync(ctx, records...).FirstErr())
	must(s.t, client.EndTransaction(ctx, kgo.TryAbort))
}

// topicRecords has the committed records of a topic, by partition.
type topicRecords [mirroredPartitions][]*kgo.Record

// String shows everything that a copy must preserve.
func (all topicRecords) String() string {
	var text strings.Builder
	for _, r := range slices.Concat(all[:]...) {
		fmt.Fprintf(&text, "%d %d %q %q %q\n", r.Partition, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers)
	}
	return text.String()
}

// withoutLast leaves out the last n records of each partition.
func (all topicRecords) withoutLast(n int) topicRecords {
	for partition := range all {
		all[partition] = all[partition][:len(all[partition])-n]
	}
	return all
}

// read returns the records of a topic up to its end, and thus waits for the transactions that are open.
func (s *site) read(topic string) (all topicRecords, err error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), testenv.Patience)
	defer cancel()
	client := s.newClient(kgo.KeepControlRecords())
	defer client.Close()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, topic)
	if err = errors.Join(err, ends.Error()); err != nil {
		return all, fmt.Errorf("list the offsets of %s: %w", topic, err)
	}
	client.AddConsumeTopics(topic)
	var next [mirroredPartitions]int64
	for partition, end := range ends[topic] {
		for next[partition] < end.Offset {
			fetches := client.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return all, fmt.Errorf("read %s: %w", topic, err)
			}
			for r := range fetches.RecordsAll() {
				next[r.Partition] = r.Offset + 1
				if !r.Attrs.IsControl() {
					all[r.Partition] = append(all[r.Partition], r)
				}
			}
		}
	}
	return all, nil
}

func (s *site) mustRead(topic string) (all topicRecords) {
	s.t.Helper()
	must(s.t, harness.Eventually(programMax, func() (err error) {
		all, err = s.read(topic)
		return err
	}))
	return all
}

// consume reads in a consumer group up to the last of the wanted records in each partition, commits, and leaves. It
// returns the values that it has read. Each wanted record must be among those, or among the values read before.
func (s *site) consume(group, topic string, want topicRecords, before map[string]bool) map[string]bool {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), programMax)
	defer cancel()
	client := s.newClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	defer client.Close()
	read, last := map[string]bool{}, map[int32]*kgo.Record{}
	for len(last) < mirroredPartitions {
		fetches := client.PollFetches(ctx)
		must(s.t, fetches.Err())
		for r := range fetches.RecordsAll() {
			if last[r.Partition] != nil {
				continue
			}
			read[string(r.Value)] = true
			if wanted := want[r.Partition]; r.Offset >= wanted[len(wanted)-1].Offset {
				last[r.Partition] = r
			}
		}
	}
	for _, r := range slices.Concat(want[:]...) {
		if value := string(r.Value); !read[value] && !before[value] {
			s.t.Errorf("the group %s missed %s in %s", group, value, s.name)
		}
	}
	must(s.t, client.CommitRecords(ctx, slices.Collect(maps.Values(last))...))
	return read
}
