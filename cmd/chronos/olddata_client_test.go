package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

// dataClient writes and reads a data directory through the server that has it open. It sends the
// same requests to a released server and to the current one, so that their responses can be
// compared.
type dataClient struct {
	t      *testing.T
	kafka  string
	http   string
	client *kgo.Client
	admin  *kadm.Client
}

func newDataClient(t *testing.T, kafka, http string) *dataClient {
	t.Helper()
	c := &dataClient{t: t, kafka: kafka, http: http}
	c.client = c.connect()
	c.admin = kadm.NewClient(c.client)
	return c
}

// connect creates another client, which is closed when the test ends.
func (c *dataClient) connect(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.kafka), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.FetchMaxWait(100 * time.Millisecond), kgo.ProducerBatchCompression(kgo.NoCompression()),
	}, opts...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

// timeoutCtx returns a context for one request or wait. Only a hung server should reach its
// deadline.
func (c *dataClient) timeoutCtx() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), testenv.Patience)
	c.t.Cleanup(cancel)
	return ctx
}

// await polls check until it returns nil. There is no notification that a client could wait for.
func (c *dataClient) await(what string, check func() error) {
	c.t.Helper()
	ctx, next := c.timeoutCtx(), clock.Real().NewTimer(0)
	for err := check(); err != nil; err = check() {
		next.Reset(20 * time.Millisecond)
		select {
		case <-next.C():
		case <-ctx.Done():
			c.t.Fatalf("timed out waiting until %s: %v", what, err)
		}
	}
}

// dataRecord makes a record with headers given as name, value, name, value.
func dataRecord(topic string, partition int32, value string, headers ...string) *kgo.Record {
	r := &kgo.Record{
		Topic: topic, Partition: partition, Key: []byte("key of " + value), Value: []byte(value),
	}
	for i := 0; i+1 < len(headers); i += 2 {
		h := kgo.RecordHeader{Key: headers[i], Value: []byte(headers[i+1])}
		r.Headers = append(r.Headers, h)
	}
	return r
}

func (c *dataClient) send(records ...*kgo.Record) {
	c.t.Helper()
	if err := c.client.ProduceSync(c.timeoutCtx(), records...).FirstErr(); err != nil {
		c.t.Fatalf("send %q to %s: %v", records[0].Value, records[0].Topic, err)
	}
}

// topicID returns the ID by which newer request versions identify a topic.
func (c *dataClient) topicID(topic string) kadm.TopicID {
	c.t.Helper()
	topics, err := c.admin.ListTopics(c.timeoutCtx(), topic)
	if err != nil {
		c.t.Fatal(err)
	}
	return topics[topic].ID
}

// request sends an HTTP request and returns the decoded JSON response.
func (c *dataClient) request(method, path, body string) map[string]any {
	c.t.Helper()
	return c.expect(http.StatusOK, method, path, body)
}

// expect returns the JSON of a response, which must have the given status.
func (c *dataClient) expect(status int, method, path, body string) map[string]any {
	c.t.Helper()
	r, err := http.NewRequestWithContext(c.timeoutCtx(), method, "http://"+c.http+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	result := map[string]any{}
	if err == nil {
		err = json.Unmarshal(text, &result)
	}
	if err != nil || response.StatusCode != status {
		c.t.Fatalf("%s %s: %s, %v\n%s", method, path, response.Status, err, text)
	}
	return result
}

// list returns all pending records.
func (c *dataClient) list() (all []map[string]any) {
	c.t.Helper()
	for _, one := range c.request("GET", "/v1/schedules?limit=1000", "")["schedules"].([]any) {
		all = append(all, one.(map[string]any))
	}
	return all
}

// pending returns all pending records with their payloads, keyed by topic/partition/position. No
// delivery may be in progress.
func (c *dataClient) pending() map[string]map[string]any {
	c.t.Helper()
	all := map[string]map[string]any{}
	for _, s := range c.list() {
		key := fmt.Sprintf("%v/%v/%v", s["topic"], s["partition"], s["position"])
		all[key] = c.request("GET", "/v1/schedules/"+key, "")
	}
	return all
}

// records reads a topic from its start to its end.
func (c *dataClient) records(topic string, level kgo.IsolationLevel) (records []*kgo.Record) {
	c.t.Helper()
	list := c.admin.ListEndOffsets
	if level == kgo.ReadCommitted() {
		list = c.admin.ListCommittedOffsets
	}
	var ends, starts kadm.ListedOffsets
	c.await("the offsets are listed", func() error { // A cluster may be handing over a leadership.
		var ofEnds, ofStarts error
		ends, ofEnds = list(c.timeoutCtx(), topic)
		starts, ofStarts = c.admin.ListStartOffsets(c.timeoutCtx(), topic)
		return errors.Join(ofEnds, ends.Error(), ofStarts, starts.Error())
	})
	left, from := map[int32]int64{}, map[int32]kgo.Offset{}
	ends.Each(func(end kadm.ListedOffset) {
		start, _ := starts.Lookup(topic, end.Partition)
		if start.Offset < end.Offset {
			left[end.Partition], from[end.Partition] = end.Offset, kgo.NewOffset().At(start.Offset)
		}
	})
	if len(left) == 0 {
		return nil
	}
	// Keep transaction markers, because the last offset of a partition may be a marker.
	cl := c.connect(kgo.FetchIsolationLevel(level), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}))
	defer cl.Close()
	for ctx := c.timeoutCtx(); len(left) > 0; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			c.t.Fatalf("read %s, with end offsets %v not reached: %v", topic, left, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				records = append(records, r)
			}
			if end, ok := left[r.Partition]; ok && r.Offset+1 >= end {
				delete(left, r.Partition)
			}
		})
	}
	return records
}

// lines returns the records of a topic as text, with all fields that a consumer sees.
func (c *dataClient) lines(topic string, level kgo.IsolationLevel) []string {
	c.t.Helper()
	lines := []string{}
	for _, r := range c.records(topic, level) {
		line := fmt.Sprintf("%d/%04d at %d %q=%q", r.Partition, r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value)
		for _, h := range r.Headers {
			line += fmt.Sprintf(" %s:%q", h.Key, h.Value)
		}
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return lines
}

// latest returns the newest value of each key in a topic, omitting deleted keys.
func (c *dataClient) latest(topic string) map[string]string {
	c.t.Helper()
	values := map[string]string{}
	for _, r := range c.records(topic, kgo.ReadUncommitted()) {
		if r.Value == nil {
			delete(values, string(r.Key))
		} else {
			values[string(r.Key)] = string(r.Value)
		}
	}
	return values
}

// topics describes every topic, including its explicitly set configs.
func (c *dataClient) topics() map[string]string {
	c.t.Helper()
	all, err := c.admin.ListTopicsWithInternal(c.timeoutCtx())
	if err != nil {
		c.t.Fatal(err)
	}
	configs, err := c.admin.DescribeTopicConfigs(c.timeoutCtx(), all.Names()...)
	if err != nil {
		c.t.Fatal(err)
	}
	texts := map[string]string{}
	for _, of := range configs {
		text := fmt.Sprintf("%s, %d partitions", all[of.Name].ID, len(all[of.Name].Partitions))
		for _, one := range of.Configs {
			if one.Source == kmsg.ConfigSourceDynamicTopicConfig {
				text += fmt.Sprintf(", %s=%s", one.Key, one.MaybeValue())
			}
		}
		texts[of.Name] = text
	}
	return texts
}

// groups describes the committed offsets and the configs of the named groups.
func (c *dataClient) groups(names ...string) map[string]string {
	c.t.Helper()
	texts := map[string]string{}
	for _, group := range names {
		all, err := c.admin.FetchOffsets(c.timeoutCtx(), group)
		if err != nil || all.Error() != nil {
			c.t.Fatal(group, err, all.Error())
		}
		for _, o := range all.Sorted() {
			texts[group] += fmt.Sprintf("%s-%d at %d of epoch %d %q; ", o.Topic, o.Partition, o.At, o.LeaderEpoch, o.Metadata)
		}
		r := kmsg.NewPtrDescribeConfigsRequest()
		r.Resources = []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group},
		}
		configs, err := r.RequestWith(c.timeoutCtx(), c.client)
		if err != nil {
			c.t.Fatal(group, err)
		}
		for _, one := range configs.Resources[0].Configs {
			if one.Source == kmsg.ConfigSourceGroupConfig {
				texts[group] += fmt.Sprintf("%s=%s; ", one.Name, *one.Value)
			}
		}
	}
	return texts
}

// checkUnchanged reports each entry of want that is missing or different in got.
func checkUnchanged[T any](t *testing.T, what string, want, got map[string]T, equal func(a, b T) bool) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if now, ok := got[name]; !ok {
			t.Errorf("%s %s is missing; it was %v", what, name, want[name])
		} else if !equal(want[name], now) {
			t.Errorf("%s %s is\n%v, was\n%v", what, name, now, want[name])
		}
	}
}
