package parity

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/apachekafka"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

var record = flag.Bool("parity.record", false, "run the scenarios against Apache Kafka, and record its verdicts")

// kafkaConfig gives each internal topic one partition, so that all coordinators are loaded once one
// responds. Streams groups are off, as in ChronosDB.
const kafkaConfig = `group.coordinator.rebalance.protocols=classic,consumer,share
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.num.partitions=1
connection.failed.authentication.delay.ms=0
`

func TestMain(m *testing.M) { harness.Main(m) }

// setting has the same server settings as Kafka's properties and as flags. Spaces separate them.
type setting struct{ name, properties, flags string }

// longSessions keeps members in their groups without heartbeats.
var longSessions = setting{
	properties: `group.consumer.session.timeout.ms=3600000 group.consumer.max.session.timeout.ms=3600000
		group.share.session.timeout.ms=3600000 group.share.max.session.timeout.ms=3600000`,
	flags: `--group-consumer-session-timeout=1h --group-consumer-max-session-timeout=1h
		--group-share-session-timeout=1h --group-share-max-session-timeout=1h`,
}

// start starts Kafka for a recording, and otherwise ChronosDB.
func start(t *testing.T, settings ...setting) *broker {
	var properties, flags []string
	for _, s := range settings {
		properties = append(properties, strings.Fields(s.properties)...)
		flags = append(flags, strings.Fields(s.flags)...)
	}
	if *record {
		return startKafka(t, properties)
	}
	return startChronos(t, flags)
}

func startChronos(t *testing.T, flags []string) *broker {
	passwordFile := filepath.Join(t.TempDir(), "password")
	check(t, os.WriteFile(passwordFile, []byte(password), 0o600))
	server := harness.Start(t, harness.Options{Args: append([]string{
		"--kafka-protocol", "sasl_plaintext", "--admin-password-file", passwordFile,
		"--audit-log", filepath.Join(t.TempDir(), "audit.log"), "--fsync-mode", "periodic",
	}, flags...)})
	return newBroker(t, server.Addr(), false, server.Stop)
}

func startKafka(t *testing.T, properties []string) *broker {
	classPath, err := apachekafka.Fetch(t.TempDir())
	check(t, err)
	addr, err := harness.FreeAddr()
	check(t, err)
	controller, err := harness.FreeAddr()
	check(t, err)
	launch, err := apachekafka.Node{
		ClassPath: classPath, Dir: t.TempDir(), ID: 1, Addr: addr, Controllers: []string{controller},
		Config: kafkaConfig + strings.Join(properties, "\n"), AdminPassword: password,
	}.Prepare()
	check(t, err)
	process, err := launch.Spawn()
	check(t, err)
	kill := sync.OnceFunc(process.Kill)
	t.Cleanup(kill)
	if err := harness.Eventually(testenv.Patience, launch.Ready); err != nil {
		t.Fatalf("start Kafka: %v\n%s", err, process.Logs())
	}
	return newBroker(t, addr, true, kill)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
