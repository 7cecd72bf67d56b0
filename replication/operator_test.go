package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// send appends a record with headers given as name, value, name, value.
func (n *node) send(p *partition.Partition, key, value string, headers ...string) {
	n.t.Helper()
	now := clock.ToMs(n.clock.Now())
	b := batch.NewBuilder(batch.BuilderOptions{
		BaseTimestamp: now, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	})
	f := batch.RecordFields{TimestampMs: now, Key: []byte(key), Value: []byte(value)}
	for i := 0; i < len(headers); i += 2 {
		f.Headers = append(f.Headers, batch.Header{Key: headers[i], Value: []byte(headers[i+1])})
	}
	if err := b.Append(f); err != nil {
		n.t.Fatal(err)
	}
	raw, err := b.Build(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	if _, err := p.Append(context.Background(), raw, partition.AppendOptions{}); err != nil {
		n.t.Fatal(err)
	}
}

// list returns all records that match f, reading pages of the given size.
func (n *node) list(f pending.Filter, limit int) (all []pending.Record) {
	n.t.Helper()
	f.Limit = limit
	for range 1000 {
		page, next, err := unpack(n.ListPending(context.Background(), f))
		if err != nil {
			n.t.Fatal(err)
		}
		if len(page) > limit {
			n.t.Fatalf("a page of %d has %d", limit, len(page))
		}
		all = append(all, page...)
		if next == "" {
			return all
		}
		f.Cursor = next
	}
	n.t.Fatal("the list never ends")
	return nil
}

func positions(all []pending.Record) (out []string) {
	for _, r := range all {
		out = append(out, fmt.Sprintf("%s-%d/%s", r.Topic, r.Partition, r.Position))
	}
	return out
}

func (n *node) execute(verb pending.Op, r pending.Record, due timer.UnixMs) pending.Result {
	n.t.Helper()
	res, err := n.Execute(context.Background(), pending.Command{
		Op: verb, Topic: r.Topic, Partition: r.Partition, Position: r.Position, Due: due,
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return res
}

// stageMany stages 31 records in two topics.
func stageMany(t *testing.T) *node {
	n := startNode(t)
	other, err := n.CreateTopic(TopicSpec{Name: "a", Partitions: 3, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		p, err := n.Partition(other.ID, int32(i))
		if err != nil {
			t.Fatal(err)
		}
		for j := range 10 * i {
			n.send(p, "k"+strconv.Itoa(j%3), "v", batch.HeaderScheduleDelay, strconv.Itoa(1000+j%7))
		}
	}
	n.send(n.part(), "key", "value", batch.HeaderScheduleDelay, "60000", "mine", "x",
		batch.HeaderScheduleID, "one")
	n.idle()
	return n
}

func TestPendingIsListedInPages(t *testing.T) {
	n, want := stageMany(t), 31
	all := n.list(pending.Filter{Partition: -1}, 1000)
	if len(all) != want {
		t.Fatalf("%d are listed, want %d", len(all), want)
	}
	for i, r := range all[1:] {
		if b := all[i]; b.Topic == r.Topic && b.Partition == r.Partition && b.Due > r.Due {
			t.Fatalf("%v is before %v", b, r)
		}
	}
	for _, limit := range []int{1, 3, 7, 29} {
		if got := n.list(pending.Filter{Partition: -1}, limit); !slices.Equal(positions(got),
			positions(all)) {
			t.Fatalf("in pages of %d: %v, want %v", limit, positions(got), positions(all))
		}
	}
	for _, limit := range []int{1, 4, 1000} {
		if got := n.list(pending.Filter{Topic: "a", Partition: 2, Key: []byte("k1")}, limit); len(got) != 7 {
			t.Fatalf("%d have the key", len(got))
		}
	}
	now := clock.ToMs(n.clock.Now())
	f := pending.Filter{Partition: -1, DueFrom: now + 1002, DueTo: now + 1004}
	for _, r := range n.list(f, 2) {
		if r.Due < f.DueFrom || r.Due >= f.DueTo {
			t.Fatalf("%v is not in the range", r)
		}
		want--
	}
	if want != 31-9 {
		t.Fatalf("%d are not in the range", want)
	}
	named := n.list(pending.Filter{Partition: -1, ID: "one"}, 10)
	if len(named) != 1 || named[0].ID != "one" || string(named[0].Key) != "key" || named[0].Bytes != 8 {
		t.Fatalf("named: %+v", named)
	}
	got, err := n.GetPending("t", 0, named[0].Position)
	if err != nil || string(got.Value) != "value" || len(got.Headers) != 3 || got.Headers[1].Key != "mine" {
		t.Fatalf("%+v, %v", got, err)
	}
}

func TestPendingIsRestrictedToAllowedTopics(t *testing.T) {
	n := stageMany(t)
	for topic, want := range map[string]int64{"a": 30, "t": 1, "none": 0} {
		allows := func(name string) bool { return name == topic }
		listed := n.list(pending.Filter{Partition: -1, Allows: allows}, 7)
		counts, _, countErr := n.CountAllowedPending(t.Context(), "", allows)
		h, err := n.PendingHistogram(t.Context(), "", allows, 0)
		counted := int64(0)
		for _, c := range counts {
			counted += c.Pending
		}
		if int64(len(listed)) != want || counted != want || h.Pending != want || countErr != nil || err != nil {
			t.Errorf("topic %s: listed %d, counted %d (%v), histogram %d (%v); want %d",
				topic, len(listed), counted, countErr, h.Pending, err, want)
		}
	}
}

func TestPendingIsCounted(t *testing.T) {
	n := stageMany(t)
	now := clock.ToMs(n.clock.Now())
	counts, err := n.CountPending(context.Background(), "")
	if err != nil || len(counts) != 3 || counts[1].Pending != 20 || counts[2].Topic != "t" ||
		counts[2].NextDue != now+60_000 {
		t.Fatalf("counts %+v, %v", counts, err)
	}
	for _, scans := range []int{0, 3, 8, pending.ScanMax} { // The summaries know so few records without a scan.
		h, err := pending.CountByDue(context.Background(), n, "", now, scans)
		if err != nil {
			t.Fatal(err)
		}
		sum, estimated := int64(0), int64(0)
		for _, b := range h.Buckets {
			sum, estimated = sum+b.Pending, estimated+b.Estimated
		}
		if sum != 31 || h.Pending != 31 || estimated != h.Estimated || h.Estimated != 0 {
			t.Fatalf("histogram %+v of %d", h, scans)
		}
		// 1000 ms is within a second, 1001 to 1006 and 60000 ms are within a minute.
		if h.Buckets[1].Pending != 2+3 || h.Buckets[2].Pending != 26 {
			t.Fatalf("histogram %+v", h)
		}
	}
}

func TestInvalidPendingRequests(t *testing.T) {
	n := startNode(t)
	n.send(n.part(), "k", "v", batch.HeaderScheduleDelay, "1000")
	n.idle()
	ctx := context.Background()
	_, err1 := n.ListPending(ctx, pending.Filter{Partition: -1, Limit: 0})
	_, err2 := n.ListPending(ctx, pending.Filter{Partition: -1, Limit: 1, Cursor: "rubbish"})
	_, err3 := n.ListPending(ctx, pending.Filter{Topic: "none", Partition: -1, Limit: 1})
	_, err4 := n.ListPending(ctx, pending.Filter{Topic: "t", Partition: 1, Limit: 1})
	_, err5 := n.GetPending("t", 0, entry.Position{Epoch: 1, Offset: 99})
	_, err6 := n.GetPending("none", 0, entry.Position{})
	_, err7 := n.CountPending(ctx, "none")
	_, err8 := n.PendingHistogram(ctx, "none", nil, 0)
	_, err9 := n.Execute(ctx, pending.Command{
		Op: pending.Cancel, Topic: "t", Partition: 7,
	})
	err10 := n.PauseTopic(ctx, "none", true)
	r := n.list(pending.Filter{Partition: -1}, 10)[0]
	_, err11 := n.Execute(ctx, pending.Command{
		Op: pending.Move, Topic: "t", Partition: 0, Position: r.Position, Due: 1 << 60,
	})
	for i, c := range []struct{ got, want error }{
		{err1, pending.ErrBadFilter},
		{err2, pending.ErrBadCursor},
		{err3, metadata.ErrUnknownTopic},
		{err4, partition.ErrUnknownPartition},
		{err5, pending.ErrNotPending},
		{err6, metadata.ErrUnknownTopic},
		{err7, metadata.ErrUnknownTopic},
		{err8, metadata.ErrUnknownTopic},
		{err9, partition.ErrUnknownPartition},
		{err10, metadata.ErrUnknownTopic},
		{err11, pending.ErrInvalidDue},
	} {
		if !errors.Is(c.got, c.want) {
			t.Errorf("%d: %v, want %v", i+1, c.got, c.want)
		}
	}
}

func TestOperatorCommandsSurviveACrash(t *testing.T) {
	n := startNode(t)
	for i := range 5 {
		n.send(n.part(), "k", "v"+strconv.Itoa(i), batch.HeaderScheduleDelay, strconv.Itoa(10_000+i))
	}
	n.send(n.part(), "k", "again", batch.HeaderScheduleDelay, "20000",
		batch.HeaderScheduleEvery, "5000", batch.HeaderScheduleID, "r")
	n.idle()
	now := clock.ToMs(n.clock.Now())
	all := n.list(pending.Filter{Topic: "t", Partition: 0}, 10)
	for _, c := range []struct {
		verb pending.Op
		r    int
		due  timer.UnixMs
		done bool
	}{
		{pending.Cancel, 0, 0, true},
		{pending.Cancel, 0, 0, false},
		{pending.Move, 0, now + 1, false},
		{pending.Move, 1, now + 60_000, true},
		{pending.Move, 1, now + 60_000, true}, // idempotent
		{pending.Now, 2, 0, true},
		{pending.Move, 5, now + 22_000, true},
	} {
		if got := n.execute(c.verb, all[c.r], c.due); got.Done != c.done || got.Done == (got.Reason != "") {
			t.Fatalf("%+v: %+v", c, got)
		}
	}
	n.powerCut()
	n.idle()
	n.wantValues("v2")
	if got := n.execute(pending.Now, all[2], 0); got.Done {
		t.Fatal("a delivered record was delivered again")
	}
	n.clock.Advance(22 * time.Second)
	n.idle()
	n.wantValues("v2", "v3", "v4", "again")
	left := n.list(pending.Filter{Topic: "t", Partition: 0}, 10)
	if len(left) != 2 || left[0].ID != "r" || left[0].Due != now+25_000 || left[1].Due != now+60_000 {
		t.Fatalf("left: %+v", left)
	}
	// A recurring record is cancelled by any of its positions.
	if got := n.execute(pending.Move, all[5], now+30_000); got.Done {
		t.Fatal("an occurrence that was delivered is moved")
	}
	if got := n.execute(pending.Cancel, all[5], 0); !got.Done {
		t.Fatalf("%+v", got)
	}
	n.powerCut()
	n.clock.Advance(time.Hour)
	n.idle()
	n.wantValues("v2", "v3", "v4", "again", "v1")
}

func TestPauseOfATopicSurvivesACrash(t *testing.T) {
	n := startNode(t)
	ctx := context.Background()
	for range 2 {
		if err := n.PauseTopic(ctx, "t", true); err != nil {
			t.Fatal(err)
		}
	}
	n.powerCut()
	n.send(n.part(), "k", "soon", batch.HeaderScheduleDelay, "10")
	n.send(n.part(), "k", "now", batch.HeaderScheduleTs, "1000000000000")
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantValues()
	counts, err := n.CountPending(context.Background(), "t")
	if err != nil || len(counts) != 1 || !counts[0].Paused || counts[0].Pending != 2 {
		t.Fatalf("%+v, %v", counts, err)
	}
	if err := n.PauseTopic(ctx, "t", false); err != nil {
		t.Fatal(err)
	}
	n.idle()
	n.wantValues("now", "soon")
}

// Several goroutines send commands while records are being delivered.
func TestOperatorCommandsDuringDeliveries(t *testing.T) {
	dir := t.TempDir()
	m, err := Open(Options{DataDir: dir, OnFailure: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	n := &node{t: t, Manager: m, clock: clock.NewManual(time.Now())}
	n.topic, err = n.CreateTopic(TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	const records = 60
	p := n.part()
	for i := range records {
		due := clock.ToMs(time.Now()) + 50 + timer.UnixMs(i)
		n.send(p, "k", strconv.Itoa(i), batch.HeaderScheduleTs, strconv.FormatInt(int64(due), 10))
	}
	ctx, stop := context.WithTimeout(context.Background(), testenv.Patience)
	defer stop()
	gone := n.cancelAll(ctx, records)
	for _, pause := range []bool{true, false} {
		if err := m.PauseTopic(ctx, "t", pause); err != nil {
			t.Fatal(err)
		}
	}
	shown := n.values()
	for w := progress.NewWatcher(); len(shown) < records-len(gone); shown = n.values() {
		p.Watch(w, batch.Offset(len(shown)))
		select {
		case <-w.C():
		case <-ctx.Done():
			t.Fatalf("%d are shown and %d cancelled, of %d", len(shown), len(gone), records)
		}
	}
	if len(shown)+len(gone) != records {
		t.Errorf("%d are shown and %d cancelled, of %d", len(shown), len(gone), records)
	}
	for _, v := range shown {
		if gone[v] {
			t.Errorf("%s was cancelled and is shown", v)
		}
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

// cancelAll tries to cancel each record three times, using four goroutines. It returns the values
// of the cancelled records.
func (n *node) cancelAll(ctx context.Context, records int) map[string]bool {
	t, epoch := n.t, n.part().LeaderEpoch()
	cancelled := make(chan string, 3*records)
	done := make(chan struct{})
	for w := range 4 {
		go func() { // ends when it has tried all of its records
			defer func() { done <- struct{}{} }()
			for i := w; i < records; i += 4 {
				at := entry.Position{Epoch: epoch, Offset: timer.Offset(i)}
				for range 3 {
					res, err := n.Execute(ctx, pending.Command{
						Op: pending.Cancel, Topic: "t", Partition: 0, Position: at,
					})
					if err != nil {
						t.Error(err)
						return
					}
					if res.Done {
						cancelled <- strconv.Itoa(i)
					}
				}
			}
		}()
	}
	for range 4 {
		<-done
	}
	close(cancelled)
	gone := map[string]bool{}
	for v := range cancelled {
		if gone[v] {
			t.Errorf("%s was cancelled twice", v)
		}
		gone[v] = true
	}
	return gone
}

func unpack(page pending.Page, err error) ([]pending.Record, string, error) {
	return page.Records, page.Next, err
}
