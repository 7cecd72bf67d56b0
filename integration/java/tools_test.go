package java

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestKafkaTools runs Kafka's command-line tools as their shell scripts do. Each must exit with 0
// and print the output that Kafka users expect.
func TestKafkaTools(t *testing.T) {
	harness.Parallel(t)
	needPrograms(t)
	server := harness.Start(t, harness.Options{})
	plan := filepath.Join(t.TempDir(), "plan.json")
	text := `{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1]}]}`
	if err := os.WriteFile(plan, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	// Class loading dominates a tool's run time, so the first tool saves a class archive for the
	// others.
	archive := filepath.Join(t.TempDir(), "classes.jsa")
	sharing := "-XX:ArchiveClassesAtExit=" + archive
	for _, c := range []struct{ class, args, want string }{
		{"TopicCommand", "--create --topic t --partitions 2", "Created topic t."},
		{"TopicCommand", "--alter --topic t --partitions 4", ""},
		{"TopicCommand", "--describe --topic t", "PartitionCount: 4"},
		{
			"TopicCommand", "--create --topic u --config follower.replication.throttled.replicas=*",
			"Created topic u.",
		},
		{
			"LeaderElectionCommand", "--election-type preferred --topic t --partition 0",
			"Valid replica already elected",
		},
		{"reassign.ReassignPartitionsCommand", "--list", "No partition reassignments found"},
		{"reassign.ReassignPartitionsCommand", "--verify --reassignment-json-file " + plan, "is completed"},
		{"ClientMetricsCommand", "--list", ""},
		{"ClusterTool", "list-endpoints --include-fenced-brokers", "unfenced"},
		{"MetadataQuorumCommand", "describe --status", "LeaderId:               1"},
		{"FeatureCommand", "describe", "group.version"},
		{
			"ConfigCommand", "--alter --client-defaults --add-config producer_byte_rate=1000000",
			"Completed updating",
		},
		{"ConfigCommand", "--describe --entity-type clients", "producer_byte_rate=1000000.0"},
		{"ConfigCommand", "--alter --broker-defaults --add-config log.retention.ms=9000", "Completed updating"},
		{
			"ConfigCommand", "--alter --entity-type broker-loggers --entity-name 1 --add-config txn=DEBUG",
			"Completed updating",
		},
		{"ConfigCommand", "--describe --entity-type broker-loggers --entity-name 1", "txn=DEBUG"},
		{"ConfigCommand", "--alter --broker-logger 1 --delete-config txn", "Completed updating"},
		{"GroupsCommand", "--list", ""},
	} {
		// Some tools need --bootstrap-server before their subcommand.
		args := append([]string{"--bootstrap-server", server.Addr()}, strings.Fields(c.args)...)
		if c.class == "ClusterTool" {
			args = append(strings.Fields(c.args), args[:2]...)
		}
		out := runClass(t, []string{"-cp", libraries(), sharing}, "org.apache.kafka.tools."+c.class, args...)
		sharing = "-XX:SharedArchiveFile=" + archive
		if !strings.Contains(out, c.want) {
			t.Errorf("%s %s printed no %q:\n%s", c.class, c.args, c.want, out)
		}
	}
}
