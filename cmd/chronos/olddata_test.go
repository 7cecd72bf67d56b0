package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/archivetest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// TestOldData opens what released servers have left when they were killed, each file of testdata
// named after the commit that wrote it, and lets the years pass in which its records are due. All
// that was acknowledged is there, and comes once, at its time.
//
// A change of a format gets a file of its own, from TestWriteOldData; those that are there stay.
func TestOldData(t *testing.T) {
	files, err := filepath.Glob(filepath.Join("testdata", "data-*.tar.zst"))
	if err != nil || len(files) == 0 {
		t.Fatal("there is no old data directory: ", err)
	}
	for _, file := range files {
		commit := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(file), "data-"), ".tar.zst")
		for name, lost := range map[string]string{"whole": "", "without its index": "index"} {
			t.Run(commit+" "+name, func(t *testing.T) {
				w := newOldWorld(t, file)
				if lost != "" {
					if err := os.RemoveAll(filepath.Join(w.dir, lost)); err != nil {
						t.Fatal(err)
					}
				}
				w.open()
				w.compare()
				w.repeat()
				w.end()
				w.pass()
			})
		}
	}
}

// oldWorld is a server of today on an old data directory. Its clock begins when the old server
// ended, so that nothing depends on when the test runs; the connections have the real one.
type oldWorld struct {
	*dataClient
	oldData
	dir   string
	clock *clock.Manual
	s     *server.Server
	want  map[string]int // how often readers of committed records see each value at the end
}

func newOldWorld(t *testing.T, file string) *oldWorld {
	t.Helper()
	dir := archivetest.Unpack(t, file)
	w := &oldWorld{dataClient: &dataClient{t: t}, dir: filepath.Join(dir, "data"), want: map[string]int{}}
	text, err := os.ReadFile(filepath.Join(dir, "written.json"))
	if err == nil {
		err = json.Unmarshal(text, &w.oldData)
	}
	if err != nil {
		t.Fatal(err)
	}
	if code, out, stderr := run(t, command(t, "log", "verify", "--data-dir", w.dir)); code != 0 {
		t.Errorf("log verify: exit %d\n%s%s", code, out, stderr)
	}
	w.clock = clock.NewManual(w.Stopped.Time())
	t.Cleanup(w.close)
	return w
}

func (w *oldWorld) open() {
	w.t.Helper()
	c := config.Default()
	c.DataDir, c.KafkaAddr, c.HTTPAddr = w.dir, "127.0.0.1:0", "127.0.0.1:0"
	c.JournalBytes = 64 << 20 // the least that the flag takes
	var err error
	w.s, err = server.Start(w.t.Context(), server.Options{Config: c, Clock: w.clock, BootID: "that of the test"})
	if err != nil || !w.s.AwaitCoordinators(w.t.Context()) {
		w.t.Fatalf("the server did not start: %v", err)
	}
	w.dataClient = newDataClient(w.t, w.s.KafkaAddr().String(), w.s.HTTPAddr().String())
}

func (w *oldWorld) close() {
	if w.s == nil {
		return
	}
	w.client.Close()
	if err := w.s.Close(); err != nil {
		w.t.Error(err)
	}
	w.s = nil
}

// compare holds what the server shows against what the old one did.
func (w *oldWorld) compare() {
	t := w.t
	text := func(a, b string) bool { return a == b }
	same(t, "topic", w.Topics, w.topics(), text)
	records, settled, latest := map[string][]string{}, map[string][]string{}, map[string]map[string]string{}
	for topic := range w.Records {
		records[topic], settled[topic] = w.lines(topic, kgo.ReadUncommitted()), w.lines(topic, kgo.ReadCommitted())
		for _, r := range w.records(topic, kgo.ReadCommitted()) {
			w.want[string(r.Value)]++
		}
	}
	if w.Records[topicPaused] == nil { // An older version shows nothing there before the end of the pause.
		for _, r := range w.records(topicPaused, kgo.ReadCommitted()) {
			w.want[string(r.Value)]++
		}
	}
	for topic := range w.Latest {
		latest[topic] = w.latest(topic)
	}
	same(t, "topic's records", w.Records, records, slices.Equal)
	same(t, "topic's committed records", w.Settled, settled, slices.Equal)
	same(t, "compacted topic", w.Latest, latest, maps.Equal)
	same(t, "group", w.Groups, w.groups(slices.Collect(maps.Keys(w.Groups))...), text)

	was, is := maps.Clone(w.Pending), w.pending()
	maps.DeleteFunc(was, func(_ string, one map[string]any) bool { return w.isHeld(one) })
	same(t, "pending record", was, is, func(was, is map[string]any) bool {
		for field := range was { // there may be more of them today
			if !reflect.DeepEqual(was[field], is[field]) {
				return false
			}
		}
		return true
	})
	for place, one := range is {
		if was[place] == nil && !w.isHeld(one) {
			t.Errorf("a record is pending that was not: %v", one)
		}
	}
}

// isHeld tells the plain records that a pause holds back, or has held back in an older version.
func (w *oldWorld) isHeld(pending map[string]any) bool {
	value, _ := pending["value"].(string)
	return slices.Contains(w.Held, value)
}

// send sends records as of the server's time, however long ago that is.
func (w *oldWorld) send(records ...*kgo.Record) {
	w.t.Helper()
	for _, r := range records {
		r.Timestamp = w.clock.Now()
	}
	w.dataClient.send(records...)
}

// repeat sends what the old server has acknowledged. Nothing of it may be stored again.
func (w *oldWorld) repeat() {
	for _, id := range w.IDs {
		w.send(dataRecord(id.Topic, 0, "again", batch.HeaderMessageID, id.ID))
	}
	if offset := w.produce(w.Sent); offset != w.Sent.Offset {
		w.t.Errorf("a batch that is sent again has offset %d, had %d", offset, w.Sent.Offset)
	}
}

// end ends what was open: transactions and a pause.
func (w *oldWorld) end() {
	for _, open := range w.Open {
		if was := w.groups(open.Name)[open.Name]; was != "" {
			w.t.Errorf("%s has committed %s before its end", open.Name, was)
		}
		r := kmsg.NewPtrEndTxnRequest()
		r.TransactionalID, r.ProducerID, r.ProducerEpoch, r.Commit = open.Name, open.ID, open.Epoch, open.Commit
		answer, err := r.RequestWith(w.within(), w.client)
		if err == nil {
			err = kerr.ErrorForCode(answer.ErrorCode)
		}
		if err != nil {
			w.t.Fatalf("end the transaction %s: %v", open.Name, err)
		}
		if open.Commit {
			w.want[open.Name] += 2 // one in each partition
		}
		want := ""
		if open.Commit {
			want = open.Offsets
		}
		for ctx := w.within(); w.groups(open.Name)[open.Name] != want; w.clock.Advance(time.Millisecond) {
			if ctx.Err() != nil { // its markers were on their way
				w.t.Fatalf("%s has committed %q, want %q", open.Name, w.groups(open.Name)[open.Name], want)
			}
		}
	}
	w.ask("POST", "/v1/topics/"+topicPaused+"/resume", "")
	for _, one := range w.Pending {
		if one["topic"] == topicPaused {
			w.want[one["value"].(string)]++
		}
	}
}

// dueRecord is a delivery that is to come.
type dueRecord struct {
	value string
	at    clock.UnixMs
}

// due returns the deliveries that are to come, in their order.
func (w *oldWorld) due() []dueRecord {
	w.t.Helper()
	var all []dueRecord
	for _, open := range w.Open {
		if open.Commit {
			all = append(all, dueRecord{open.Name + " later", clock.UnixMs(open.DueMs)})
		}
	}
	for _, one := range w.Pending {
		if one["topic"] != topicPaused {
			all = append(all, w.occurrences(one)...)
		}
	}
	slices.SortFunc(all, func(a, b dueRecord) int { return cmp.Compare(a.at, b.at) })
	return all
}

// occurrences are the deliveries of one record, by the rules of the manual. A daily one is the only
// cron.
func (w *oldWorld) occurrences(pending map[string]any) []dueRecord {
	w.t.Helper()
	number := func(of map[string]any, field string) int64 {
		n, _ := of[field].(float64)
		return int64(n)
	}
	rule, _ := pending["recurrence"].(map[string]any)
	position := strings.Split(pending["position"].(string), ".")
	came, err := strconv.ParseInt(position[2], 10, 64)
	if err != nil {
		w.t.Fatal(err)
	}
	next := dueRecord{pending["value"].(string), clock.UnixMs(number(pending, "due_ms"))}
	all := []dueRecord{next}
	for rule != nil {
		came++
		if rule["cron"] == "0 9 * * *" {
			zone, err := time.LoadLocation(rule["tz"].(string))
			if err != nil {
				w.t.Fatal(err)
			}
			next.at = clock.ToMs(next.at.Time().In(zone).AddDate(0, 0, 1))
		} else {
			next.at += clock.UnixMs(number(rule, "every_ms"))
		}
		count, until := number(rule, "count"), clock.UnixMs(number(rule, "until_ms"))
		if count > 0 && came >= count || until > 0 && next.at > until {
			break
		}
		all = append(all, next)
	}
	return all
}

// pass lets the time pass until nothing is pending, with a restart in between.
func (w *oldWorld) pass() {
	all := w.due()
	if len(all) < 20 {
		w.t.Fatalf("only %d deliveries are to come", len(all))
	}
	r := w.reader()
	for i, next := range all {
		if i == len(all)/2 {
			w.close()
			w.open()
			r = w.reader()
		}
		if wait := next.at.Sub(clock.ToMs(w.clock.Now())); wait > 0 {
			w.awaitPending(next)
			w.clock.Advance(wait)
		}
		w.want[next.value]++
		r.await(next)
	}
	// What is due last in each partition comes behind everything else.
	for topic, partitions := range map[string]int32{topicPaused: 1, topicIDs: 1, topicWaiting: 2, topicTransactions: 2} {
		for p := range partitions {
			last := dueRecord{fmt.Sprint("last of ", topic, p), clock.ToMs(w.clock.Now()) + 1}
			w.send(dataRecord(topic, p, last.value, batch.HeaderScheduleDelay, "1"))
			w.clock.Advance(time.Millisecond)
			w.want[last.value]++
			r.await(last)
		}
	}
	got := map[string]int{}
	for topic := range w.Records {
		for _, one := range w.records(topic, kgo.ReadCommitted()) {
			got[string(one.Value)]++
		}
	}
	for _, one := range w.records(topicPaused, kgo.ReadCommitted()) {
		got[string(one.Value)]++
	}
	if !maps.Equal(got, w.want) {
		w.t.Errorf("readers have seen, by value,\n%v, want\n%v", got, w.want)
	}
	for ctx := w.within(); len(w.list()) > 0; { // what was delivered last may still be on its way
		if ctx.Err() != nil {
			w.t.Fatalf("%v still wait", w.list())
		}
	}
}

// awaitPending waits until a delivery is planned: that of a recurring record is when the one before
// has come. A clock that moves in between makes an outage of it, after which some runs are left out.
func (w *oldWorld) awaitPending(next dueRecord) {
	w.t.Helper()
	for ctx := w.within(); ctx.Err() == nil; {
		for _, one := range w.list() {
			if one["key"] == "key of "+next.value && one["due_ms"] == float64(next.at) {
				return
			}
		}
	}
	w.t.Fatalf("%q is not pending for %v", next.value, next.at.Time())
}

// oldReader reads what comes.
type oldReader struct {
	w    *oldWorld
	cl   *kgo.Client
	seen map[dueRecord]clock.UnixMs // when each delivery came, by what it was due for
}

func (w *oldWorld) reader() *oldReader {
	cl := w.connect(kgo.ConsumeTopics(topicPaused, topicIDs, topicWaiting, topicTransactions),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	return &oldReader{w, cl, map[dueRecord]clock.UnixMs{}}
}

// poll waits for the next records. A schedule that was about to sleep while the clock was moved
// sleeps for a second more, as when a machine was suspended; so time goes on for who waits.
func (r *oldReader) poll(ctx context.Context) kgo.Fetches {
	for {
		moment, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		fetches := r.cl.PollFetches(moment)
		cancel()
		if fetches.NumRecords() > 0 || ctx.Err() != nil || !errors.Is(fetches.Err(), context.DeadlineExceeded) {
			return fetches
		}
		r.w.clock.Advance(time.Second)
	}
}

// await waits until the record is delivered, which must not be before its time.
func (r *oldReader) await(next dueRecord) {
	t := r.w.t
	t.Helper()
	for ctx := r.w.within(); r.seen[next] == 0; {
		fetches := r.poll(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("%q, due at %v, does not come: %v", next.value, next.at.Time(), err)
		}
		fetches.EachRecord(func(one *kgo.Record) {
			for _, h := range one.Headers {
				if h.Key != batch.HeaderScheduledFor {
					continue
				}
				at, err := strconv.ParseInt(string(h.Value), 10, 64)
				if err != nil {
					t.Fatal(err)
				}
				r.seen[dueRecord{string(one.Value), clock.UnixMs(at)}] = clock.ToMs(one.Timestamp)
			}
		})
	}
	if came := r.seen[next]; came < next.at || came > clock.ToMs(r.w.clock.Now()) {
		t.Errorf("%q, due at %v, came at %v, and it is %v", next.value, next.at.Time(), came.Time(), r.w.clock.Now())
	}
}
