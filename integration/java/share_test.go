package java

import (
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// shareFlags allow the short locks of Shares.java and speed up assignments. The short session
// timeout removes a member whose leave request did not reach the coordinator.
var shareFlags = []string{
	"--group-share-min-record-lock-duration", "1s",
	"--group-share-min-heartbeat-interval", "200ms", "--group-share-heartbeat-interval", "200ms",
	"--group-share-min-session-timeout", "10s", "--group-share-session-timeout", "10s",
}

// TestShareConsumer runs the cases of Shares.java. Package shareclients also runs them with older
// clients and on three brokers.
func TestShareConsumer(t *testing.T) {
	harness.Parallel(t)
	needPrograms(t)
	server := harness.Start(t, harness.Options{Args: shareFlags})
	classes := filepath.Join(programs.dir, "classes") + ":" + libraries()
	t.Logf("%s", runClass(t, []string{"-cp", classes}, "com.chronosdb.clients.Shares", server.Addr(), "4.4.0"))
}

// TestShareTools describes and administers a share group with Kafka's tools. Each step depends on
// the earlier steps. With three brokers, the test kills the partition leader and then the group
// coordinator between steps.
func TestShareTools(t *testing.T) {
	harness.Parallel(t)
	needPrograms(t)
	b := startTools(t) // The subtests share one JVM, to load the classes only once.
	t.Run("one broker", func(t *testing.T) {
		b.Cluster = &harness.Cluster{Brokers: []*harness.Server{harness.Start(t, harness.Options{Args: shareFlags})}}
		b.shareSteps(t, func(int) {})
	})
	t.Run("three brokers", func(t *testing.T) {
		b.Cluster = harness.StartCluster(t, 3, shareFlags...)
		b.shareSteps(t, func(step int) {
			victims := []int32{b.Leader("jobs", 0), b.Coordinator(harness.GroupCoordinator, "workers")}
			if step > 0 {
				b.Broker(victims[step-1]).Restart()
			}
			b.AwaitInSync()
			b.awaitPreferred(t)
		})
	})
}

// awaitPreferred waits until every partition has its preferred leader. The console consumer does
// not retry an acknowledgement after a leader change.
func (b *toolbox) awaitPreferred(t *testing.T) {
	b.awaitOutput(t, "LeaderElectionCommand --election-type preferred --all-topic-partitions")
	b.awaitOutput(t, "TopicCommand --describe", "!Leader: (none|1 Replicas: [23]|2 Replicas: [13]|3 Replicas: [12])")
}

const (
	shareGroups = "consumer.group.ShareGroupCommand "
	ofWorkers   = shareGroups + "--group workers "
	// shareConsumer prints records with their offsets and delivery counts. Append the number of
	// records to read.
	shareConsumer = "consumer.ConsoleShareConsumer --topic jobs --group workers --timeout-ms 30000 " +
		"--formatter-property print.offset=true --formatter-property print.delivery=true " +
		"--command-property share.acquire.mode=record_limit --command-property max.poll.records=1 --max-messages "
)

func (b *toolbox) shareSteps(t *testing.T, before func(step int)) {
	b.shareConfigs(t)
	for i, step := range []func(*testing.T){b.shareConsume, b.shareMembers, b.shareReset} {
		before(i)
		step(t)
	}
}

func (b *toolbox) shareConfigs(t *testing.T) {
	const configs = "ConfigCommand --entity-type groups --entity-name workers "
	b.wantOutput(t, "TopicCommand --create --topic jobs --partitions 1", "Created topic jobs.")
	b.wantOutput(t, "ProducerPerformance --topic jobs --num-records 10 --record-size 10 --throughput -1",
		"10 records sent")
	b.wantOutput(t, configs+"--alter --add-config share.auto.offset.reset=earliest,share.record.lock.duration.ms=20000",
		"Completed updating")
	b.wantFailure(t, configs+"--alter --add-config share.record.lock.duration.ms=999999", "InvalidConfigurationException")
	b.wantFailure(t, configs+"--alter --add-config share.isolation.level=dirty", "share.isolation.level")
	b.wantOutput(t, configs+"--alter --delete-config share.record.lock.duration.ms", "Completed updating")
	b.awaitOutput(t, configs+"--describe", " share.auto.offset.reset=earliest ", "!share.record.lock")
	b.wantOutput(t, configs+"--describe --all", " share.record.lock.duration.ms=30000 ", " share.delivery.count.limit=5 ",
		" share.isolation.level=read_uncommitted ")
	b.wantOutput(t, "FeatureCommand describe", `share.version \S+ 0 SupportedMaxVersion: 2 FinalizedVersionLevel: 2 `)
}

func (b *toolbox) shareConsume(t *testing.T) {
	b.wantOutput(t, shareConsumer+"3", "Offset:0 Delivery:1 .*Offset:2 Delivery:1 ", "total of 3 messages")
	// Each run may prefetch one record, which raises that record's delivery count by one.
	b.wantOutput(t, shareConsumer+"2 --reject", "Offset:3 Delivery:[12] .*Offset:4 Delivery:1 ", "total of 2 messages")
	b.wantOutput(t, shareConsumer+"1 --release", "Offset:5 Delivery:[12] ", "total of 1 messages")
	b.wantOutput(t, ofWorkers+"--describe --offsets", "START-OFFSET LAG workers jobs 0 5 5$")
}

func (b *toolbox) shareMembers(t *testing.T) {
	b.wantOutput(t, shareConsumer+"1", "Offset:5 Delivery:[23] ", "total of 1 messages")
	member, err := kgo.NewClient(kgo.SeedBrokers(b.Addrs()...), kgo.ClientID("idler"), kgo.ShareGroup("workers"),
		kgo.ConsumeTopics("jobs"))
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()
	b.awaitOutput(t, ofWorkers+"--describe --members", `ASSIGNMENT workers \S+ \S+ idler 1 jobs:0$`)
	b.wantOutput(t, ofWorkers+"--describe --state", `workers \S+ \(\d\) Stable 1$`)
	b.wantOutput(t, ofWorkers+"--describe --members --verbose", `idler 1 \d+ jobs:0$`)
	b.wantOutput(t, shareGroups+"--list", "^workers$")
	b.wantOutput(t, shareGroups+"--list --state stable", "workers Stable$")
	b.wantOutput(t, "GroupsCommand --list", "workers Share share ")
	b.wantOutput(t, "consumer.group.ConsumerGroupCommand --list", "!workers")
	b.wantFailure(t, ofWorkers+"--reset-offsets --topic jobs --to-earliest --execute", "not empty")
	b.wantOutput(t, ofWorkers+"--delete-offsets --topic jobs", "not empty")
	b.wantOutput(t, ofWorkers+"--delete", "not EMPTY")
}

func (b *toolbox) shareReset(t *testing.T) {
	const reset, offsets = ofWorkers + "--reset-offsets --topic jobs ", ofWorkers + "--describe --offsets"
	b.awaitOutput(t, ofWorkers+"--describe --state", `workers \S+ \(\d\) Empty 0$`)
	b.wantOutput(t, reset+"--to-earliest --dry-run", "workers jobs 0 0$")
	b.wantOutput(t, offsets, "workers jobs 0 6 4$")
	b.wantOutput(t, reset+"--to-latest --execute", "workers jobs 0 10$")
	b.wantOutput(t, offsets, "workers jobs 0 10 0$")
	b.wantOutput(t, reset+"--to-datetime 2020-01-01T00:00:00.000 --execute", "workers jobs 0 0$")
	b.wantOutput(t, shareConsumer+"7", "Offset:0 Delivery:1 .*Offset:5 Delivery:1 .*Offset:6 Delivery:1 ")
	b.wantOutput(t, ofWorkers+"--delete-offsets --topic jobs", "jobs Successful$")
	b.wantOutput(t, offsets, "!workers jobs")
	b.wantOutput(t, ofWorkers+"--delete", "was successful")
	b.wantOutput(t, shareGroups+"--list", "!workers")
}
