package integration

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// awaitSummary polls a route at each of the brokers until describe returns want for its response.
// The route must never fail.
func awaitSummary[T any](q watchedQueue, brokers []*harness.Server, path, want string, describe func(*T) string) {
	q.t.Helper()
	for _, b := range brokers {
		q.retry(func() error {
			resp, err := http.Get("http://" + b.HTTPAddr() + path)
			if err != nil {
				q.t.Fatal(err)
			}
			defer resp.Body.Close()
			var summary T
			body, err := io.ReadAll(resp.Body)
			if err != nil || resp.StatusCode != http.StatusOK || json.Unmarshal(body, &summary) != nil {
				q.t.Fatalf("%s: %s %s, %v", path, resp.Status, body, err)
			}
			if got := describe(&summary); got != want {
				return fmt.Errorf("%s shows\n%s\nwant\n%s", path, got, want)
			}
			return nil
		})
	}
}

func TestOverview(t *testing.T) {
	onNodeAndCluster(t, func(q watchedQueue) {
		checkOverview(q)
		checkBrokerList(q)
		checkJobCounts(q)
		if q.cluster != nil {
			checkSummariesWithoutBroker(q)
		}
	})
}

const overviewPending = "7 in 1: later 7 due 4000000000001 paused false, stopped 0 due 0 paused true"

func pendingText(o *overview.Overview) string {
	var topics []string
	for _, t := range o.Topics {
		topics = append(topics, fmt.Sprintf("%s %d due %d paused %t", t.Topic, t.Pending, t.NextDueMs, t.Paused))
	}
	return fmt.Sprintf("%d in %d: %s", o.Pending, o.TopicsWithPending, strings.Join(topics, ", "))
}

func checkOverview(q watchedQueue) {
	q.must("topic", "create", "later", "--partitions", "3", "--config", "chronos.schedule.max.pending=4",
		"--config", "chronos.schedule.max.delay.ms=4000000000000")
	q.must("topic", "create", "stopped")
	q.must("schedule", "pause", "stopped")
	later := *q.shareOperator
	later.topic = "later"
	for i := range int32(3) { // Each batch mixes plain and scheduled records.
		later.produce(later.record(i, "", "plain"), later.record(i, "", "soon", headerDelay+"=100ms"))
	}
	later.sum("chronos_delivered_records_total", 3)
	for i := range int32(8) {
		later.produce(later.record(i%3, "", "far", fmt.Sprint("chronos-schedule-ts=", 4e12+int64(i)),
			fmt.Sprint("chronos-schedule-id=", i)))
	}
	later.produce(later.record(0, "", "", "chronos-schedule-cancel=0")) // The first due time must move on.
	q.must("consume", "later", "--count", "6")
	awaitSummary(q, q.brokers, "/v1/overview", overviewPending, pendingText)
	awaitSummary(q, q.brokers, "/v1/overview", "300 points: [15 11 3 6]", func(o *overview.Overview) string {
		var sums [4]float64
		hasLateness := false
		for _, p := range o.Traffic.Points {
			for i, rate := range []float64{p.Produced, p.Scheduled, p.Delivered, p.Consumed} {
				sums[i] += rate * float64(o.Traffic.StepMs) / 1000
			}
			hasLateness = hasLateness || p.LatenessP50Ms != nil && *p.LatenessP50Ms <= *p.LatenessP99Ms
		}
		if !hasLateness {
			return "no lateness"
		}
		return fmt.Sprintf("%d points: %v", len(o.Traffic.Points), sums)
	})
	awaitSummary(q, q.brokers, "/v1/overview", "3 of 4", func(o *overview.Overview) string {
		for _, l := range o.Limits {
			if strings.Contains(l.Remedy, "topic later") {
				return fmt.Sprint(l.Used, " of ", l.Limit)
			}
		}
		return fmt.Sprint(o.Limits)
	})
}

func checkBrokerList(q watchedQueue) {
	want := fmt.Sprintf("%d up, 1 controller, all led", len(q.brokers))
	awaitSummary(q, q.brokers, "/v1/brokers", want, func(l *overview.BrokerList) string {
		up, controllers, leaders := 0, 0, 0
		for i, b := range l.Brokers {
			if b.State == "up" && b.KafkaAddr == q.brokers[i].Addr() && b.OutOfSync == 0 && b.Version != "" &&
				b.StartedMs > 0 && b.Disk.DataBytes > 0 && b.Disk.FreeBytes < b.Disk.TotalBytes {
				up++
			}
			leaders += b.Leaders
			if b.IsController {
				controllers++
			}
		}
		if leaders < 9 || leaders != l.Brokers[0].Replicas {
			return fmt.Sprintf("%+v", l)
		}
		return fmt.Sprintf("%d up, %d controller, all led", up, controllers)
	})
}

func jobCountsText(j *httpapi.JobCounts) string {
	text, _ := json.Marshal(j)
	return strings.ReplaceAll(string(text), `"`, "")
}

// awaitJobCounts checks that the list and the description of a group have the same counts.
func (q watchedQueue) awaitJobCounts(brokers []*harness.Server, group, want string) {
	q.t.Helper()
	awaitSummary(q, brokers, "/v1/shares?counts=true", want, func(l *httpapi.ShareList) string {
		i := slices.IndexFunc(l.Groups, func(g httpapi.ShareListed) bool { return *g.Group == group })
		if i < 0 || !slices.Equal(l.Groups[i].Topics, []string{q.topic}) {
			return fmt.Sprintf("%+v", l)
		}
		return jobCountsText(l.Groups[i].Jobs)
	})
	awaitSummary(q, brokers[:1], httpapi.SharePath(group), want,
		func(s *httpapi.Share) string { return jobCountsText(s.Jobs) })
}

// checkJobCounts has two groups that share a dead-letter topic.
func checkJobCounts(q watchedQueue) {
	other := *q.shareOperator
	other.group = "other"
	other.configure("errors.deadletterqueue.topic.name=dlq." + q.topic)
	other.create()
	q.configure("chronos.share.retry.backoff.ms=600000", "chronos.share.key.ordering.enable=true")
	q.produce(q.record(0, "k", "a1"), q.record(0, "k", "b0"), q.record(0, "", "c65"))
	q.work(exitWithSuffix, "a1", "c65")
	q.produce(q.record(1, "", "d0"), q.record(2, "", "e0"))
	q.awaitJobCounts(q.brokers, q.group, "{ready:2,running:0,retrying:1,blocked:1,dead:1}")
	q.awaitJobCounts(q.brokers, other.group, "{ready:5,running:0,retrying:0,blocked:0,dead:0}")

	letters := []*kgo.Record{{Topic: "dlq." + q.topic, Value: []byte("not a dead letter")}}
	for i := range 3 {
		letters = append(letters, other.deadLetter(100+i, "", "theirs"), q.deadLetter(100+i, "", "ours"))
	}
	q.produce(letters...)
	q.awaitJobCounts(q.brokers, q.group, "{ready:2,running:0,retrying:1,blocked:1,dead:4}")
	q.want("which was dead", q.job("drop", "0/101")...)
	q.awaitJobCounts(q.brokers, q.group, "{ready:2,running:0,retrying:1,blocked:1,dead:3}")
	q.want("redriven: 3 records", other.redrive()...)
	q.awaitJobCounts(q.brokers, other.group, "{ready:8,running:0,retrying:0,blocked:0,dead:0}")

	// A new group with the same ID has not finished with those dead letters.
	q.must("group", "delete", other.group)
	other.configure("errors.deadletterqueue.topic.name=dlq." + q.topic)
	other.create()
	q.awaitJobCounts(q.brokers, other.group, "{ready:0,running:0,retrying:0,blocked:0,dead:3}")
}

// checkSummariesWithoutBroker freezes a broker, so that the first requests wait for it in vain.
func checkSummariesWithoutBroker(q watchedQueue) {
	rest := q.brokers[:2]
	q.brokers[2].Pause()
	defer q.brokers[2].Kill()
	awaitSummary(q, rest, "/v1/shares?counts=true", "[3]", func(l *httpapi.ShareList) string {
		return fmt.Sprint(l.Unreachable)
	})
	awaitSummary(q, rest, "/v1/overview", overviewPending, pendingText)
	for _, b := range rest { // Both report the condition, which must then appear once.
		q.retry(func() error {
			if _, body := b.Health(); !strings.Contains(body, "1 of 3 brokers is down") {
				return fmt.Errorf("/health: %s", body)
			}
			return nil
		})
	}
	awaitSummary(q, rest, "/v1/overview", "degraded [3] [<nil>]", func(o *overview.Overview) string {
		var about []*int32
		for _, c := range o.Health.Conditions {
			if c.Name == "brokers" {
				about = append(about, c.Broker)
			}
		}
		return fmt.Sprintf("%s %v %v", o.Health.Status, o.Unreachable, about)
	})
	awaitSummary(q, rest, "/v1/brokers", "[3] down, 0 led, 0 in sync, <nil>", func(l *overview.BrokerList) string {
		b := l.Brokers[2]
		return fmt.Sprintf("%v %s, %d led, %d in sync, %v", l.Unreachable, b.State, b.Leaders, b.Replicas-b.OutOfSync, b.Disk)
	})
	q.awaitJobCounts(rest, "other", "{ready:0,running:0,retrying:0,blocked:0,dead:3}")
}
