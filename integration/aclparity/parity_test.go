package aclparity

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/apachekafka"
	"github.com/chronosdb/chronosdb/integration/harness"
)

var record = flag.Bool("aclparity.record", false, "run the scenarios against Apache Kafka, and record its verdicts")

// kafkaConfig keeps the members of the fixtures in their groups without heartbeats. With one
// partition for each internal topic, all coordinators are loaded once the fixtures exist. Streams
// groups are off, as in ChronosDB.
const kafkaConfig = `group.consumer.session.timeout.ms=3600000
group.consumer.max.session.timeout.ms=3600000
group.share.session.timeout.ms=3600000
group.share.max.session.timeout.ms=3600000
group.coordinator.rebalance.protocols=classic,consumer,share
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.num.partitions=1
connection.failed.authentication.delay.ms=0
`

func TestMain(m *testing.M) { harness.Main(m) }

func TestVerdicts(t *testing.T) {
	users, recorded := allUsers(), readGolden(t)
	fixtures, scenarios := readScenarios(t, "testdata/fixtures.txt"), readScenarios(t, "testdata/scenarios.txt")
	var b *broker
	if *record {
		b = startKafka(t)
	} else {
		b = startChronos(t)
		checkCoverage(t, b, scenarios)
	}
	b.createUsers(t, users)
	for _, f := range fixtures {
		b.run(t, f, trial{user: admin})
	}
	var headings []string
	total := 0
	for _, s := range scenarios {
		h, trials := heading(s, users, fixtures), s.trials(users)
		headings = append(headings, h)
		t.Run(s.name, func(t *testing.T) {
			var verdicts []string
			for _, tr := range trials {
				verdicts = append(verdicts, b.run(t, s, tr))
			}
			total += len(trials)
			switch {
			case *record:
				recorded[h] = encodeVerdicts(trials, verdicts)
			case recorded[h] == "":
				t.Error("Kafka's verdicts are missing or outdated; record them with -aclparity.record")
			default:
				compare(t, s, trials, verdicts, decodeVerdicts(trials, recorded[h]))
			}
		})
	}
	t.Logf("%d trials of %d scenarios with %d users", total, len(scenarios), len(users))
	if *record {
		recorded.write(t, headings)
	}
}

// compare reports the trials whose verdicts differ from Kafka's in a way that is not intended.
func compare(t *testing.T, s scenario, trials []trial, got, want []string) {
	for _, d := range differences {
		if !regexp.MustCompile("^(" + d.scenarios + ")$").MatchString(s.name) {
			continue
		}
		before, pattern := slices.Clone(want), regexp.MustCompile(d.kafka)
		for i := range want {
			want[i] = pattern.ReplaceAllString(want[i], d.chronos)
		}
		if slices.Equal(before, want) {
			t.Errorf("this difference no longer applies; remove it: %s", d.reason)
		}
	}
	failures := map[string][]trial{}
	for i, tr := range trials {
		if got[i] != want[i] {
			text := fmt.Sprintf(" got %s\nwant %s", got[i], want[i])
			failures[text] = append(failures[text], tr)
		}
	}
	for _, text := range slices.Sorted(maps.Keys(failures)) {
		failed := failures[text]
		t.Errorf("%d trials, such as %v:\n%s", len(failed), failed[:min(len(failed), 4)], text)
	}
}

// checkCoverage requires a scenario for each version of each API that the server advertises.
func checkCoverage(t *testing.T, b *broker, scenarios []scenario) {
	resp, err := b.connect(t, admin).Do(&kmsg.ApiVersionsRequest{})
	check(t, err)
	for _, api := range resp.(*kmsg.ApiVersionsResponse).ApiKeys {
		for version := api.MinVersion; version <= api.MaxVersion; version++ {
			if !slices.ContainsFunc(scenarios, func(s scenario) bool {
				st := s.subject()
				return st.key == api.ApiKey && st.oldest <= version && version <= st.newest
			}) {
				t.Errorf("version %d of %s has no scenario; add one", version, kmsg.NameForKey(api.ApiKey))
			}
		}
	}
}

func startChronos(t *testing.T) *broker {
	passwordFile := filepath.Join(t.TempDir(), "password")
	check(t, os.WriteFile(passwordFile, []byte(password), 0o600))
	server := harness.Start(t, harness.Options{Args: []string{
		"--kafka-protocol", "sasl_plaintext", "--admin-password-file", passwordFile,
		"--audit-log", filepath.Join(t.TempDir(), "audit.log"), "--fsync-mode", "periodic",
		"--group-consumer-session-timeout", "1h", "--group-consumer-max-session-timeout", "1h",
		"--group-share-session-timeout", "1h", "--group-share-max-session-timeout", "1h",
	}})
	return newBroker(t, server.Addr(), false)
}

func startKafka(t *testing.T) *broker {
	classPath, err := apachekafka.Fetch(t.TempDir())
	check(t, err)
	addr, err := harness.FreeAddr()
	check(t, err)
	controller, err := harness.FreeAddr()
	check(t, err)
	launch, err := apachekafka.Node{
		ClassPath: classPath, Dir: t.TempDir(), ID: 1, Addr: addr, Controllers: []string{controller},
		Config: kafkaConfig, AdminPassword: password,
	}.Prepare()
	check(t, err)
	process, err := launch.Spawn()
	check(t, err)
	t.Cleanup(process.Kill)
	if err := harness.Eventually(patience, launch.Ready); err != nil {
		t.Fatalf("start Kafka: %v\n%s", err, process.Logs())
	}
	return newBroker(t, addr, true)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
