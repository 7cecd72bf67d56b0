package integration

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// watchedQueue is a share group on dedicated brokers, so that their health conditions concern only
// this group.
type watchedQueue struct {
	*shareOperator
	cluster *harness.Cluster // nil on a single node
}

func newWatchedQueue(t *testing.T, size int) watchedQueue {
	t.Helper()
	args := []string{"--retention-check-interval", "100ms"}
	if size == 1 {
		return watchedQueue{newShareOperator(t, []*harness.Server{harness.Start(t, harness.Options{Args: args})}), nil}
	}
	c := harness.StartSettledCluster(t, size, args...)
	return watchedQueue{newShareOperator(t, c.Brokers), c}
}

func onNodeAndCluster(t *testing.T, test func(q watchedQueue)) {
	harness.Parallel(t)
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			harness.Parallel(t)
			test(newWatchedQueue(t, size))
		})
	}
}

func (q watchedQueue) killAll() {
	for _, b := range q.brokers {
		b.Kill()
	}
}

func (q watchedQueue) startAll() {
	if q.cluster == nil {
		q.brokers[0].Up()
		return
	}
	q.cluster.UpAll()
	q.cluster.AwaitPreferred()
}

func (q watchedQueue) retry(try func() error) {
	q.t.Helper()
	if err := harness.Eventually(testenv.Patience, try); err != nil {
		q.t.Fatal(err)
	}
}

// awaitDoctor waits until /health and chronos doctor report text at every broker or, if isWanted is
// false, at none.
func (q watchedQueue) awaitDoctor(isWanted bool, text string) {
	q.t.Helper()
	for _, b := range q.brokers {
		q.retry(func() error {
			if status, body := b.Health(); status != http.StatusOK || strings.Contains(body, text) != isWanted {
				return fmt.Errorf("/health: %d %s\nwant %q: %t", status, body, text, isWanted)
			}
			out, _ := exec.CommandContext(q.t.Context(), mustBinary(q.t), "doctor", "--http", b.HTTPAddr()).Output()
			if strings.Contains(string(out), text) != isWanted {
				return fmt.Errorf("doctor: %s\nwant %q: %t", out, text, isWanted)
			}
			return nil
		})
	}
}

// awaitRow waits for a row in the output of chronos share describe. row starts at the partition
// column.
func (q watchedQueue) awaitRow(row string) {
	q.t.Helper()
	q.retry(func() error { return q.checkOutput(false, q.topic+" "+row, "share", "describe", q.group) })
}

func (q watchedQueue) awaitLogStarts(want ...int64) {
	q.t.Helper()
	q.retry(func() error {
		starts, err := kadm.NewClient(q.client).ListStartOffsets(q.t.Context(), q.topic)
		for i, offset := range want {
			if got, ok := starts.Lookup(q.topic, int32(i)); err == nil && (!ok || got.Offset != offset) {
				return fmt.Errorf("partition %d starts at %+v, want %d", i, got, offset)
			}
		}
		return err
	})
}

// addPartition adds partition 3 with one job.
func (q watchedQueue) addPartition() {
	q.t.Helper()
	q.must("topic", "alter", q.topic, "--partitions", "4")
	q.configure("share.auto.offset.reset=latest")
	q.client = newClient(q.t, q.brokers[0].Addr(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	produceSync(q.t, q.client, &kgo.Record{Topic: q.topic, Partition: 3, Value: []byte("0")})
}

func (q watchedQueue) atCoordinator() *rawQueue {
	addr := q.brokers[0].Addr()
	if q.cluster != nil {
		addr = q.cluster.Broker(q.cluster.Coordinator(harness.GroupCoordinator, q.group)).Addr()
	}
	return &rawQueue{t: q.t, addr: addr, name: q.group, c: dial(q.t, addr)}
}

func (q watchedQueue) awaitLag(lag int) {
	q.t.Helper()
	for range q.brokers {
		q.await(fmt.Sprintf("lag %d;", lag), "share", "describe", q.group)
	}
	q.sum(fmt.Sprintf("kafka_consumergroup_lag_sum{consumergroup=%q,topic=%q}", q.group, q.topic), float64(lag))
}

const exitWithValue = "v=$(cat); echo $v; exit $v"

// The four partitions have an accepted job, a retry, a job without its dead letter, and a new job.
func TestRetentionWaitsForShareGroups(t *testing.T) {
	onNodeAndCluster(t, func(q watchedQueue) {
		q.configure("chronos.share.retry.backoff.ms=600000", "errors.deadletterqueue.topic.name=dlq.late")
		q.put("0", "1", "65")
		q.work(exitWithValue, "0", "1", "65")
		q.addPartition()
		q.must("topic", "alter", q.topic, "--config", "chronos.share.retention.wait=true", "--config", "retention.ms=1")
		q.awaitLogStarts(1, 0, 0, 0)
		q.killAll()
		q.startAll()
		for partition := 1; partition <= 3; partition++ {
			q.awaitDoctor(true, fmt.Sprintf("%s-%d waits for group %q at offset 0", q.topic, partition, q.group))
		}
		q.awaitDoctor(true, fmt.Sprintf(`group %q has 1 waiting for topic "dlq.late", which does not exist`, q.group))
		q.awaitLogStarts(1, 0, 0, 0)

		// The dead letter is written although no worker has run since the restart.
		q.must("topic", "create", "dlq.late", "--config", "errors.deadletterqueue.group.enable=true")
		q.awaitRow("2 1 1 0 0 0 0 0 0 0 1 0 0")
		q.work(exitWithValue, "0")
		q.awaitLogStarts(1, 0, 1, 1)
		q.must("group", "delete", q.group)
		q.awaitLogStarts(1, 1, 1, 1)
		q.awaitDoctor(false, "share_")
	})
}

func TestShareLagAndDropsWithoutWorkers(t *testing.T) {
	onNodeAndCluster(t, func(q watchedQueue) {
		q.configure("share.auto.offset.reset=latest") // This skips partitions 1 and 2.
		q.put("a", "b", "c", "d")
		q.must("share", "reset", q.group, "--topic", q.topic, "--partition", "0", "--to-earliest")
		raw := q.atCoordinator()
		q.awaitLag(2)
		q.addPartition()
		q.awaitLag(3)
		raw.expect("a skipped partition", raw.offsetsOf(q.group, q.topic, 1), "start -1 lag 0")
		raw.expect("an added partition", raw.offsetsOf(q.group, q.topic, 3), "start 0 lag 1")
		q.configure("share.auto.offset.reset=by_duration:PT1H")
		q.awaitLag(5)
		raw.expect("an unfetched partition", raw.offsetsOf(q.group, q.topic, 1), "start 0 lag 1")

		// Partitions with waiting jobs get a state, which a later change of the policy does not move.
		// A reset without a topic lists only the partitions that have one.
		for _, row := range []string{" 1 0 1", " 2 0 1"} {
			q.await(q.topic+row, "share", "reset", q.group, "--to-latest", "--dry-run")
		}
		q.configure("share.auto.offset.reset=latest")
		q.must("topic", "alter", q.topic, "--config", "retention.ms=1")
		q.metric(`dropped_records_total{group=%q,reason="retention"}`, 5)
		q.awaitRow("1 1 1 0 0 0 0 0 0 0 0 1 0")
		q.awaitRow("0 2 2 0 0 0 0 0 0 0 0 2 0")
		q.awaitRow("3 1 1 0 0 0 0 0 0 0 0 1 0")
		q.killAll()
		q.startAll()
		// The finding names any three of the four partitions.
		q.awaitDoctor(true, fmt.Sprintf("group %q dropped offset 0 of %s-", q.group, q.topic))
		q.awaitDoctor(true, "(reason: retention;")
		q.awaitDoctor(true, "and 1 more;")
	})
}

func TestShareLagIsUnknownWithoutALeader(t *testing.T) {
	harness.Parallel(t)
	q := newWatchedQueue(t, 3)
	q.topic += "-unreplicated"
	q.must("topic", "create", q.topic, "--partitions", "3", "--replicas", "1")
	q.configure("share.auto.offset.reset=latest")
	q.put("a", "b", "c")
	q.must("share", "reset", q.group, "--topic", q.topic, "--to-earliest")
	q.awaitLag(3) // The coordinator has a replica of only one partition.
	coordinator, lost := q.cluster.Coordinator(harness.GroupCoordinator, q.group), int32(0)
	if q.cluster.Leader(q.topic, lost) == coordinator {
		lost++
	}
	raw := q.atCoordinator()
	q.cluster.Broker(q.cluster.Leader(q.topic, lost)).Kill()
	q.brokers = []*harness.Server{q.cluster.Broker(coordinator)}
	q.await("lag 2 or more (unknown in 1 partition)", "share", "describe", q.group)
	q.metric("unknown_lag_partitions{group=%q}", 1)
	raw.expect("Kafka's lag", raw.offsetsOf(q.group, q.topic, lost), "start 0 lag -1")
}

// A partition with one replica keeps its leader when the coordinators lose their quorum.
func TestRetentionWaitsForAMissingCoordinator(t *testing.T) {
	harness.Parallel(t)
	q := newWatchedQueue(t, 3)
	q.topic += "-unreplicated"
	q.must("topic", "create", q.topic, "--partitions", "1", "--replicas", "1",
		"--config", "chronos.share.retention.wait=true", "--config", "retention.ms=1")
	q.configure("share.auto.offset.reset=latest")
	q.must("share", "reset", q.group, "--topic", q.topic, "--to-earliest")
	q.put("0")
	leader := q.cluster.Broker(q.cluster.Leader(q.topic, 0))
	for _, b := range q.brokers {
		if b != leader {
			b.Kill()
		}
	}
	q.brokers = []*harness.Server{leader}
	q.awaitDoctor(true, q.topic+"-0 waits because a group coordinator is unavailable")
	q.killAll()
	q.startAll()
	q.awaitLogStarts(0)
}

func TestIdleShareMembersGetTheHotPartition(t *testing.T) {
	onNodeAndCluster(t, func(q watchedQueue) {
		raw := q.atCoordinator()
		var members []*rawMember
		for i := range 8 {
			members = append(members, raw.newMember(fmt.Sprint(i)))
		}
		allHaveIt := func() (err error) {
			for _, m := range members {
				r := m.heartbeat(m.epoch)
				r.SubscribedTopicNames = []string{q.topic}
				out := m.beat(r)
				m.epoch = out.MemberEpoch
				if out.Assignment == nil || out.Assignment.TopicPartitions[0].Partitions[0] != 0 {
					err = fmt.Errorf("member %s lacks partition 0: %+v", m.member, out)
				}
			}
			return err
		}
		if allHaveIt() == nil {
			q.t.Fatal("all members have partition 0 before it has a backlog")
		}
		q.put("a")
		q.retry(allHaveIt)
	})
}

func TestRetentionBySizeWaitsForTheSlowestShareGroup(t *testing.T) {
	harness.Parallel(t)
	q := newWatchedQueue(t, 1)
	q.must("topic", "alter", q.topic, "--config", "internal.segment.bytes=16384")
	raw := q.atCoordinator()
	raw.name = q.topic
	for range 6 {
		raw.append(raw.batchOf(1, 10_000)) // Each record has its own segment.
	}
	raw.expect("resets", raw.reset("slow", q.topic, 0, 2)+raw.reset("fast", q.topic, 0, 4), "okok")
	q.must("topic", "alter", q.topic, "--config", "chronos.share.retention.wait=true", "--config", "retention.bytes=1")
	q.awaitDoctor(true, q.topic+`-0 waits for group "slow" at offset 2`)
	q.awaitLogStarts(2)
	raw.deleteBelow(3) // DeleteRecords does not wait.
	q.awaitDoctor(true, `group "slow" dropped offset 2`)
	q.must("group", "delete", "slow")
	q.awaitLogStarts(4)
	q.must("topic", "alter", q.topic, "--default", "chronos.share.retention.wait")
	q.awaitLogStarts(5)
}
