package java

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// toolbox is a cluster and one JVM that runs Kafka's tools against broker 1.
type toolbox struct {
	*harness.Cluster
	in  io.Writer
	out *bufio.Scanner
	// connection has the arguments with which a tool connects, if it does not use broker 1.
	connection string
	printed    string // the output of the last tool
}

// TestKafkaToolsOnACluster checks that Kafka's tools behave as kafkaproto/APIS.md describes. Each step
// depends on the earlier steps.
func TestKafkaToolsOnACluster(t *testing.T) {
	harness.Parallel(t)
	needPrograms(t)
	b := startTools(t)
	b.Cluster = harness.StartCluster(t, 3, "--rack", "r{n}")
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"brokers", b.brokers},
		{"topics", b.topics},
		{"configs", b.configs},
		{"moves", b.moves},
		{"groups", b.groups},
		{"broker down", b.brokerDown},
		{"broker back", b.brokerBack},
	} {
		t.Run(step.name, step.run)
	}
}

func startTools(t *testing.T, jvmOptions ...string) *toolbox {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), programMax)
	cmd := exec.CommandContext(ctx, "java", "-cp", filepath.Join(programs.dir, "classes")+":"+libraries(), shortLived,
		"-Djava.io.tmpdir="+t.TempDir(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "com.chronosdb.clients.Tools")
	cmd.Args = slices.Insert(cmd.Args, 1, jvmOptions...)
	cmd.Stderr = t.Output()
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // cancel has killed the JVM.
	})
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	return &toolbox{in: in, out: bufio.NewScanner(out)}
}

// try runs a tool and returns an error unless it exits with status and its output matches every
// pattern. Runs of white space count as one space. A pattern with the prefix "!" must not match.
func (b *toolbox) try(t *testing.T, status, command string, patterns ...string) error {
	t.Helper()
	class, args, _ := strings.Cut(command, " ")
	connection := b.connection
	if connection == "" {
		connection = "--bootstrap-server " + b.Broker(1).Addr()
	}
	line := fmt.Sprintln(class, connection, args)
	if class == "ClusterTool" { // This tool takes its subcommand first.
		line = fmt.Sprintln(command, connection)
	}
	if _, err := io.WriteString(b.in, line); err != nil {
		t.Fatal(err)
	}
	var printed strings.Builder
	for b.out.Scan() {
		got, isEnd := strings.CutPrefix(b.out.Text(), "=== status ")
		if !isEnd {
			fmt.Fprintln(&printed, b.out.Text())
			continue
		}
		b.printed = printed.String()
		if got != status {
			return fmt.Errorf("%s ended with %s:\n%s", command, got, &printed)
		}
		text := strings.Join(strings.Fields(printed.String()), " ")
		for _, pattern := range patterns {
			if bare, isNot := strings.CutPrefix(pattern, "!"); regexp.MustCompile(bare).MatchString(text) == isNot {
				return fmt.Errorf("the output of %s does not satisfy %q:\n%s", command, pattern, &printed)
			}
		}
		return nil
	}
	t.Fatalf("the JVM has ended in %s: %v\n%s", command, b.out.Err(), &printed)
	return nil
}

func (b *toolbox) wantOutput(t *testing.T, command string, patterns ...string) {
	t.Helper()
	b.report(t, command, b.try(t, "0", command, patterns...))
}

func (b *toolbox) wantFailure(t *testing.T, command string, patterns ...string) {
	t.Helper()
	b.report(t, command, b.try(t, "1", command, patterns...))
}

// report fails the test if err is set. Otherwise it logs the output of the command.
func (b *toolbox) report(t *testing.T, command string, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
		return
	}
	t.Logf("%s\n%s", command, strings.TrimSpace(b.printed))
}

// awaitOutput is like wantOutput, but retries while a change propagates between the brokers.
func (b *toolbox) awaitOutput(t *testing.T, command string, patterns ...string) {
	t.Helper()
	b.report(t, command, harness.Eventually(testenv.Patience, func() error { return b.try(t, "0", command, patterns...) }))
}

func (b *toolbox) brokers(t *testing.T) {
	b.awaitOutput(t, "ClusterTool list-endpoints", `1 \S+ \d+ r1 unfenced`, `2 \S+ \d+ r2 unfenced`,
		`3 \S+ \d+ r3 unfenced`)
	b.wantOutput(t, "ClusterTool cluster-id", `Cluster ID: \S+`)
	b.wantFailure(t, "ClusterTool unregister --id 2", "cannot be removed", "chronos cluster remove 2")
	b.awaitOutput(t, "MetadataQuorumCommand describe --status", `LeaderId: [123] `,
		`CurrentVoters: \[.*"id": 1.*"id": 2.*"id": 3.*CurrentObservers: \[\]`)
	b.wantOutput(t, "MetadataQuorumCommand describe --replication", "Leader .*Follower .*Follower")
}

func (b *toolbox) topics(t *testing.T) {
	const create, describe = "TopicCommand --create --topic ", "TopicCommand --describe --topic "
	b.wantOutput(t, create+"plain --partitions 1", "Created topic plain.")
	b.wantOutput(t, create+"two --partitions 1 --replication-factor 2", "Created topic two.")
	b.wantOutput(t, create+"pair --replica-assignment 2:1", "Created topic pair.")
	b.wantOutput(t, create+"lone --replica-assignment 1", "Created topic lone.")
	b.wantOutput(t, create+"away --replica-assignment 3", "Created topic away.")
	b.wantOutput(t, create+"strict --replica-assignment 3:1:2 --config min.insync.replicas=3", "Created topic strict.")
	b.wantFailure(t, create+"four --replication-factor 4", "InvalidReplicationFactorException", "3 brokers")
	b.wantFailure(t, create+"stranger --replica-assignment 1:2:7", "InvalidReplicaAssignmentException")
	b.wantOutput(t, "TopicCommand --alter --topic two --partitions 3")
	b.wantOutput(t, "TopicCommand --alter --topic pair --partitions 2 --replica-assignment 2:1:3,1:3:2")
	b.AwaitInSync()
	b.wantOutput(t, describe+"plain", "ReplicationFactor: 3 ")
	b.wantOutput(t, describe+"two", "PartitionCount: 3 ReplicationFactor: 3 ",
		`Partition: 2 Leader: \d Replicas: \d,\d,\d `)
	b.wantOutput(t, describe+"lone", "ReplicationFactor: 1 ", "Leader: 1 Replicas: 1 Isr: 1 ")
	b.awaitOutput(t, describe+"pair", "Leader: 2 Replicas: 2,1,3 Isr: 2,1,3 ", "Leader: 1 Replicas: 1,3,2 Isr: 1,3,2 ")
	b.awaitOutput(t, describe+"strict", "min.insync.replicas=3", "Leader: 3 Replicas: 3,1,2 Isr: 3,1,2 ")
	b.awaitOutput(t, "TopicCommand --describe --under-replicated-partitions", "!Topic:")
	b.awaitOutput(t, "TopicCommand --describe --under-min-isr-partitions", "!Topic:")
	b.awaitOutput(t, "TopicCommand --describe --at-min-isr-partitions", "Topic: strict", "Topic: lone", "!Topic: plain")
	b.wantOutput(t, "LogDirsCommand --describe --topic-list lone,plain", `("plain-0".*){3}`, `"lone-0"`,
		`!("lone-0".*){2}`)
}

func (b *toolbox) configs(t *testing.T) {
	const describe, alter = "ConfigCommand --describe --all ", "ConfigCommand --alter "
	b.wantOutput(t, describe+"--topic plain", " min.insync.replicas=2 ", "DEFAULT_CONFIG:min.insync.replicas=2")
	b.wantOutput(t, describe+"--topic lone", " min.insync.replicas=1 ")
	b.wantOutput(t, describe+"--broker 2", " min.insync.replicas=2 ", " broker.rack=r2 ", " default.replication.factor=3 ",
		" replica.lag.time.max.ms=30000 ")
	b.wantFailure(t, alter+"--broker 2 --add-config log.retention.ms=9000", "--entity-default")
	b.wantOutput(t, alter+"--broker-defaults --add-config min.insync.replicas=1", "Completed updating")
	b.wantOutput(t, describe+"--topic plain", " min.insync.replicas=1 ")
	b.wantOutput(t, alter+"--broker-defaults --delete-config min.insync.replicas", "Completed updating")
	b.wantOutput(t, alter+"--topic away --add-config unclean.leader.election.enable=true", "Completed updating")
}

// planOf writes a reassignment plan for the topic "strict" and returns the option that passes it to
// the tool.
func planOf(t *testing.T, replicas string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "plan.json")
	text := `{"version":1,"partitions":[{"topic":"strict","partition":0,"replicas":[` + replicas + `]}]}`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return " --reassignment-json-file " + file
}

const (
	electPreferred = "LeaderElectionCommand --election-type preferred --topic strict --partition 0"
	reassign       = "reassign.ReassignPartitionsCommand "
)

func (b *toolbox) moves(t *testing.T) {
	b.wantOutput(t, electPreferred, "Valid replica already elected")
	b.wantOutput(t, reassign+"--execute"+planOf(t, "3,1,2"), "Successfully started")
	b.wantOutput(t, reassign+"--verify"+planOf(t, "3,1,2"), "is completed")
	b.wantFailure(t, reassign+"--execute"+planOf(t, "1,2"), "use 3 replicas, or 1")
	const brokerConfigs = "ConfigCommand --describe --entity-type brokers --entity-name 3"
	b.wantOutput(t, reassign+"--execute --throttle 1000000"+planOf(t, "3,1,2"), "throttle limit was set to 1000000")
	b.wantOutput(t, brokerConfigs, "leader.replication.throttled.rate=1000000")
	b.wantOutput(t, reassign+"--verify"+planOf(t, "3,1,2"), "Clearing broker-level throttles")
	b.wantOutput(t, reassign+"--list", "No partition reassignments found")
}

func (b *toolbox) groups(t *testing.T) {
	const groups = "consumer.group.ConsumerGroupCommand "
	b.wantOutput(t, "ProducerPerformance --topic strict --num-records 5 --record-size 10 --throughput -1",
		"5 records sent")
	b.wantOutput(t, "GetOffsetShell --topic strict", "strict:0:5")
	for _, group := range []string{"a", "b", "c", "d"} {
		b.wantOutput(t, groups+"--reset-offsets --to-offset 2 --execute --topic strict --group "+group, "strict 0 2")
	}
	b.wantOutput(t, groups+"--describe --group a", "a strict 0 2 5 3 ")
	b.wantOutput(t, "TransactionsCommand list", "TransactionalId")
}

func (b *toolbox) brokerDown(t *testing.T) {
	const describe = "TopicCommand --describe "
	b.AwaitInSync()
	b.Broker(3).Kill()
	b.awaitOutput(t, describe+"--topic strict", "Leader: [12] Replicas: 3,1,2 Isr: 1,2 ")
	b.awaitOutput(t, describe+"--under-replicated-partitions", "Topic: plain", "Topic: strict", "!Topic: lone",
		`!Isr: [\d,]*3`)
	b.awaitOutput(t, describe+"--under-min-isr-partitions", "Topic: strict", "Topic: away", "!Topic: (plain|lone|__)")
	b.awaitOutput(t, describe+"--at-min-isr-partitions", "Topic: plain", "!Topic: strict")
	b.awaitOutput(t, describe+"--unavailable-partitions", "Topic: away Partition: 0 Leader: none", "!Topic: [^a]")
	b.awaitOutput(t, "ClusterTool list-endpoints --include-fenced-brokers", "r2 unfenced", "r3 fenced")
	b.wantOutput(t, "consumer.group.ConsumerGroupCommand --list", `^([abcd] ?){4}$`)
	b.wantOutput(t, "consumer.group.ConsumerGroupCommand --describe --all-groups", "([abcd] strict 0 2 5 3 .*){4}")
	b.wantFailure(t, electPreferred, "PreferredLeaderNotAvailableException", "not in the ISR")
	b.wantFailure(t, "LeaderElectionCommand --election-type unclean --topic away --partition 0",
		"unclean elections are not supported")
	const produce = "ProducerPerformance --num-records 1 --record-size 10 --throughput -1 --topic "
	b.wantOutput(t, produce+"strict --command-property acks=all retries=0 enable.idempotence=false", "NotEnoughReplicas")
	b.wantOutput(t, produce+"strict --command-property acks=1", "1 records sent", "!Exception")
	b.wantOutput(t, produce+"plain --command-property acks=all", "1 records sent", "!Exception")
	b.wantOutput(t, produce+"lone --command-property acks=all", "1 records sent", "!Exception")
}

func (b *toolbox) brokerBack(t *testing.T) {
	b.UpAll()
	b.AwaitInSync()
	// The leadership may have moved back automatically.
	b.wantOutput(t, electPreferred, "Successfully completed leader election|Valid replica already elected")
	b.awaitOutput(t, "TopicCommand --describe --topic strict", "Leader: 3 Replicas: 3,1,2 Isr: 3,1,2 ")
	b.awaitOutput(t, "TopicCommand --describe --under-replicated-partitions", "!Topic:")
}
