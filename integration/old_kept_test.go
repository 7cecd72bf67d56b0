package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	// keptPaused is the topic whose deliveries the single node has held back.
	keptPaused = "paused"
	// keptSince names the topic and the group that brokers have added. The topic is paused, so its schedule waits
	// whenever the test runs.
	keptSince = "since"
	// keptTry bounds one look at a cluster.
	keptTry = 5 * time.Second
)

// kept is brokers on old data, and what they owe. They have the real clock, so what waited may be due by now.
type kept struct {
	*harness.Cluster
	t   *testing.T
	dir string
	// written is what TestWriteOldData of cmd/chronos has noted.
	written struct {
		Records map[string][]string
		Pending map[string]keptSchedule
		Groups  map[string]string
	}
	hasSince, isResumed bool

	asked  *harness.Server
	client *kgo.Client
}

type keptSchedule struct {
	Topic, Position, Key string
	Partition            int32
	DueMs                int64 `json:"due_ms"`
	ExpireMs             int64 `json:"expire_ms"`
	Recurrence           any
}

func readKept(t *testing.T, dir string) *kept {
	t.Helper()
	k := &kept{t: t, dir: dir}
	text, err := os.ReadFile(filepath.Join(dir, "written.json"))
	if err := errors.Join(err, json.Unmarshal(text, &k.written)); err != nil {
		t.Fatal(err)
	}
	if len(k.written.Records) == 0 || len(k.written.Pending) == 0 || len(k.written.Groups) == 0 {
		t.Fatalf("too little is noted: %+v", k.written)
	}
	return k
}

// await looks until nothing is amiss.
func (k *kept) await(what string, look func(context.Context) error) {
	k.t.Helper()
	for all := testContext(k.t); ; time.Sleep(50 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(k.t.Context(), keptTry)
		err := look(ctx)
		if cancel(); err == nil {
			return
		}
		if all.Err() != nil {
			k.t.Fatalf("waited in vain until %s: %v", what, err)
		}
	}
}

// meet makes a client once some brokers name each other, and nobody else: an old address may be anybody's today.
func (k *kept) meet(nodes ...int32) {
	k.t.Helper()
	var want []string
	for _, node := range nodes {
		want = append(want, k.Broker(node).Addr())
	}
	slices.Sort(want)
	for _, node := range nodes {
		k.await("the brokers know each other", func(context.Context) error {
			var got []string
			answer := askBroker[*kmsg.MetadataResponse](k.t, k.Broker(node), &kmsg.MetadataRequest{Version: 9})
			for _, b := range answer.Brokers {
				got = append(got, fmt.Sprintf("%s:%d", b.Host, b.Port))
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				return fmt.Errorf("broker %d names %v, want %v", node, got, want)
			}
			return nil
		})
	}
	k.asked = k.Broker(nodes[0])
	k.client = newClient(k.t, k.asked.Addr(), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(100*time.Millisecond))
}

// inSync wants three copies of each partition, the internal ones included, and of the metadata.
func (k *kept) inSync(context.Context) error {
	for _, topic := range askBroker[*kmsg.MetadataResponse](k.t, k.asked, &kmsg.MetadataRequest{Version: 9}).Topics {
		for _, p := range topic.Partitions {
			if len(p.ISR) != 3 {
				return fmt.Errorf("%s-%d has %v of %v in sync", *topic.Topic, p.Partition, p.ISR, p.Replicas)
			}
		}
	}
	r := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
	}}
	answer := askBroker[*kmsg.DescribeQuorumResponse](k.t, k.asked, r)
	if len(answer.Topics) != 1 || len(answer.Topics[0].Partitions[0].CurrentVoters) != 3 {
		return fmt.Errorf("the metadata has not three voters: %+v", answer)
	}
	return nil
}

// web sends a request to the HTTP API.
func (k *kept) web(ctx context.Context, method, path string, answer any) error {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+k.asked.HTTPAddr()+path, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s", method, path, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(answer)
}

func (k *kept) resume() {
	k.t.Helper()
	k.await("the pause ends", func(ctx context.Context) error {
		return k.web(ctx, "POST", "/v1/topics/"+keptPaused+"/resume", new(any))
	})
	k.isResumed = true
}

// writeSince adds a topic with a record in each partition, a schedule, and an offset.
func (k *kept) writeSince() {
	k.t.Helper()
	ctx, admin := testContext(k.t), kadm.NewClient(k.client)
	if _, err := admin.CreateTopic(ctx, 3, 3, map[string]*string{"retention.ms": new("-1")}, keptSince); err != nil {
		k.t.Fatal(err)
	}
	for p := range int32(3) {
		produceSync(k.t, k.client, &kgo.Record{Topic: keptSince, Partition: p, Value: fmt.Append(nil, "since ", p)})
	}
	k.await("the topic is paused", func(ctx context.Context) error {
		return k.web(ctx, "POST", "/v1/topics/"+keptSince+"/pause", new(any))
	})
	produceSync(k.t, k.client, &kgo.Record{
		Topic: keptSince, Key: []byte("later"),
		Headers: []kgo.RecordHeader{{Key: batch.HeaderScheduleDelay, Value: []byte("P1D")}},
	})
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: keptSince, Partition: 2, At: 1, LeaderEpoch: -1, Metadata: "so far"})
	if err := admin.CommitAllOffsets(ctx, keptSince, offsets); err != nil {
		k.t.Fatal(err)
	}
	k.hasSince = true
}

// whole says what is amiss of records, schedules and offsets.
func (k *kept) whole(ctx context.Context) error {
	var list struct{ Schedules []keptSchedule }
	if err := k.web(ctx, "GET", "/v1/schedules?limit=1000", &list); err != nil {
		return err
	}
	lines, err := k.lines(ctx)
	if err != nil {
		return err
	}
	errs := []error{k.offsets(ctx)}
	for topic, was := range k.written.Records {
		for _, line := range was {
			if !slices.Contains(lines[topic], line) {
				errs = append(errs, fmt.Errorf("%s lacks %s", topic, line))
			}
		}
	}
	for _, was := range k.written.Pending {
		errs = append(errs, k.schedule(was, list.Schedules, lines[was.Topic]))
	}
	if !k.hasSince {
		return errors.Join(errs...)
	}
	for p := range 3 {
		if is := lines[keptSince]; len(is) != 3 || !strings.HasSuffix(is[p], fmt.Sprintf(`="since %d"`, p)) {
			errs = append(errs, fmt.Errorf("%s has %q", keptSince, is))
		}
	}
	isLater := func(s keptSchedule) bool { return s.Topic == keptSince && s.Key == "later" }
	if !slices.ContainsFunc(list.Schedules, isLater) {
		errs = append(errs, fmt.Errorf("nothing waits in %s", keptSince))
	}
	return errors.Join(errs...)
}

// schedule wants a record to wait in its place until its time, and then to have come once.
func (k *kept) schedule(was keptSchedule, pending []keptSchedule, lines []string) error {
	waits := slices.ContainsFunc(pending, func(is keptSchedule) bool {
		return is.Topic == was.Topic && is.Partition == was.Partition && is.Position == was.Position &&
			is.Key == was.Key && is.DueMs == was.DueMs
	})
	came := 0
	for _, line := range lines {
		if strings.Contains(line, fmt.Sprintf(" %q=", was.Key)) &&
			strings.Contains(line, fmt.Sprintf(`%s:"%d"`, batch.HeaderScheduledFor, was.DueMs)) {
			came++
		}
	}
	isDue := was.DueMs <= time.Now().UnixMilli() && (was.Topic != keptPaused || k.isResumed)
	mayBeLeftOut := was.Recurrence != nil || was.ExpireMs != 0 // after so long an outage
	if !isDue && waits && came == 0 || isDue && !waits && (came == 1 || came == 0 && mayBeLeftOut) {
		return nil
	}
	return fmt.Errorf("%+v: is due %t, waits %t, has come %d times", was, isDue, waits, came)
}

// lines reads all topics to their ends, and returns their records as TestWriteOldData notes them.
func (k *kept) lines(ctx context.Context) (map[string][]string, error) {
	admin := kadm.NewClient(k.client)
	starts, err := admin.ListStartOffsets(ctx)
	ends, err2 := admin.ListEndOffsets(ctx)
	if err := errors.Join(err, err2, starts.Error(), ends.Error()); err != nil {
		return nil, err
	}
	left, from := 0, map[string]map[int32]kgo.Offset{}
	ends.Each(func(end kadm.ListedOffset) {
		if start, _ := starts.Lookup(end.Topic, end.Partition); start.Offset < end.Offset {
			if left++; from[end.Topic] == nil {
				from[end.Topic] = map[int32]kgo.Offset{}
			}
			from[end.Topic][end.Partition] = kgo.NewOffset().At(start.Offset)
		}
	})
	// The markers of transactions show that a partition is read to its end.
	cl := newClient(k.t, k.asked.Addr(), kgo.ConsumePartitions(from), kgo.KeepControlRecords(),
		kgo.FetchMaxWait(100*time.Millisecond))
	defer cl.Close()
	lines := map[string][]string{}
	for left > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, fmt.Errorf("%d partitions are not read: %w", left, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if end, _ := ends.Lookup(r.Topic, r.Partition); r.Offset+1 == end.Offset {
				left--
			}
			line := fmt.Sprintf("%d/%04d at %d %q=%q", r.Partition, r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value)
			for _, h := range r.Headers {
				line += fmt.Sprintf(" %s:%q", h.Key, h.Value)
			}
			lines[r.Topic] = append(lines[r.Topic], line)
		})
	}
	slices.Sort(lines[keptSince])
	return lines, nil
}

// offsets compares what groups have committed. What is noted has a group's configs behind that. Old offsets do not
// expire here: a coordinator first looks for those after ten minutes.
func (k *kept) offsets(ctx context.Context) error {
	if k.hasSince {
		k.written.Groups[keptSince] = keptSince + `-2 at 1 of epoch -1 "so far"; `
	}
	for group, was := range k.written.Groups {
		all, err := kadm.NewClient(k.client).FetchOffsets(ctx, group)
		if err := errors.Join(err, all.Error()); err != nil {
			return err
		}
		is := ""
		for _, o := range all.Sorted() {
			is += fmt.Sprintf("%s-%d at %d of epoch %d %q; ", o.Topic, o.Partition, o.At, o.LeaderEpoch, o.Metadata)
		}
		if rest, ok := strings.CutPrefix(was, is); !ok || strings.Contains(rest, " of epoch ") {
			return fmt.Errorf("group %s has %s, had %s", group, is, was)
		}
	}
	return nil
}
