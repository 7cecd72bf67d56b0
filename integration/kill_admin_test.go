package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// Parameters of TestKillDuringAdminOps.
const (
	adminRecords     = 3000
	adminPartitions  = 3
	adminConcurrency = 8
	adminKills       = 4 // while records are cancelled, and as many while they are moved
)

// adminRecord is a pending record and the known outcome of cancelling it.
type adminRecord struct {
	value, path string
	requested   bool // A cancellation was sent.
	cancelled   bool // The server confirmed the cancellation.
	unclear     bool // A response was lost, so the record may be cancelled.
}

// TestKillDuringAdminOps kills the server repeatedly while operators cancel every other record, and
// then while they make the remaining records due now. A record with a confirmed cancellation must
// never be delivered. A record that was not cancelled must be delivered exactly once.
func TestKillDuringAdminOps(t *testing.T) {
	harness.Parallel(t)
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()
	s := harness.Start(t, harness.Options{})
	topic := createTopic(t, s.Addr(), adminPartitions)
	scheduleAdminRecords(t, s.Addr(), topic)
	o := &operators{t: t, addr: s.HTTPAddr(), topic: topic}
	all := o.list(ctx)
	for len(all) != adminRecords { // The list can lag briefly behind the acknowledgements.
		if ctx.Err() != nil {
			t.Fatalf("%d records are pending, want %d", len(all), adminRecords)
		}
		all = o.list(ctx)
	}

	killsDuring(t, s, rng, len(all)/2, func(responded func()) error {
		return o.cancelEveryOther(ctx, all, responded)
	})
	pages := 2 * adminKills // The move takes this many requests, or more if a response is lost.
	killsDuring(t, s, rng, pages, func(responded func()) error {
		return o.moveAll(ctx, adminRecords/2/pages, responded)
	})
	checkAdminRecords(t, all, readAllValues(t, s.Addr(), topic, expectedAtLeast(all)))
	s.Restart()
	o.mustBeEmpty(ctx)
	checkAdminRecords(t, all, readAllValues(t, s.Addr(), topic, expectedAtLeast(all)))
}

// scheduleAdminRecords schedules records an hour ahead, so that none falls due by itself.
func scheduleAdminRecords(t *testing.T, addr, topic string) {
	t.Helper()
	cl := newClient(t, addr, kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	records := make([]*kgo.Record, adminRecords)
	for i := range records {
		records[i] = &kgo.Record{
			Partition: int32(i % adminPartitions), Value: strconv.AppendInt(nil, int64(i), 10),
			Key:     strconv.AppendInt(nil, int64(i), 10),
			Headers: []kgo.RecordHeader{{Key: headerDelay, Value: fmt.Appendf(nil, "%dms", 3_600_000+i)}},
		}
	}
	produceSync(t, cl, records...)
}

// killsDuring runs work and kills the server adminKills times, each after a random number of
// responses. work must call responded for each response, about expected times in total.
func killsDuring(
	t *testing.T, s *harness.Server, rng *rand.Rand, expected int, work func(responded func()) error,
) {
	t.Helper()
	responses := make(chan struct{}) // unbuffered, so that work blocks during a restart
	over := make(chan struct{})
	defer close(over)
	done := make(chan error, 1)
	// The loop below waits for this goroutine.
	go func() {
		done <- work(func() {
			select {
			case responses <- struct{}{}:
			case <-over: // killsDuring has returned.
			}
		})
	}()
	kills := 0
	next := 1 + rng.IntN(max(expected/adminKills, 1))
	for {
		select {
		case err := <-done:
			if err != nil {
				t.Fatal(err)
			}
			if kills < adminKills {
				t.Fatalf("invalid run: it was over after %d kills", kills)
			}
			return
		case <-responses:
			next--
			if next == 0 && kills < adminKills {
				s.Restart()
				kills++
				next = 1 + rng.IntN(max(expected/adminKills/2, 1))
			}
		}
	}
}

// operators is an HTTP API client that retries requests across server restarts.
type operators struct {
	t           *testing.T
	addr, topic string
	client      http.Client
}

// once sends one request. ok is false if the response was lost or the server is unavailable.
func (o *operators) once(
	ctx context.Context, method, path, body string, into any,
) (ok bool, err error) {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+o.addr+path, strings.NewReader(body))
	if err != nil {
		return false, err
	}
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	response, err := o.client.Do(r)
	if err != nil {
		return false, ctx.Err()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return false, ctx.Err()
	case response.StatusCode == http.StatusServiceUnavailable: // The server is starting.
		return false, ctx.Err()
	case response.StatusCode != http.StatusOK:
		return false, fmt.Errorf("%s %s: %d %s", method, path, response.StatusCode, text)
	}
	return true, json.Unmarshal(text, into)
}

// retry repeats a request until it gets a response. lost reports whether an earlier attempt failed.
func (o *operators) retry(
	ctx context.Context, method, path, body string, into any,
) (lost bool, err error) {
	for {
		ok, err := o.once(ctx, method, path, body, into)
		if ok || err != nil {
			return lost, err
		}
		lost = true
		select {
		case <-ctx.Done():
		case <-time.After(clientRetry):
		}
	}
}

// list returns all pending records of the topic.
func (o *operators) list(ctx context.Context) (all []*adminRecord) {
	o.t.Helper()
	cursor := ""
	for {
		var page struct {
			Schedules []struct {
				Topic     string
				Partition int32
				Position  string
				Key       string
			}
			NextCursor string `json:"next_cursor"`
		}
		path := "/v1/schedules?limit=1000&topic=" + o.topic
		if cursor != "" {
			path += "&cursor=" + cursor
		}
		if _, err := o.retry(ctx, "GET", path, "", &page); err != nil {
			o.t.Fatal(err)
		}
		for _, one := range page.Schedules {
			all = append(all, &adminRecord{
				value: one.Key,
				path:  fmt.Sprintf("/v1/schedules/%s/%d/%s", one.Topic, one.Partition, one.Position),
			})
		}
		if cursor = page.NextCursor; cursor == "" {
			return all
		}
	}
}

func (o *operators) mustBeEmpty(ctx context.Context) {
	o.t.Helper()
	if all := o.list(ctx); len(all) > 0 {
		o.t.Errorf("%d records are still pending, such as %s", len(all), all[0].path)
	}
}

// cancelEveryOther cancels every other record, several at a time.
func (o *operators) cancelEveryOther(ctx context.Context, all []*adminRecord, responded func()) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(adminConcurrency)
	for i, one := range all {
		if i%2 == 0 {
			continue
		}
		group.Go(func() error {
			var resp struct{ Done bool }
			lost, err := o.retry(ctx, "DELETE", one.path, "", &resp)
			if err != nil {
				return err
			}
			one.requested, one.cancelled, one.unclear = true, resp.Done, lost && !resp.Done
			responded()
			return nil
		})
	}
	return group.Wait()
}

// moveAll makes all pending records due now, page by page.
func (o *operators) moveAll(ctx context.Context, limit int, responded func()) error {
	body := map[string]any{"topic": o.topic, "in": "0", "limit": limit}
	for {
		text, err := json.Marshal(body)
		if err != nil {
			return err
		}
		var resp struct {
			DueMs      int64  `json:"due_ms"`
			NextCursor string `json:"next_cursor"`
		}
		if _, err := o.retry(ctx, "POST", "/v1/schedules/move", string(text), &resp); err != nil {
			return err
		}
		responded()
		if resp.NextCursor == "" {
			return nil
		}
		delete(body, "in")
		body["due"], body["cursor"] = resp.DueMs, resp.NextCursor
	}
}

// expectedAtLeast is how many records must be delivered.
func expectedAtLeast(all []*adminRecord) (n int) {
	for _, one := range all {
		if !one.cancelled && !one.unclear {
			n++
		}
	}
	return n
}

// readAllValues waits until the topic has the given minimum of records, and returns the count of
// each value.
func readAllValues(t *testing.T, addr, topic string, least int) map[string]int {
	t.Helper()
	admin := kadm.NewClient(newClient(t, addr))
	ctx := testContext(t)
	for {
		ends, err := admin.ListEndOffsets(ctx, topic)
		if err != nil || ends.Error() != nil {
			t.Fatalf("list end offsets: %v, %v", err, ends.Error())
		}
		total := 0
		ends.Each(func(o kadm.ListedOffset) { total += int(o.Offset) })
		if total < least {
			select {
			case <-ctx.Done():
				t.Fatalf("%d records were delivered, want %d or more", total, least)
			case <-time.After(clientRetry):
			}
			continue
		}
		values := map[string]int{}
		for _, r := range consume(t, addr, topic, total) {
			values[string(r.Value)]++
		}
		return values
	}
}

// checkAdminRecords compares the deliveries with the outcomes of the cancellations.
func checkAdminRecords(t *testing.T, all []*adminRecord, delivered map[string]int) {
	t.Helper()
	unclear := 0
	for _, one := range all {
		n := delivered[one.value]
		delete(delivered, one.value)
		switch {
		case one.unclear && n <= 1:
			unclear++
		case one.cancelled && n != 0:
			t.Errorf("record %s was cancelled, and delivered %d times", one.value, n)
		case !one.cancelled && n != 1:
			t.Errorf("record %s was delivered %d times; asked to cancel it: %v", one.value, n, one.requested)
		}
	}
	if len(delivered) > 0 {
		t.Errorf("delivered but never produced: %v", delivered)
	}
	t.Logf("%d cancellations lost their response", unclear)
}
