package java

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/apachekafka"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

var againstKafka = flag.Bool("java.kafka", false,
	"run TestReassignPartitionsTool against Apache Kafka, to check what the test expects")

const (
	reassignBrokers = 4
	describeMoved   = "TopicCommand --describe --topic moved"
	// A copy of the topic takes much longer than the test at slowThrottle.
	slowThrottle, fastThrottle = " --throttle 10000", " --throttle 1000000000"
)

// TestReassignPartitionsTool takes kafka-reassign-partitions through its whole workflow. Each step
// depends on the earlier steps. Apache Kafka passes the same steps, and -v prints the tool's output.
func TestReassignPartitionsTool(t *testing.T) {
	harness.Parallel(t)
	needPrograms(t)
	r := &reassignment{toolbox: startTools(t), dir: t.TempDir()}
	if *againstKafka {
		r.connection = "--bootstrap-server " + startKafka(t)
	} else {
		r.Cluster = harness.StartCluster(t, reassignBrokers, "--group-initial-rebalance-delay=0s")
	}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"generate", r.generate},
		{"execute", r.execute},
		{"cancel", r.cancel},
		{"complete", r.complete},
		{"replication factor", r.changeFactor},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

// startKafka starts a cluster of Apache Kafka, and returns the address of a broker.
func startKafka(t *testing.T) string {
	t.Helper()
	classPath, err := apachekafka.Fetch(t.TempDir())
	addrs := make([]string, 2*reassignBrokers)
	for i := 0; i < len(addrs) && err == nil; i++ {
		addrs[i], err = harness.FreeAddr()
	}
	if err != nil {
		t.Fatal(err)
	}
	for i := range reassignBrokers {
		launch, err := apachekafka.Node{
			ClassPath: classPath, Dir: t.TempDir(), ID: i + 1, Addr: addrs[i], Controllers: addrs[reassignBrokers:],
		}.Prepare()
		if err != nil {
			t.Fatal(err)
		}
		process, err := launch.Spawn()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { process.Kill() })
	}
	return addrs[0]
}

type reassignment struct {
	*toolbox
	dir  string
	plan string // the option that names the generated plan
}

// file writes a file for the tool, and returns its path.
func (r *reassignment) file(t *testing.T, name, content string) string {
	t.Helper()
	path := filepath.Join(r.dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// planFor returns the option for a plan that moves partition 0.
func (r *reassignment) planFor(t *testing.T, replicas string) string {
	t.Helper()
	return " --reassignment-json-file " + r.file(t, "one.json",
		`{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[`+replicas+`]}]}`)
}

func (r *reassignment) generate(t *testing.T) {
	r.awaitOutput(t, "ClusterTool list-endpoints", fmt.Sprintf("(unfenced.*){%d}", reassignBrokers))
	r.wantOutput(t, "TopicCommand --create --topic moved --replica-assignment 1:2:3,1:2:3", "Created topic")
	r.wantOutput(t, "ProducerPerformance --topic moved --num-records 16000 --record-size 1000 --throughput -1 "+
		"--command-property batch.size=200000 partitioner.adaptive.partitioning.enable=false", "16000 records sent")
	topics := r.file(t, "topics.json", `{"version":1,"topics":[{"topic":"moved"}]}`)
	r.wantOutput(t, reassign+"--generate --broker-list 2,3,4 --topics-to-move-json-file "+topics,
		`Current partition replica assignment .*("replicas":\[1,2,3\].*){2}Proposed`,
		`Proposed .*("replicas":\[[234],[234],[234]\].*){2}`)
	proposed := regexp.MustCompile(`Proposed .*\n(.*)`).FindStringSubmatch(r.printed)
	if proposed == nil {
		t.Fatal("the tool has proposed no plan")
	}
	r.plan = " --reassignment-json-file " + r.file(t, "plan.json", proposed[1])
}

func (r *reassignment) execute(t *testing.T) {
	r.wantOutput(t, reassign+"--execute"+slowThrottle+r.plan, "throttle limit was set to 10000 B/s",
		"Successfully started partition reassignments for moved-0,moved-1")
	r.wantOutput(t, reassign+"--list", `(moved-[01]: replicas: [234],[234],[234],1\. adding: 4\. removing: 1\. ?){2}`)
	r.awaitOutput(t, describeMoved, "ReplicationFactor: 3 ", `follower.replication.throttled.replicas=0:4,1:4`,
		`(Leader: 1 Replicas: [234],[234],[234],1 Isr: [123],[123],[123] Adding Replicas: 4 Removing Replicas: 1 .*){2}`)
	r.awaitOutput(t, "TopicCommand --describe --under-replicated-partitions", "!Topic:")
	r.awaitOutput(t, "LogDirsCommand --describe --broker-list 4 --topic-list moved", `("moved-[01]","size":\d+,.*){2}`)
	r.wantOutput(t, "ConfigCommand --describe --broker 4", "follower.replication.throttled.rate=10000 ")
	r.wantOutput(t, reassign+"--verify"+r.plan, "(moved-[01] is still in progress.*){2}", "!Clearing")
	r.wantFailure(t, reassign+"--execute"+r.plan, "there is an existing partition assignment")
}

func (r *reassignment) cancel(t *testing.T) {
	r.wantOutput(t, reassign+"--cancel"+r.plan, "Successfully cancelled partition reassignments for: moved-0,moved-1",
		"Clearing broker-level throttles", "Clearing topic-level throttles")
	r.wantOutput(t, reassign+"--list", "No partition reassignments found")
	r.awaitOutput(t, describeMoved, "(Replicas: [123],[123],[123] Isr: [123],[123],[123] .*){2}", "!Adding|throttled")
	r.awaitOutput(t, "LogDirsCommand --describe --broker-list 4 --topic-list moved", "!moved-")
	r.wantOutput(t, reassign+"--verify"+r.plan, "There is no active reassignment of partition moved-0, but replica set is")
	r.wantOutput(t, reassign+"--cancel"+r.plan, "None of the specified partition reassignments are active")
}

func (r *reassignment) complete(t *testing.T) {
	r.wantOutput(t, reassign+"--execute"+slowThrottle+r.plan, "Successfully started")
	r.wantOutput(t, reassign+"--execute --additional"+fastThrottle+r.plan, "set to 1000000000 B/s")
	r.awaitOutput(t, reassign+"--verify"+r.plan, "(moved-[01] is completed.*){2}",
		"Clearing broker-level throttles on brokers 1,2,3,4", "Clearing topic-level throttles on topic moved")
	r.awaitOutput(t, describeMoved, "(Leader: [234] Replicas: [234],[234],[234] Isr: [234],[234],[234] .*){2}",
		"!Adding|throttled")
	r.awaitOutput(t, "ConfigCommand --describe --broker 4", "!throttled")
}

func (r *reassignment) changeFactor(t *testing.T) {
	r.wantFailure(t, reassign+"--execute --disallow-replication-factor-change"+r.planFor(t, "1"),
		"moved-0: .*replication factor .*from 3 to 1")
	r.wantFailure(t, reassign+"--execute"+r.planFor(t, "1,2,9"), "Unknown broker id 9")
	for _, replicas := range []string{"1", "1,2,3,4"} {
		r.wantOutput(t, reassign+"--execute"+r.planFor(t, replicas), "Successfully started")
		r.awaitOutput(t, reassign+"--verify"+r.planFor(t, replicas), "moved-0 is completed")
		r.awaitOutput(t, describeMoved, "Partition: 0 Leader: 1 Replicas: "+replicas+" ")
	}
	r.wantOutput(t, "ConsumerPerformance --topic moved --num-records 16000 --timeout 60000", ` 16000, `)
}
