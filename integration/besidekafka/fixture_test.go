package besidekafka

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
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

const (
	page = "kafka/beside.md"
)

func TestMain(m *testing.M) { harness.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	t.Cleanup(cancel)
	return ctx
}

func need(t *testing.T, program string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		harness.Missing(t, "%s is not installed; run .ci/install", program)
	}
}

func freeAddr(t *testing.T) string {
	addr, err := harness.FreeAddr()
	must(t, err)
	return addr
}

func readFile(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

// home is a user's working and configuration directory, which also has the binary.
type home struct {
	t   *testing.T
	dir string
}

func newHome(t *testing.T) home {
	h := home{t, t.TempDir()}
	binary, err := harness.Binary()
	must(t, err)
	must(t, os.Mkdir(filepath.Join(h.dir, "bin"), 0o700))
	must(t, os.Symlink(binary, filepath.Join(h.dir, "bin", "chronos")))
	return h
}

func (h home) write(name, text string) string {
	path := filepath.Join(h.dir, name)
	must(h.t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(h.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func spawn(t *testing.T, name string, l harness.Launch) *harness.Process {
	p, err := l.Spawn()
	must(t, err)
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			logs := p.Logs()
			t.Logf("%s:\n%s", name, logs[max(len(logs)-3000, 0):])
		}
	})
	return p
}

func (h home) spawn(script string) *harness.Process {
	return spawn(h.t, script, harness.Launch{
		Binary: "sh", Args: []string{"-ec", `cd "$0"; ` + script, h.dir},
		Env: []string{"XDG_CONFIG_HOME=" + h.dir, "PATH=" + h.dir + "/bin:" + os.Getenv("PATH")},
	})
}

// run returns the output of a script, which must exit with a code.
func (h home) run(code int, words ...string) string {
	h.t.Helper()
	p := h.spawn(strings.Join(words, " "))
	select {
	case <-p.Exited():
	case <-time.After(testenv.Patience):
		h.t.Fatalf("%s does not end", words)
	}
	if p.ExitCode() != code {
		h.t.Fatalf("%s exits with %d, want %d", words, p.ExitCode(), code)
	}
	return p.Logs()
}

type relay struct {
	*harness.Process
	home
	command, httpAddr string
}

func (h home) relay(from, to string, args ...string) *relay {
	return h.startRelay(append([]string{"--from", from, "--to", to}, args...))
}

func (h home) beside(kafka, chronos string, args ...string) *relay {
	return h.startRelay(append([]string{"--kafka", kafka, "--chronos", chronos}, args...))
}

func (h home) startRelay(args []string) *relay {
	r := &relay{home: h, httpAddr: freeAddr(h.t)}
	r.command = fmt.Sprintf("exec chronos relay --http-addr %s %s", r.httpAddr, strings.Join(args, " "))
	r.up()
	return r
}

func (r *relay) up() { r.Process = r.spawn(r.command) }

// health is the state of a relay's first route, with the problems of all.
type health struct {
	Role     string
	Copied   int
	Problems []string
	status   int
}

func (r *relay) await(what string, holds func(health) bool) (h health) {
	r.t.Helper()
	must(r.t, harness.Eventually(testenv.Patience, func() error {
		response, err := (&http.Client{Timeout: testenv.Patience}).Get("http://" + r.httpAddr + "/health")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		var body struct{ Routes []health }
		must(r.t, json.NewDecoder(response.Body).Decode(&body))
		h = body.Routes[0]
		h.status = response.StatusCode
		for _, other := range body.Routes[1:] {
			h.Problems = append(h.Problems, other.Problems...)
		}
		if !holds(h) {
			return fmt.Errorf("%s: want %s, got %+v", r.command, what, h)
		}
		return nil
	}))
	return h
}

// awaitWell waits for good health in one of the roles.
func (r *relay) awaitWell(roles ...string) health {
	r.t.Helper()
	return r.await(fmt.Sprint("good health as ", roles),
		func(h health) bool { return h.status == http.StatusOK && slices.Contains(roles, h.Role) })
}

func (r *relay) awaitCopied(n int) {
	r.t.Helper()
	r.await(fmt.Sprint(n, " copied records"), func(h health) bool { return h.Copied >= n })
}

func (r *relay) awaitProblem(parts ...string) (text string) {
	r.t.Helper()
	r.await(fmt.Sprintf("a problem with %q", parts), func(h health) bool {
		text = strings.Join(h.Problems, "\n")
		isAbsent := func(part string) bool { return !strings.Contains(text, part) }
		return h.status == http.StatusServiceUnavailable && !slices.ContainsFunc(parts, isAbsent)
	})
	r.t.Log(text)
	return text
}

type kafka struct {
	*harness.Process
	launch    harness.Launch
	addr, dir string
}

func startKafka(t *testing.T, n apachekafka.Node) *kafka { return startNodes(t, n, 1)[0] }

func startKafkas(t *testing.T, count int) []*kafka {
	return startNodes(t, apachekafka.Node{Config: "min.insync.replicas=2\n"}, count)
}

func startNodes(t *testing.T, n apachekafka.Node, count int) (all []*kafka) {
	need(t, "mvn")
	classPath, err := apachekafka.Fetch(t.TempDir())
	must(t, err)
	n.ClassPath = classPath
	n.Config += "offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3\n"
	for range count {
		n.Controllers = append(n.Controllers, freeAddr(t))
	}
	for i := range count {
		n.Dir, n.ID, n.Addr = t.TempDir(), i+1, freeAddr(t)
		k := &kafka{addr: n.Addr, dir: n.Dir}
		k.launch, err = n.Prepare()
		must(t, err)
		k.launch.Args = slices.Insert(k.launch.Args, 0, "-XX:TieredStopAtLevel=1") // It starts with less CPU time.
		all = append(all, k)
	}
	for _, k := range all { // None is ready without a majority.
		k.Process = spawn(t, "Kafka", k.launch)
	}
	for _, k := range all {
		must(t, harness.Eventually(testenv.Patience, k.launch.Ready))
	}
	return all
}

func (k *kafka) up(t *testing.T) {
	k.Process = spawn(t, "Kafka", k.launch)
	must(t, harness.Eventually(testenv.Patience, k.launch.Ready))
}

// clients connects to one cluster.
type clients struct {
	t       *testing.T
	options []kgo.Opt
}

func at(t *testing.T, addr string, more ...kgo.Opt) clients {
	return clients{t, append(harness.Quick(100*time.Millisecond, more...), kgo.SeedBrokers(strings.Split(addr, ",")...))}
}

func (c clients) open(more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(slices.Concat(c.options, more)...)
	must(c.t, err)
	c.t.Cleanup(client.Close)
	return client
}

func (c clients) create(topic string, partitions int32, configs map[string]*string) {
	c.t.Helper()
	_, err := kadm.NewClient(c.open()).CreateTopic(bounded(c.t), partitions, -1, configs, topic)
	must(c.t, err)
}

func record(key, value string, headers ...string) *kgo.Record {
	r := kgo.KeyStringRecord(key, value)
	for pair := range slices.Chunk(headers, 2) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: pair[0], Value: []byte(pair[1])})
	}
	return r
}

func header(r *kgo.Record, name string) string {
	for _, h := range r.Headers {
		if h.Key == name {
			return string(h.Value)
		}
	}
	return ""
}

func (c clients) produce(topic string, records ...*kgo.Record) {
	c.t.Helper()
	client := c.open(kgo.DefaultProduceTopic(topic), kgo.AllowAutoTopicCreation(),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	must(c.t, client.ProduceSync(bounded(c.t), records...).FirstErr())
}

func (c clients) send(topic string, values ...string) {
	c.t.Helper()
	for _, value := range values {
		c.produce(topic, record("key", value))
	}
}

func (c clients) consumer(topic string) *kgo.Client {
	return c.open(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

// want reads a topic from its start, and compares the values.
func (c clients) want(topic string, values ...string) (records []*kgo.Record) {
	c.t.Helper()
	client, got := c.consumer(topic), []string{}
	defer client.Close()
	for ctx := bounded(c.t); len(got) < len(values) && ctx.Err() == nil; {
		for r := range client.PollFetches(ctx).RecordsAll() {
			records, got = append(records, r), append(got, string(r.Value))
		}
	}
	if !slices.Equal(got, values) {
		c.t.Fatalf("topic %s has %.20q, want %.20q", topic, got, values)
	}
	return records
}
