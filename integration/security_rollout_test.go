package integration

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestManualSecuresARunningCluster takes the commands and settings from the steps in docs/security/setup.md.
// No request may fail.
func TestManualSecuresARunningCluster(t *testing.T) {
	harness.Parallel(t)
	r := newRollout(t)
	before := startRolloutLoad(t, "orders.before", r.Addrs())

	r.run(r.next("sh")) // the certificates and the profile
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM([]byte(r.read("sec/ca.crt")))
	auditSettings, wait := r.next("yaml"), r.next("sh")
	for i, s := range r.Brokers {
		s.UseHTTPS(trust, r.read("sec/admin.password"))
		r.restart(s, auditSettings, wait)
		before.awaitProgress()
		if i == 0 {
			awaitHealth(t, r.Broker(3), "security_settings")
		}
	}

	r.run(r.next("sh")) // the user
	login := scram.Auth{User: "billing", Pass: r.read("billing.password")}.AsSha512Mechanism()
	after := startRolloutLoad(t, "orders.after", r.secureAddrs, harness.DialTLS(trust), kgo.SASL(login))
	before.stop()
	for _, s := range r.Brokers {
		await(t, "the open listener to be unused", func() (string, bool) {
			n, err := s.Metrics().Sum(`chronos_listener_connections{listener="default"}`)
			return fmt.Sprint(n, err), n == 0 && err == nil
		})
	}
	if out := r.run(r.next("sh")); !strings.Contains(out, "User:ANONYMOUS") || strings.Contains(out, "User:billing") {
		t.Errorf("want denials of the old client only:\n%s", out)
	}

	enforceSettings := r.next("yaml")
	for _, s := range r.Brokers {
		r.restart(s, enforceSettings, wait)
		after.awaitProgress()
		if tryLogin(t, s) == nil {
			t.Error("the open listener still serves")
		}
	}
	after.stop()
	wantWriter(t, newClient(t, r.secureAddrs[0], harness.DialTLS(trust), kgo.SASL(login)), "orders.after")
	await(t, "the brokers' settings to agree", func() (string, bool) {
		_, body := r.Broker(1).Health()
		return body, !strings.Contains(body, "security_settings")
	})
	if len(r.blocks) > 0 {
		t.Errorf("the test does not run these blocks of the manual: %q", r.blocks)
	}
}

// rollout applies the manual's code blocks to a cluster on this machine. The brokers share one certificate and one
// audit log.
type rollout struct {
	*harness.Cluster
	t           *testing.T
	dir         string
	secureAddrs []string
	blocks      [][]string // the remaining matches of codeBlock
}

var codeBlock = regexp.MustCompile("(?s)```(\\w+)\n(.*?) *```")

func newRollout(t *testing.T) *rollout {
	t.Helper()
	page, err := os.ReadFile("../docs/security/setup.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Secure a running cluster\n")
	section, _, _ = strings.Cut(section, "\n## ")
	r := &rollout{t: t, dir: t.TempDir(), blocks: codeBlock.FindAllStringSubmatch(section, -1)}
	r.Cluster = harness.StartCluster(t, 3, "--journal-size=64MiB")
	for _, s := range r.Brokers {
		r.secureAddrs = append(r.secureAddrs, s.ListenerAddr("apps"))
	}
	return r
}

func (r *rollout) next(language string) (text string) {
	r.t.Helper()
	if len(r.blocks) == 0 || r.blocks[0][1] != language {
		r.t.Fatalf("want a %s block next in the manual, got %q", language, r.blocks)
	}
	text, r.blocks = r.blocks[0][2], r.blocks[1:]
	return strings.NewReplacer("/etc/chronosdb/tls", r.dir+"/sec/127.0.0.1", "/var/log/chronosdb", r.dir).Replace(text)
}

func (r *rollout) read(name string) string {
	r.t.Helper()
	data, err := os.ReadFile(filepath.Join(r.dir, name))
	if err != nil {
		r.t.Fatal(err)
	}
	return strings.TrimSpace(string(data))
}

func (r *rollout) run(script string) string {
	r.t.Helper()
	for i, s := range r.Brokers {
		host := fmt.Sprintf("kafka%d.example", i+1)
		script = strings.NewReplacer(host+":9092", s.Addr(), host+":9094", r.secureAddrs[i],
			host, fmt.Sprint("127.0.0.", i+1)).Replace(script)
	}
	return runShell(r.t, r.dir, "set -e\n"+script)
}

// restart adds YAML settings to a broker, restarts it, and runs the script that waits for the cluster.
func (r *rollout) restart(s *harness.Server, settings, wait string) {
	r.t.Helper()
	addr := s.ListenerAddr("apps")
	for line := range strings.Lines(strings.NewReplacer("0.0.0.0:9094", addr, "kafka1.example:9094", addr).
		Replace(settings)) {
		words := strings.Fields(line)
		s.AddArgs("--"+strings.TrimSuffix(words[0], ":"), words[1])
	}
	s.Stop()
	s.Up()
	r.run(wait)
}

// rolloutLoad is an application that produces, consumes and commits. Any error that its client returns fails the
// test. The client retries retriable errors, as it must in every rolling restart.
type rolloutLoad struct {
	t      *testing.T
	client *kgo.Client
	rounds atomic.Int64
	stop   func()
}

const (
	defaultRetryTime  = 30 * time.Second // how long kgo's defaults retry a request
	rolloutPartitions = 6
	rolloutPause      = 20 * time.Millisecond // between rounds, to leave the processors to other tests
)

func startRolloutLoad(t *testing.T, topic string, addrs []string, opts ...kgo.Opt) *rolloutLoad {
	t.Helper()
	l := &rolloutLoad{t: t, client: newClient(t, addrs[0], append(opts, kgo.SeedBrokers(addrs...),
		kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequestRetries(int(defaultRetryTime/clientRetry)))...)}
	if _, err := kadm.NewClient(l.client).CreateTopic(testContext(t), rolloutPartitions, 3, nil, topic); err != nil {
		t.Fatal(err)
	}
	l.client.AddConsumeTopics(topic)
	var running sync.WaitGroup
	stopped := make(chan struct{})
	running.Go(func() {
		for {
			if err := l.round(l.rounds.Load()); err != nil {
				t.Errorf("%s, round %d: %v", topic, l.rounds.Load(), err)
				return
			}
			l.rounds.Add(1)
			select {
			case <-stopped:
				return
			case <-time.After(rolloutPause):
			}
		}
	})
	l.stop = sync.OnceFunc(func() {
		close(stopped)
		running.Wait()
		l.client.Close()
		t.Logf("%s: %d records", topic, l.rounds.Load()*rolloutPartitions)
	})
	t.Cleanup(l.stop)
	l.awaitProgress()
	return l
}

// round writes record n of each partition, reads those records back, and commits their offsets.
func (l *rolloutLoad) round(n int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()
	value, offsets := strconv.FormatInt(n, 10), kadm.Offsets{}
	var records []*kgo.Record
	for partition := range int32(rolloutPartitions) {
		records = append(records, &kgo.Record{Partition: partition, Value: []byte(value)})
	}
	if err := l.client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	for missing := len(records); missing > 0; {
		fetches := l.client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("fetch: %w", err)
		}
		for _, r := range fetches.Records() {
			missing--
			if r.Offset != n || string(r.Value) != value {
				return fmt.Errorf("partition %d has %q at offset %d", r.Partition, r.Value, r.Offset)
			}
			offsets.AddOffset(r.Topic, r.Partition, n+1, -1)
		}
	}
	committed, err := kadm.NewClient(l.client).CommitOffsets(ctx, "billing", offsets)
	return errors.Join(err, committed.Error())
}

func (l *rolloutLoad) awaitProgress() {
	l.t.Helper()
	from := l.rounds.Load()
	await(l.t, "the application to make progress", func() (string, bool) {
		return "stuck", l.rounds.Load() > from+1 || l.t.Failed()
	})
}
