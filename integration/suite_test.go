package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// patienceMs is the timeout of a raw request that must succeed.
const patienceMs = int32(testenv.Patience / time.Millisecond)

// Retry intervals of clients.
const (
	clientRetry = 20 * time.Millisecond
	fetchWaitMs = 250
)

// Headers that producers set, and headers that the server adds on delivery.
const (
	headerTs           = "chronos-schedule-ts"
	headerDelay        = "chronos-schedule-delay"
	headerScheduledFor = "chronos-scheduled-for"
	headerCreatedAt    = "chronos-created-at"
	headerPosition     = "chronos-position"
)

// codecs are the five codecs of Kafka, by the names that kcat uses.
var codecs = []struct {
	name string
	code kgo.CompressionCodecType
	kgo  kgo.CompressionCodec
}{
	{"none", kgo.CodecNone, kgo.NoCompression()},
	{"gzip", kgo.CodecGzip, kgo.GzipCompression()},
	{"snappy", kgo.CodecSnappy, kgo.SnappyCompression()},
	{"lz4", kgo.CodecLz4, kgo.Lz4Compression()},
	{"zstd", kgo.CodecZstd, kgo.ZstdCompression()},
}

// shared is the server for all tests that neither kill it nor check server-wide counters. It starts
// on first use, so that tests without a server need no binary.
var shared struct {
	sync.Mutex
	process *harness.Process
	addr    string
	dir     string
	err     error
}

// TestMain names the quick tests: the project's rules, and scheduled delivery across stops and SIGKILL.
func TestMain(m *testing.M) {
	harness.QuickTests(TestTidy, TestTidyFindsFaults, TestTidyFindsSideEffectsInConditions,
		TestArchitectureNamesExistingPackages,
		TestArchitectureFindsViolations, TestKgoSchedules, TestPastIsDueNow, TestDueOrder, TestStopAndStart,
		TestKillWhileDue)
	harness.Main(m, stopShared)
}

// sharedAddr returns the Kafka address of the shared server, starting it where needed.
func sharedAddr(t *testing.T) string {
	t.Helper()
	shared.Lock()
	defer shared.Unlock()
	if shared.process == nil && shared.err == nil {
		shared.err = startSharedLocked()
	}
	if shared.err != nil {
		t.Fatalf("start the shared server: %v", shared.err)
	}
	select {
	case <-shared.process.Exited():
		t.Fatalf("the shared server exited\n%s", shared.process.Logs())
	default:
	}
	// Other tests use the server, so it cannot be ended for its goroutines.
	began, p := time.Now(), shared.process
	t.Cleanup(func() {
		if harness.HasHung(t, began) {
			t.Logf("server %s, run 1 of 1:\n%s", shared.addr, p.Logs())
		}
	})
	return shared.addr
}

func startSharedLocked() error {
	dir, err := os.MkdirTemp("", "chronos-integration-")
	if err != nil {
		return fmt.Errorf("make a data directory: %w", err)
	}
	shared.dir = dir
	launch, addr, err := harness.ServeLaunch(dir)
	if err != nil {
		return err
	}
	shared.process, err = launch.Start()
	shared.addr = addr
	return err
}

// stopShared ends the shared server as an operator would: it must exit with code 0 even after
// everything that the tests did to it.
func stopShared() error {
	shared.Lock()
	defer shared.Unlock()
	var err error
	if shared.process != nil {
		err = shared.process.Stop()
		shared.process = nil
	}
	if shared.dir != "" {
		err = errors.Join(err, os.RemoveAll(shared.dir))
	}
	return err
}

// testContext ends with the test, or after testenv.Patience.
func testContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	t.Cleanup(cancel)
	return ctx
}

// newClient returns a kgo client that retries quickly, so that it reconnects right after a restart.
func newClient(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	all := harness.Quick(clientRetry, kgo.SeedBrokers(addr), kgo.FetchMaxWait(fetchWaitMs*time.Millisecond))
	cl, err := kgo.NewClient(append(all, opts...)...)
	if err != nil {
		t.Fatalf("make a client: %v", err)
	}
	t.Cleanup(cl.Close)
	return cl
}

var unsafeTopicByte = regexp.MustCompile(`[^a-zA-Z0-9_-]`)

// topicName returns a topic name that is unique to the test.
func topicName(t *testing.T) string {
	return unsafeTopicByte.ReplaceAllString(t.Name(), "-")
}

// createTopic creates the test's topic with configs given as name, value, name, value.
func createTopic(t *testing.T, addr string, partitions int32, configs ...string) string {
	t.Helper()
	topic := topicName(t)
	createNamedTopic(t, addr, topic, partitions, configs...)
	return topic
}

func createNamedTopic(
	t *testing.T, addr, topic string, partitions int32, configs ...string,
) {
	t.Helper()
	set := map[string]*string{}
	for i := 0; i+1 < len(configs); i += 2 {
		set[configs[i]] = &configs[i+1]
	}
	admin := kadm.NewClient(newClient(t, addr))
	_, err := admin.CreateTopic(testContext(t), partitions, 1, set, topic)
	if err != nil {
		t.Fatalf("create topic %s: %v", topic, err)
	}
}

// dial opens a raw connection that closes with the test. Like a real client, it sends ApiVersions
// at once, because the server closes a connection that is silent for its first ten seconds.
func dial(t *testing.T, addr string) *harness.Conn {
	t.Helper()
	c, err := harness.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if _, err := c.Do(kmsg.NewPtrApiVersionsRequest()); err != nil {
		t.Fatal(err)
	}
	return c
}

// encode returns the bytes of a batch.
func encode(t *testing.T, b harness.Batch) []byte {
	t.Helper()
	raw, err := b.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// produceRaw sends one batch to partition 0 and returns that partition's response.
func produceRaw(
	t *testing.T, c *harness.Conn, topic string, raw []byte,
) kmsg.ProduceResponseTopicPartition {
	t.Helper()
	return produceDo(t, c, harness.ProduceRequest(topic, raw, testenv.Patience))
}

func produceDo(
	t *testing.T, c *harness.Conn, req *kmsg.ProduceRequest,
) kmsg.ProduceResponseTopicPartition {
	t.Helper()
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	topics := resp.(*kmsg.ProduceResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		t.Fatalf("the response has %d topics, want one partition of one topic", len(topics))
	}
	return topics[0].Partitions[0]
}

// mustProduceRaw sends one batch to partition 0, which must be accepted, and returns its offset.
func mustProduceRaw(t *testing.T, c *harness.Conn, topic string, raw []byte) int64 {
	t.Helper()
	p := produceRaw(t, c, topic, raw)
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		t.Fatalf("produce: %v, message %s, record errors %s",
			err, text(p.ErrorMessage), recordErrors(p))
	}
	return p.BaseOffset
}

func text(s *string) string {
	if s == nil {
		return "null"
	}
	return fmt.Sprintf("%q", *s)
}

func recordErrors(p kmsg.ProduceResponseTopicPartition) string {
	var all []string
	for _, e := range p.ErrorRecords {
		all = append(all, fmt.Sprintf("%d: %s", e.RelativeOffset, text(e.ErrorMessage)))
	}
	return "[" + strings.Join(all, ", ") + "]"
}

// initProducer returns a new producer ID and epoch.
func initProducer(t *testing.T, c *harness.Conn) (int64, int16) {
	t.Helper()
	req := kmsg.NewPtrInitProducerIDRequest()
	req.SetVersion(4)
	req.ProducerID, req.ProducerEpoch = -1, -1
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	r := resp.(*kmsg.InitProducerIDResponse)
	if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
		t.Fatalf("init producer id: %v", err)
	}
	return r.ProducerID, r.ProducerEpoch
}
