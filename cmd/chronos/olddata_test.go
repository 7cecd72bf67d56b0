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
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// oldVersions has the version of each archive, by the commit that wrote it.
var oldVersions = map[string]archivetest.Version{
	"13abde0": {Format: 2},
	"0f6a219": {Format: 3},
	"10feccf": {Format: 4},
	"37bb01b": {Format: 4},
	"65959b8": {Format: 4},
	"2d68c95": {Format: unreplayedFormat},           // version 0.5.0
	"6dbec8c": {Format: unreplayedFormat, Level: 7}, // version 0.7.0
}

// Version 0.5.0 wrote unreplayedFormat only for a directory with files in unreplayed/.
const unreplayedFormat = 7

// TestOldData opens data directories that released servers left when they were killed, and advances
// the clock through the years in which their records are due. Every acknowledged record must be
// present and must be delivered once, at its due time.
//
// Each archive in testdata is named after the commit that wrote it. After a format change, add an
// archive with TestWriteOldData and keep the existing ones.
func TestOldData(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	files, err := filepath.Glob(filepath.Join("testdata", "data-*.tar.zst"))
	if err != nil || len(files) == 0 {
		t.Fatal("there is no old data directory: ", err)
	}
	for _, file := range files {
		commit := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(file), "data-"), ".tar.zst")
		for name, lost := range map[string]string{"whole": "", "without its index": "index"} {
			t.Run(commit+" "+name, func(t *testing.T) {
				t.Parallel()
				w, version := newOldFixture(t, file), oldVersions[commit]
				version.Expect(t, w.dir)
				if lost != "" {
					if err := os.RemoveAll(filepath.Join(w.dir, lost)); err != nil {
						t.Fatal(err)
					}
				}
				w.open()
				w.compare()
				if version.Format == unreplayedFormat {
					w.expectReplayed()
				}
				w.sendDuplicates()
				w.endTxnsAndResume()
				w.deliverAll()
				w.close()
				archivetest.ExpectRaised(t, w.dir)
			})
		}
	}
}

// oldFixture runs the current server on an old data directory. Its clock starts at the time when
// the old server stopped, so the result does not depend on when the test runs. The connections use
// the real clock.
type oldFixture struct {
	*dataClient
	oldData
	dir   string
	clock *clock.Manual
	s     *server.Server
	want  map[string]int // how many times a read_committed consumer must see each value at the end
}

func newOldFixture(t *testing.T, file string) *oldFixture {
	t.Helper()
	dir := archivetest.Unpack(t, file)
	w := &oldFixture{dataClient: &dataClient{t: t}, dir: filepath.Join(dir, "data"), want: map[string]int{}}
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

func (w *oldFixture) open() {
	w.t.Helper()
	c := config.Default()
	c.DataDir, c.KafkaAddr, c.HTTPAddr = w.dir, "127.0.0.1:0", "127.0.0.1:0"
	c.JournalBytes = 64 << 20 // the minimum of --journal-size
	var err error
	w.s, err = server.Start(w.t.Context(), server.Options{Config: c, Clock: w.clock, BootID: "that of the test"})
	if err != nil || !w.s.AwaitCoordinators(w.t.Context()) {
		w.t.Fatalf("the server did not start: %v", err)
	}
	w.dataClient = newDataClient(w.t, w.s.KafkaAddr().String(), w.s.HTTPAddr().String())
}

func (w *oldFixture) close() {
	if w.s == nil {
		return
	}
	w.client.Close()
	if err := w.s.Close(); err != nil {
		w.t.Error(err)
	}
	w.s = nil
}

// compare checks that the server reports the same state as the old server did.
func (w *oldFixture) compare() {
	t := w.t
	text := func(a, b string) bool { return a == b }
	checkUnchanged(t, "topic", w.Topics, w.topics(), text)
	records, settled, latest := map[string][]string{}, map[string][]string{}, map[string]map[string]string{}
	for topic := range w.Records {
		records[topic], settled[topic] = w.lines(topic, kgo.ReadUncommitted()), w.lines(topic, kgo.ReadCommitted())
		for _, r := range w.records(topic, kgo.ReadCommitted()) {
			w.want[string(r.Value)]++
		}
	}
	if w.Records[topicPaused] == nil { // An older version exposes no records there until the topic is resumed.
		for _, r := range w.records(topicPaused, kgo.ReadCommitted()) {
			w.want[string(r.Value)]++
		}
	}
	for topic := range w.Latest {
		latest[topic] = w.latest(topic)
	}
	checkUnchanged(t, "topic's records", w.Records, records, slices.Equal)
	checkUnchanged(t, "topic's committed records", w.Settled, settled, slices.Equal)
	checkUnchanged(t, "compacted topic", w.Latest, latest, maps.Equal)
	checkUnchanged(t, "group", w.Groups, w.groups(slices.Collect(maps.Keys(w.Groups))...), text)

	was, is := maps.Clone(w.Pending), w.pending()
	maps.DeleteFunc(was, func(_ string, one map[string]any) bool { return w.isHeld(one) })
	checkUnchanged(t, "pending record", was, is, func(was, is map[string]any) bool {
		for field := range was { // The current server may return additional fields.
			if !reflect.DeepEqual(was[field], is[field]) {
				return false
			}
		}
		return true
	})
	for key, one := range is {
		if was[key] == nil && !w.isHeld(one) {
			t.Errorf("unexpected pending record: %v", one)
		}
	}
}

// expectReplayed checks that the start has emptied unreplayed/, and has lowered the format again.
func (w *oldFixture) expectReplayed() {
	w.t.Helper()
	left, err := filepath.Glob(filepath.Join(w.dir, "unreplayed", "*"))
	if err != nil || len(left) > 0 {
		w.t.Errorf("after the start, the directory has the files %q: %v", left, err)
	}
}

// isHeld reports whether pending is a plain record that a pause holds back, or held back in an
// older version.
func (w *oldFixture) isHeld(pending map[string]any) bool {
	value, _ := pending["value"].(string)
	return slices.Contains(w.Held, value)
}

// send produces records with timestamps from the server's clock, which may be far in the past.
func (w *oldFixture) send(records ...*kgo.Record) {
	w.t.Helper()
	for _, r := range records {
		r.Timestamp = w.clock.Now()
	}
	w.dataClient.send(records...)
}

// sendDuplicates resends message IDs and a batch that the old server acknowledged. The server must
// deduplicate all of them.
func (w *oldFixture) sendDuplicates() {
	for _, id := range w.IDs {
		w.send(dataRecord(id.Topic, 0, "again", batch.HeaderMessageID, id.ID))
	}
	if offset := w.produce(w.Sent); offset != w.Sent.Offset {
		w.t.Errorf("a batch that is sent again has offset %d, had %d", offset, w.Sent.Offset)
	}
}

// endTxnsAndResume ends the open transactions and resumes the paused topic.
func (w *oldFixture) endTxnsAndResume() {
	for _, open := range w.Open {
		if was := w.groups(open.Name)[open.Name]; was != "" {
			w.t.Errorf("%s has committed offsets %s before its transaction ended", open.Name, was)
		}
		r := kmsg.NewPtrEndTxnRequest()
		r.TransactionalID, r.ProducerID, r.ProducerEpoch, r.Commit = open.Name, open.ID, open.Epoch, open.Commit
		result, err := r.RequestWith(w.timeoutCtx(), w.client)
		if err == nil {
			err = kerr.ErrorForCode(result.ErrorCode)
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
		for ctx := w.timeoutCtx(); w.groups(open.Name)[open.Name] != want; w.clock.Advance(time.Millisecond) {
			if ctx.Err() != nil { // The loop waits for the transaction markers.
				w.t.Fatalf("%s has committed %q, want %q", open.Name, w.groups(open.Name)[open.Name], want)
			}
		}
	}
	w.request("POST", "/v1/topics/"+topicPaused+"/resume", "")
	for _, one := range w.Pending {
		if one["topic"] == topicPaused {
			w.want[one["value"].(string)]++
		}
	}
}

// dueRecord is an expected delivery.
type dueRecord struct {
	value string
	at    clock.UnixMs
}

// due returns the expected deliveries, sorted by due time.
func (w *oldFixture) due() []dueRecord {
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

// occurrences computes the deliveries of one record from the documented rules. It supports only
// the cron expressions of the test data.
func (w *oldFixture) occurrences(pending map[string]any) []dueRecord {
	w.t.Helper()
	number := func(of map[string]any, field string) int64 {
		n, _ := of[field].(float64)
		return int64(n)
	}
	rule, _ := pending["recurrence"].(map[string]any)
	position := strings.Split(pending["position"].(string), ".")
	delivered, err := strconv.ParseInt(position[2], 10, 64)
	if err != nil {
		w.t.Fatal(err)
	}
	next := dueRecord{pending["value"].(string), clock.UnixMs(number(pending, "due_ms"))}
	all := []dueRecord{next}
	for rule != nil {
		delivered++
		switch rule["cron"] {
		case "0 9 L * *":
			next.at = clock.ToMs(next.at.Time().AddDate(0, 0, 1).AddDate(0, 1, -1))
		case "0 9 * * *":
			zone, err := time.LoadLocation(rule["tz"].(string))
			if err != nil {
				w.t.Fatal(err)
			}
			next.at = clock.ToMs(next.at.Time().In(zone).AddDate(0, 0, 1))
		default:
			next.at += clock.UnixMs(number(rule, "every_ms"))
		}
		count, until := number(rule, "count"), clock.UnixMs(number(rule, "until_ms"))
		if count > 0 && delivered >= count || until > 0 && next.at > until {
			break
		}
		all = append(all, next)
	}
	return all
}

// deliverAll advances the clock until no record is pending, and restarts the server halfway.
func (w *oldFixture) deliverAll() {
	all := w.due()
	if len(all) < 20 {
		w.t.Fatalf("only %d deliveries are expected", len(all))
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
	// Schedule a final record in each partition. It is delivered after all other records there.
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
	for ctx := w.timeoutCtx(); len(w.list()) > 0; { // The last delivery may still be listed as in progress.
		if ctx.Err() != nil {
			w.t.Fatalf("records are still pending: %v", w.list())
		}
	}
}

// awaitPending waits until a delivery is scheduled. An occurrence of a recurring record is
// scheduled only after the previous one is delivered. Advancing the clock before that looks like an
// outage, after which the server skips occurrences.
func (w *oldFixture) awaitPending(next dueRecord) {
	w.t.Helper()
	for ctx := w.timeoutCtx(); ctx.Err() == nil; {
		for _, one := range w.list() {
			if one["key"] == "key of "+next.value && one["due_ms"] == float64(next.at) {
				return
			}
		}
	}
	w.t.Fatalf("%q is not pending for %v", next.value, next.at.Time())
}

// oldReader consumes the delivered records.
type oldReader struct {
	w    *oldFixture
	cl   *kgo.Client
	seen map[dueRecord]clock.UnixMs // the actual time of each delivery
}

func (w *oldFixture) reader() *oldReader {
	cl := w.connect(kgo.ConsumeTopics(topicPaused, topicIDs, topicWaiting, topicTransactions),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	return &oldReader{w, cl, map[dueRecord]clock.UnixMs{}}
}

// poll waits for the next records, and advances the clock while none arrive. That is necessary
// because a schedule that was about to sleep when the clock moved sleeps for another second, as it
// does after a machine is suspended.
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

// await waits until the record is delivered, and checks that the delivery was not early.
func (r *oldReader) await(next dueRecord) {
	t := r.w.t
	t.Helper()
	for ctx := r.w.timeoutCtx(); r.seen[next] == 0; {
		fetches := r.poll(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("%q, due at %v, was not delivered: %v", next.value, next.at.Time(), err)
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
	if delivered := r.seen[next]; delivered < next.at || delivered > clock.ToMs(r.w.clock.Now()) {
		t.Errorf("%q, due at %v, was delivered at %v; the current time is %v", next.value, next.at.Time(), delivered.Time(),
			r.w.clock.Now())
	}
}
