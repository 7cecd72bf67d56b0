package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/archivetest"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

var oldServer = flag.String("olddata.server", "",
	"released binary that writes a data directory for TestOldData; the archive is named after -olddata.commit")

var oldCommit = flag.String("olddata.commit", "", "commit of -olddata.server")

// oldData describes the state that a released server had acknowledged when it was killed. It is
// archived as JSON next to the data directory, so its field names must not change.
type oldData struct {
	Stopped clock.UnixMs // when the server was killed; nothing was written later

	Topics  map[string]string            // the ID, partition count and configs of each topic
	Records map[string][]string          // by topic
	Settled map[string][]string          // like Records, but read with read_committed
	Latest  map[string]map[string]string // the values of each compacted topic, by key
	Pending map[string]map[string]any    // pending records from the HTTP API, by topic/partition/position
	Groups  map[string]string            // the committed offsets and configs of each group

	Held []string // values of plain records held back by a pause, delivered at the latest on resume
	IDs  []oldID
	Open []oldTransaction
	Sent oldBatch
}

// oldID is a message ID that the server still remembers. A new record with this ID is dropped as a
// duplicate.
type oldID struct {
	Topic string
	ID    string
}

// oldTransaction is a transaction that was open when the server was killed. Its records are in
// topicTransactions.
type oldTransaction struct {
	Name    string // also the value of its plain records, and the group that it commits for
	ID      int64
	Epoch   int16
	DueMs   int64  // the due time of its scheduled record, whose value is Name + " later"
	Offsets string // the group's offsets if the transaction commits
	Commit  bool   // whether the test commits or aborts the transaction
}

// oldBatch is an acknowledged batch of an idempotent producer. Resending it must not store it
// again.
type oldBatch struct {
	Topic  string
	Offset int64
	Bytes  []byte
}

// The topics in an archived data directory.
const (
	topicPlain        = "plain"     // three partitions
	topicWaiting      = "waiting"   // two partitions with pending records
	topicPaused       = "paused"    // deliveries are paused
	topicIDs          = "ids"       // records with message IDs
	topicForgotten    = "forgotten" // deleted records with message IDs
	topicCompacted    = "compacted"
	topicTransactions = "transactions"
	topicOffline      = "offline" // from format 7 on; its last record is only in unreplayed/
)

// TestWriteOldData uses a released server to write a data directory with every kind of state, and
// archives it for TestOldData. Run it once for each format version:
//
//	go test ./cmd/chronos -run TestWriteOldData -olddata.server BINARY -olddata.commit COMMIT
func TestWriteOldData(t *testing.T) {
	if *oldServer == "" || *oldCommit == "" {
		t.Skip("set -olddata.server and -olddata.commit to archive the data of a release")
	}
	dir := t.TempDir()
	w := &dataWriter{dir: filepath.Join(dir, "data"), now: time.Now().Truncate(time.Millisecond)}
	w.start(t)
	offline, repair := w.takeOffline()
	w.plain()
	w.compacted()
	w.ids()
	w.waiting()
	w.paused()
	w.transactions()
	w.offsets()
	w.captureState()
	w.Records[topicOffline], w.Settled[topicOffline] = offline, offline
	_, metrics := get(t, "http://"+w.http+"/metrics")
	if !regexp.MustCompile(`\nchronos_journal_unreleased_records [1-9]`).MatchString(metrics) {
		t.Error("the commit journal has no records to replay at startup")
	}
	w.stop(syscall.SIGKILL)
	w.Stopped = clock.ToMs(time.Now()) + 1
	repair()
	text, err := json.MarshalIndent(w.oldData, "", "\t")
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "written.json"), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if !t.Failed() {
		archivetest.Pack(t, filepath.Join("testdata", "data-"+*oldCommit+".tar.zst"), dir)
	}
}

// dataWriter fills the data directory of a running server.
type dataWriter struct {
	*dataClient
	oldData
	dir    string
	server *serverProcess
	now    time.Time
}

func (w *dataWriter) start(t *testing.T) {
	t.Helper()
	cmd := command(t, serveArgs(w.dir, "--journal-size=64MiB", "--compaction-check-interval=20ms")...)
	cmd.Path = *oldServer
	w.server = startCommand(t, cmd)
	w.dataClient = newDataClient(t, w.server.kafka, w.server.http)
}

func (w *dataWriter) stop(signal syscall.Signal) {
	w.t.Helper()
	w.server.stop(w.t, signal)
	w.client.Close()
}

// takeOffline gives the directory format 7. It empties the segment of the first topic after a crash,
// so the next start saves that topic's journal entries in unreplayed/. It returns the topic's
// records, and a function that puts the segment back as it was before those entries.
func (w *dataWriter) takeOffline() (records []string, repair func()) {
	w.create(topicOffline, 1)
	w.send(dataRecord(topicOffline, 0, "in the segment"))
	w.stop(syscall.SIGTERM)
	segments, err := filepath.Glob(filepath.Join(w.dir, "topics", "*", "*.log"))
	if err != nil || len(segments) != 1 {
		w.t.Fatalf("want one segment, got %q: %v", segments, err)
	}
	synced, err := os.ReadFile(segments[0])
	if err != nil {
		w.t.Fatal(err)
	}
	replace := func(content []byte) {
		if err := os.WriteFile(segments[0], content, 0o600); err != nil {
			w.t.Fatal(err)
		}
	}
	w.start(w.t)
	w.send(dataRecord(topicOffline, 0, "unreplayed", "name", "value"))
	records = w.lines(topicOffline, kgo.ReadUncommitted())
	w.stop(syscall.SIGKILL)
	replace(nil)
	w.start(w.t)
	return records, func() { replace(synced) }
}

func (w *dataWriter) create(topic string, partitions int32, configs ...string) {
	w.t.Helper()
	set := map[string]*string{"retention.ms": new("-1")} // TestOldData advances the clock by years.
	for i := 0; i+1 < len(configs); i += 2 {
		set[configs[i]] = &configs[i+1]
	}
	if _, err := w.admin.CreateTopic(w.timeoutCtx(), partitions, 1, set, topic); err != nil {
		w.t.Fatal(err)
	}
}

// at formats the time d after the start of the test as the value of a control header.
func (w *dataWriter) at(d time.Duration) string {
	return strconv.FormatInt(w.now.Add(d).UnixMilli(), 10)
}

// plain writes batches with every codec to three partitions, and one idempotent batch to resend
// later. It deletes and recreates the topic first.
func (w *dataWriter) plain() {
	w.create(topicPlain, 1)
	if _, err := w.admin.DeleteTopics(w.timeoutCtx(), topicPlain); err != nil {
		w.t.Fatal(err)
	}
	w.create(topicPlain, 3, "max.message.bytes", "54321")
	for _, codec := range []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
	} {
		cl := w.connect(kgo.ProducerBatchCompression(codec))
		for i := range int32(9) {
			r := dataRecord(topicPlain, i%3, strings.Repeat(fmt.Sprint("plain ", i, " "), 10), "name", "value", "empty", "")
			if err := cl.ProduceSync(w.timeoutCtx(), r).FirstErr(); err != nil {
				w.t.Fatal(err)
			}
		}
	}
	id, epoch, err := w.connect().ProducerID(w.timeoutCtx())
	if err != nil {
		w.t.Fatal(err)
	}
	b := batch.NewBuilder(batch.BuilderOptions{
		BaseTimestamp: clock.ToMs(w.now), ProducerID: batch.ProducerID(id), ProducerEpoch: batch.ProducerEpoch(epoch),
	})
	err = b.Append(batch.RecordFields{TimestampMs: clock.ToMs(w.now), Value: []byte("stored once")})
	if err != nil {
		w.t.Fatal(err)
	}
	raw, err := b.Build(nil)
	if err != nil {
		w.t.Fatal(err)
	}
	w.Sent = oldBatch{Topic: topicPlain, Bytes: raw}
	w.Sent.Offset = w.produce(w.Sent)
}

// produce sends a batch as it is to partition 0 and returns its offset.
func (c *dataClient) produce(b oldBatch) int64 {
	c.t.Helper()
	// In a cluster that has just grown, leaderships are still moving to their preferred brokers.
	for ctx := c.timeoutCtx(); ; <-clock.Real().NewTimer(20 * time.Millisecond).C() {
		offset, err := c.produceOnce(b)
		if err == nil {
			return offset
		} else if !errors.Is(err, kerr.NotLeaderForPartition) || ctx.Err() != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *dataClient) produceOnce(b oldBatch) (int64, error) {
	c.t.Helper()
	topics, err := c.admin.ListTopics(c.timeoutCtx(), b.Topic)
	if err != nil {
		c.t.Fatal(err)
	}
	r := kmsg.NewPtrProduceRequest()
	r.Acks, r.TimeoutMillis = -1, 10_000
	r.Topics = []kmsg.ProduceRequestTopic{{
		Topic: b.Topic, TopicID: topics[b.Topic].ID,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b.Bytes}},
	}}
	result, err := r.RequestWith(c.timeoutCtx(), c.client.Broker(int(topics[b.Topic].Partitions[0].Leader)))
	if err != nil {
		c.t.Fatal(err)
	}
	out := result.Topics[0].Partitions[0]
	return out.BaseOffset, kerr.ErrorForCode(out.ErrorCode)
}

// compacted fills a compacted topic and waits until compaction has run at least once.
func (w *dataWriter) compacted() {
	const rounds, keys = 20, 20
	w.create(topicCompacted, 1, "cleanup.policy", "compact", "internal.segment.bytes", "16384",
		"min.cleanable.dirty.ratio", "0.01")
	for round := range rounds {
		var records []*kgo.Record
		for key := range keys {
			r := dataRecord(topicCompacted, 0, fmt.Sprintf("%d of round %d %0100d", key, round, 0))
			r.Key = fmt.Append(nil, key)
			if round == rounds-1 && key%5 == 0 {
				r.Value = nil
			}
			records = append(records, r)
		}
		w.send(records...)
	}
	for ctx := w.timeoutCtx(); len(w.records(topicCompacted, kgo.ReadUncommitted())) > rounds*keys/2; {
		if err := ctx.Err(); err != nil {
			w.t.Fatal("nothing is compacted: ", err)
		}
	}
}

// ids writes message IDs in three forms: on plain records, on a scheduled record, and on records
// that are then deleted.
func (w *dataWriter) ids() {
	w.create(topicIDs, 1)
	w.create(topicForgotten, 1)
	for _, topic := range []string{topicIDs, topicForgotten} {
		for i := range 5 {
			id := fmt.Sprint("id-", i)
			w.IDs = append(w.IDs, oldID{topic, id})
			w.send(dataRecord(topic, 0, id, batch.HeaderMessageID, id))
		}
	}
	w.IDs = append(w.IDs, oldID{topicIDs, "scheduled"})
	w.send(dataRecord(topicIDs, 0, "scheduled", batch.HeaderMessageID, "scheduled", batch.HeaderScheduleDelay, "P1D"))
	all := kadm.Offsets{}
	all.AddOffset(topicForgotten, 0, 5, -1)
	deleted, err := w.admin.DeleteRecords(w.timeoutCtx(), all)
	if err != nil || deleted.Error() != nil {
		w.t.Fatal(err, deleted.Error())
	}
}

// waiting writes every kind of scheduled record. The records with schedule IDs go to partition 0.
func (w *dataWriter) waiting() {
	const day = 24 * time.Hour
	w.create(topicWaiting, 2, "chronos.schedule.max.pending", "77")
	for _, r := range []*kgo.Record{
		dataRecord(topicWaiting, 1, "at a time", batch.HeaderScheduleTs, w.at(36*time.Hour), "own", "kept"),
		dataRecord(topicWaiting, 1, "after a delay", batch.HeaderScheduleDelay, "P2DT3H"),
		dataRecord(topicWaiting, 1, "far away", batch.HeaderScheduleDelay, "P800D"),
		dataRecord(topicWaiting, 1, "expires", batch.HeaderScheduleTs, w.at(5*day),
			batch.HeaderScheduleExpireTs, w.at(6*day)),
		dataRecord(topicWaiting, 0, "replaced", batch.HeaderScheduleDelay, "P1D", batch.HeaderScheduleID, "reminder"),
		dataRecord(topicWaiting, 0, "in its place", batch.HeaderScheduleDelay, "P3D", batch.HeaderScheduleID, "reminder"),
		dataRecord(topicWaiting, 0, "cancelled", batch.HeaderScheduleDelay, "P1D", batch.HeaderScheduleID, "mistake"),
		dataRecord(topicWaiting, 0, "", batch.HeaderScheduleCancel, "mistake"),
		dataRecord(topicWaiting, 0, "daily", batch.HeaderScheduleCron, "0 9 * * *", batch.HeaderScheduleTz, "Europe/Berlin",
			batch.HeaderScheduleCount, "5", batch.HeaderScheduleID, "daily"),
		dataRecord(topicWaiting, 1, "four times", batch.HeaderScheduleEvery, "36h", batch.HeaderScheduleCount, "4"),
		dataRecord(topicWaiting, 1, "three days", batch.HeaderScheduleEvery, "P1D",
			batch.HeaderScheduleUntil, w.at(3*day+time.Hour)),
		dataRecord(topicWaiting, 0, "spread", batch.HeaderScheduleEvery, "5h", batch.HeaderScheduleCount, "3",
			batch.HeaderScheduleJitter, "P1D", batch.HeaderScheduleOverlap, "skip", batch.HeaderScheduleID, "spread"),
		dataRecord(topicWaiting, 1, "month end", batch.HeaderScheduleCron, "0 9 L * *", batch.HeaderScheduleCount, "2"),
		dataRecord(topicWaiting, 0, "moved", batch.HeaderScheduleDelay, "P1D", batch.HeaderScheduleID, "moved"),
		dataRecord(topicWaiting, 0, "hourly", batch.HeaderScheduleEvery, "1h", batch.HeaderScheduleTs, w.at(0),
			batch.HeaderScheduleCount, "4", batch.HeaderScheduleID, "hourly"),
	} {
		w.send(r)
	}
	for key, one := range w.pending() {
		if one["value"] == "moved" {
			w.request("POST", "/v1/schedules/"+key+"/move", `{"in": "P4D"}`)
		}
	}
	for ctx := w.timeoutCtx(); len(w.records(topicWaiting, kgo.ReadUncommitted())) == 0; { // Wait for "hourly".
		if err := ctx.Err(); err != nil {
			w.t.Fatal("nothing is delivered: ", err)
		}
	}
}

// paused writes overdue records to a paused topic, and a plain record together with one of them.
func (w *dataWriter) paused() {
	w.create(topicPaused, 1)
	w.request("POST", "/v1/topics/"+topicPaused+"/pause", "")
	w.send(dataRecord(topicPaused, 0, "overdue", batch.HeaderScheduleDelay, "1ms"))
	w.send(dataRecord(topicPaused, 0, "beside a schedule"),
		dataRecord(topicPaused, 0, "overdue as well", batch.HeaderScheduleDelay, "1ms"))
	w.Held = []string{"beside a schedule"}
}

// transactions writes one committed, one aborted and two open transactions.
func (w *dataWriter) transactions() {
	w.create(topicTransactions, 2)
	for _, one := range []struct {
		name string
		end  []kgo.TransactionEndTry
	}{
		{"committed", []kgo.TransactionEndTry{kgo.TryCommit}},
		{"aborted", []kgo.TransactionEndTry{kgo.TryAbort}},
		{"to be committed", nil},
		{"to be aborted", nil},
	} {
		cl := w.connect(kgo.TransactionalID(one.name), kgo.TransactionTimeout(10*time.Minute))
		later := w.now.Add(4 * time.Hour)
		err := cl.BeginTransaction()
		if err == nil {
			err = cl.ProduceSync(w.timeoutCtx(), dataRecord(topicTransactions, 0, one.name),
				dataRecord(topicTransactions, 1, one.name),
				dataRecord(topicTransactions, 1, one.name+" later", batch.HeaderScheduleTs, w.at(4*time.Hour))).FirstErr()
		}
		if err != nil {
			w.t.Fatal(one.name, err)
		}
		if len(one.end) > 0 {
			if err := cl.EndTransaction(w.timeoutCtx(), one.end[0]); err != nil {
				w.t.Fatal(one.name, err)
			}
			continue
		}
		id, epoch, err := cl.ProducerID(w.timeoutCtx())
		if err != nil {
			w.t.Fatal(one.name, err)
		}
		open := oldTransaction{
			Name: one.name, ID: id, Epoch: epoch, DueMs: later.UnixMilli(),
			Offsets: topicPlain + `-0 at 7 of epoch -1 ""; `, Commit: one.name == "to be committed",
		}
		w.commitIn(open)
		w.Open = append(w.Open, open)
	}
}

// commitIn commits an offset inside the transaction, for the group that is named after it.
func (w *dataWriter) commitIn(open oldTransaction) {
	r := kmsg.NewPtrTxnOffsetCommitRequest()
	r.TransactionalID, r.Group, r.ProducerID, r.ProducerEpoch = open.Name, open.Name, open.ID, open.Epoch
	p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	p.Offset = 7
	r.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic: topicPlain, TopicID: w.topicID(topicPlain),
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{p},
	}}
	result, err := r.RequestWith(w.timeoutCtx(), w.client)
	if err == nil {
		err = kerr.ErrorForCode(result.Topics[0].Partitions[0].ErrorCode)
	}
	if err != nil {
		w.t.Fatal(open.Name, err)
	}
}

// offsets creates two groups: one that only commits offsets, and one that uses server-side
// assignment and has a group config.
func (w *dataWriter) offsets() {
	cl := w.connect(kgo.ConsumerGroup("assigned"), kgo.ServerSideBalancer(), kgo.ConsumeTopics(topicPlain),
		kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	read := cl.PollRecords(w.timeoutCtx(), 20)
	err := errors.Join(read.Err(), cl.CommitRecords(w.timeoutCtx(), read.Records()...))
	if err == nil {
		err = cl.LeaveGroupContext(w.timeoutCtx())
	}
	r := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "assigned",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "consumer.session.timeout.ms", Value: new("50000")},
		},
	}}
	altered, err2 := r.RequestWith(w.timeoutCtx(), w.client)
	if err = errors.Join(err, err2); err == nil {
		err = kerr.ErrorForCode(altered.Resources[0].ErrorCode)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	offsets := kadm.Offsets{}
	for p := range int32(3) {
		offsets.Add(kadm.Offset{Topic: topicPlain, Partition: p, At: int64(p) + 1, LeaderEpoch: -1, Metadata: "so far"})
	}
	done, err := w.admin.CommitOffsets(w.timeoutCtx(), "billing", offsets)
	if err = errors.Join(err, done.Error()); err != nil {
		w.t.Fatal(err)
	}
}

// captureState saves the state that the server reports in w.oldData.
func (w *dataWriter) captureState() {
	w.Topics, w.Pending = w.topics(), w.pending()
	w.Records, w.Settled = map[string][]string{}, map[string][]string{}
	for _, topic := range []string{topicPlain, topicWaiting, topicIDs, topicForgotten, topicTransactions} {
		w.Records[topic] = w.lines(topic, kgo.ReadUncommitted())
		w.Settled[topic] = w.lines(topic, kgo.ReadCommitted())
	}
	w.Latest = map[string]map[string]string{topicCompacted: w.latest(topicCompacted)}
	w.Groups = w.groups("billing", "assigned")
}
