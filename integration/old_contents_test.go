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

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	// oldPausedTopic is the topic whose deliveries were paused on the single node.
	oldPausedTopic = "paused"
	// addedName is the name of the topic and the group that were added after the node became a
	// cluster. The topic is paused, so its scheduled record is pending whenever the test runs.
	addedName = "since"
	// oldCheckTimeout bounds one attempt to check the cluster.
	oldCheckTimeout = 5 * time.Second
)

// oldCluster is a cluster that runs on archived data, with the contents expected of it. The brokers
// use the real clock, so records that were pending in the archive may be due.
type oldCluster struct {
	*harness.Cluster
	t   *testing.T
	dir string
	// written is the expected contents, as recorded by TestWriteOldData in cmd/chronos.
	written struct {
		Records map[string][]string
		Pending map[string]oldSchedule
		Groups  map[string]string
	}
	hasAddedData, isResumed bool

	broker *harness.Server
	client *kgo.Client
}

type oldSchedule struct {
	Topic, Position, Key string
	Partition            int32
	DueMs                int64 `json:"due_ms"`
	ExpireMs             int64 `json:"expire_ms"`
	Recurrence           any
}

func readOldCluster(t *testing.T, dir string) *oldCluster {
	t.Helper()
	k := &oldCluster{t: t, dir: dir}
	text, err := os.ReadFile(filepath.Join(dir, "written.json"))
	if err := errors.Join(err, json.Unmarshal(text, &k.written)); err != nil {
		t.Fatal(err)
	}
	if len(k.written.Records) == 0 || len(k.written.Pending) == 0 || len(k.written.Groups) == 0 {
		t.Fatalf("written.json is incomplete: %+v", k.written)
	}
	return k
}

// await repeats check until it succeeds.
func (k *oldCluster) await(what string, check func(context.Context) error) {
	k.t.Helper()
	for all := testContext(k.t); ; time.Sleep(50 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(k.t.Context(), oldCheckTimeout)
		err := check(ctx)
		cancel()
		if err == nil {
			return
		}
		if all.Err() != nil {
			k.t.Fatalf("timed out waiting until %s: %v", what, err)
		}
	}
}

// connect waits until the given brokers advertise exactly their current addresses, and then creates
// a client. An address from the archive may belong to an unrelated process.
func (k *oldCluster) connect(nodes ...int32) {
	k.t.Helper()
	var want []string
	for _, node := range nodes {
		want = append(want, k.Broker(node).Addr())
	}
	slices.Sort(want)
	for _, node := range nodes {
		k.await("the brokers know each other", func(context.Context) error {
			var got []string
			resp := requestAt[*kmsg.MetadataResponse](k.t, k.Broker(node), &kmsg.MetadataRequest{Version: 9})
			for _, b := range resp.Brokers {
				got = append(got, fmt.Sprintf("%s:%d", b.Host, b.Port))
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				return fmt.Errorf("broker %d names %v, want %v", node, got, want)
			}
			return nil
		})
	}
	k.broker = k.Broker(nodes[0])
	k.client = newClient(k.t, k.broker.Addr(), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(100*time.Millisecond))
}

// inSync checks that every partition, including internal ones, has three in-sync replicas, and that
// the metadata group has three voters.
func (k *oldCluster) inSync(context.Context) error {
	for _, topic := range requestAt[*kmsg.MetadataResponse](k.t, k.broker, &kmsg.MetadataRequest{Version: 9}).Topics {
		for _, p := range topic.Partitions {
			if len(p.ISR) != 3 {
				return fmt.Errorf("%s-%d has %v of %v in sync", *topic.Topic, p.Partition, p.ISR, p.Replicas)
			}
		}
	}
	r := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
	}}
	resp := requestAt[*kmsg.DescribeQuorumResponse](k.t, k.broker, r)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions[0].CurrentVoters) != 3 {
		return fmt.Errorf("the metadata has not three voters: %+v", resp)
	}
	return nil
}

// callHTTP sends a request to the HTTP API and decodes the JSON response.
func (k *oldCluster) callHTTP(ctx context.Context, method, path string, resp any) error {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+k.broker.HTTPAddr()+path, nil)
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
	return json.NewDecoder(response.Body).Decode(resp)
}

func (k *oldCluster) resume() {
	k.t.Helper()
	k.await("the pause ends", func(ctx context.Context) error {
		return k.callHTTP(ctx, "POST", "/v1/topics/"+oldPausedTopic+"/resume", new(any))
	})
	k.isResumed = true
}

// addData adds a topic with a record in each partition, a scheduled record and a committed offset.
func (k *oldCluster) addData() {
	k.t.Helper()
	ctx, admin := testContext(k.t), kadm.NewClient(k.client)
	if _, err := admin.CreateTopic(ctx, 3, 3, map[string]*string{"retention.ms": new("-1")}, addedName); err != nil {
		k.t.Fatal(err)
	}
	for p := range int32(3) {
		produceSync(k.t, k.client, &kgo.Record{Topic: addedName, Partition: p, Value: fmt.Append(nil, "since ", p)})
	}
	k.await("the topic is paused", func(ctx context.Context) error {
		return k.callHTTP(ctx, "POST", "/v1/topics/"+addedName+"/pause", new(any))
	})
	produceSync(k.t, k.client, &kgo.Record{
		Topic: addedName, Key: []byte("later"),
		Headers: []kgo.RecordHeader{{Key: batch.HeaderScheduleDelay, Value: []byte("P1D")}},
	})
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: addedName, Partition: 2, At: 1, LeaderEpoch: -1, Metadata: "so far"})
	if err := admin.CommitAllOffsets(ctx, addedName, offsets); err != nil {
		k.t.Fatal(err)
	}
	k.hasAddedData = true
}

// verify returns an error for any missing or wrong record, pending record or committed offset.
func (k *oldCluster) verify(ctx context.Context) error {
	var list struct{ Schedules []oldSchedule }
	if err := k.callHTTP(ctx, "GET", "/v1/schedules?limit=1000", &list); err != nil {
		return err
	}
	lines, err := k.lines(ctx)
	if err != nil {
		return err
	}
	errs := []error{k.verifyOffsets(ctx)}
	for topic, was := range k.written.Records {
		for _, line := range was {
			if !slices.Contains(lines[topic], line) {
				errs = append(errs, fmt.Errorf("%s lacks %s", topic, line))
			}
		}
	}
	for _, was := range k.written.Pending {
		errs = append(errs, k.verifySchedule(was, list.Schedules, lines[was.Topic]))
	}
	if !k.hasAddedData {
		return errors.Join(errs...)
	}
	for p := range 3 {
		if is := lines[addedName]; len(is) != 3 || !strings.HasSuffix(is[p], fmt.Sprintf(`="since %d"`, p)) {
			errs = append(errs, fmt.Errorf("%s has %q", addedName, is))
		}
	}
	isLater := func(s oldSchedule) bool { return s.Topic == addedName && s.Key == "later" }
	if !slices.ContainsFunc(list.Schedules, isLater) {
		errs = append(errs, fmt.Errorf("no record is pending in %s", addedName))
	}
	return errors.Join(errs...)
}

// verifySchedule checks that a record is pending at its original position before its due time, and
// has been delivered once after it.
func (k *oldCluster) verifySchedule(was oldSchedule, pending []oldSchedule, lines []string) error {
	waits := slices.ContainsFunc(pending, func(is oldSchedule) bool {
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
	isDue := was.DueMs <= time.Now().UnixMilli() && (was.Topic != oldPausedTopic || k.isResumed)
	mayBeLeftOut := was.Recurrence != nil || was.ExpireMs != 0 // A long outage may skip such a record.
	if !isDue && waits && came == 0 || isDue && !waits && (came == 1 || came == 0 && mayBeLeftOut) {
		return nil
	}
	return fmt.Errorf("%+v: due %t, pending %t, delivered %d times", was, isDue, waits, came)
}

// lines reads all topics to their ends and formats their records as TestWriteOldData does.
func (k *oldCluster) lines(ctx context.Context) (map[string][]string, error) {
	admin := kadm.NewClient(k.client)
	starts, err := admin.ListStartOffsets(ctx)
	ends, err2 := admin.ListEndOffsets(ctx)
	if err := errors.Join(err, err2, starts.Error(), ends.Error()); err != nil {
		return nil, err
	}
	left, from := 0, map[string]map[int32]kgo.Offset{}
	ends.Each(func(end kadm.ListedOffset) {
		if start, _ := starts.Lookup(end.Topic, end.Partition); start.Offset < end.Offset {
			left++
			if from[end.Topic] == nil {
				from[end.Topic] = map[int32]kgo.Offset{}
			}
			from[end.Topic][end.Partition] = kgo.NewOffset().At(start.Offset)
		}
	})
	// Keep transaction markers, because a marker may be the last record of a partition.
	cl := newClient(k.t, k.broker.Addr(), kgo.ConsumePartitions(from), kgo.KeepControlRecords(),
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
	slices.Sort(lines[addedName])
	return lines, nil
}

// verifyOffsets checks the committed offsets of the groups. In the recorded text, a group's configs
// follow its offsets. Old offsets do not expire during the test, because a coordinator first checks
// for expiry after ten minutes.
func (k *oldCluster) verifyOffsets(ctx context.Context) error {
	if k.hasAddedData {
		k.written.Groups[addedName] = addedName + `-2 at 1 of epoch -1 "so far"; `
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
