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

var oldServer = flag.String("olddata.server", "", "a released binary that is to write a data directory "+
	"for TestOldData; the file is named after its commit, which -olddata.commit gives")

var oldCommit = flag.String("olddata.commit", "", "commit of -olddata.server")

// oldData is what a released server has left, and what it has promised. It lies beside the data
// directory, as JSON.
type oldData struct {
	Stopped clock.UnixMs // when the server was killed; nothing was written later

	Topics  map[string]string            // each with its id, partitions and configs
	Records map[string][]string          // by topic
	Settled map[string][]string          // the same for who reads committed records only
	Latest  map[string]map[string]string // of compacted topics: values by key
	Pending map[string]map[string]any    // what waits, by its place, as the HTTP API showed it
	Groups  map[string]string            // what they have committed, and their configs

	Held []string // values of plain records that a pause holds back; they come at the resume at the latest
	IDs  []oldID
	Open []oldTransaction
	Sent oldBatch
}

// oldID is a message id that counts: a record that has it is dropped.
type oldID struct {
	Topic string
	ID    string
}

// oldTransaction was open when the server was killed. Its records are in "transactions".
type oldTransaction struct {
	Name    string // also the value of its plain records, and the group that it commits for
	ID      int64
	Epoch   int16
	DueMs   int64  // of the record that it schedules, whose value is Name and " later"
	Offsets string // what the group has if it is committed
	Commit  bool   // how the test ends it
}

// oldBatch was acknowledged. An idempotent producer may send it again, and it is stored once.
type oldBatch struct {
	Topic  string
	Offset int64
	Bytes  []byte
}

// The topics that a data directory has.
const (
	topicPlain        = "plain"     // three partitions
	topicWaiting      = "waiting"   // two, in which records wait for their time
	topicPaused       = "paused"    // its deliveries are held back
	topicIDs          = "ids"       // its records have message ids
	topicForgotten    = "forgotten" // so had these, which were deleted
	topicCompacted    = "compacted"
	topicTransactions = "transactions"
)

// TestWriteOldData lets a released server write a data directory with all that one can hold, for
// TestOldData. Each format gets one:
//
//	go test ./cmd/chronos -run TestWriteOldData -olddata.server ./chronos -olddata.commit 13abde0
func TestWriteOldData(t *testing.T) {
	if *oldServer == "" || *oldCommit == "" {
		t.Skip("it is run for each release whose data is to be kept, with -olddata.server and -olddata.commit")
	}
	dir := t.TempDir()
	cmd := command(t, serveArgs(filepath.Join(dir, "data"), "--journal-size=64MiB", "--compaction-check-interval=20ms")...)
	cmd.Path = *oldServer
	r := startCommand(t, cmd)
	w := &dataWriter{dataClient: newDataClient(t, r.kafka, r.http), now: time.Now().Truncate(time.Millisecond)}
	w.plain()
	w.compacted()
	w.ids()
	w.waiting()
	w.paused()
	w.transactions()
	w.offsets()
	w.remember()
	_, metrics := get(t, "http://"+r.http+"/metrics")
	if !regexp.MustCompile(`\nchronos_journal_unreleased_records [1-9]`).MatchString(metrics) {
		t.Error("the commit journal has nothing that a start would replay")
	}
	r.stop(t, syscall.SIGKILL)
	w.Stopped = clock.ToMs(time.Now()) + 1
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
	now time.Time
}

func (w *dataWriter) create(topic string, partitions int32, configs ...string) {
	w.t.Helper()
	set := map[string]*string{"retention.ms": new("-1")} // TestOldData lets years pass
	for i := 0; i+1 < len(configs); i += 2 {
		set[configs[i]] = &configs[i+1]
	}
	if _, err := w.admin.CreateTopic(w.within(), partitions, 1, set, topic); err != nil {
		w.t.Fatal(err)
	}
}

// at is a time so far from the beginning, as a control header has it.
func (w *dataWriter) at(d time.Duration) string {
	return strconv.FormatInt(w.now.Add(d).UnixMilli(), 10)
}

// plain has batches of every codec over three partitions, and one of a producer that may repeat it.
// The topic is the second of its name.
func (w *dataWriter) plain() {
	w.create(topicPlain, 1)
	if _, err := w.admin.DeleteTopics(w.within(), topicPlain); err != nil {
		w.t.Fatal(err)
	}
	w.create(topicPlain, 3, "max.message.bytes", "54321")
	for _, codec := range []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
	} {
		cl := w.connect(kgo.ProducerBatchCompression(codec))
		for i := range int32(9) {
			r := dataRecord(topicPlain, i%3, strings.Repeat(fmt.Sprint("plain ", i, " "), 10), "name", "value", "empty", "")
			if err := cl.ProduceSync(w.within(), r).FirstErr(); err != nil {
				w.t.Fatal(err)
			}
		}
	}
	id, epoch, err := w.connect().ProducerID(w.within())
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
	topics, err := c.admin.ListTopics(c.within(), b.Topic)
	if err != nil {
		c.t.Fatal(err)
	}
	r := kmsg.NewPtrProduceRequest()
	r.Acks, r.TimeoutMillis = -1, 10_000
	r.Topics = []kmsg.ProduceRequestTopic{{
		Topic: b.Topic, TopicID: topics[b.Topic].ID,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b.Bytes}},
	}}
	answer, err := r.RequestWith(c.within(), c.client.Broker(int(topics[b.Topic].Partitions[0].Leader)))
	if err != nil {
		c.t.Fatal(err)
	}
	out := answer.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(out.ErrorCode); err != nil {
		c.t.Fatal(err)
	}
	return out.BaseOffset
}

// compacted has been compacted once at least.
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
	for ctx := w.within(); len(w.records(topicCompacted, kgo.ReadUncommitted())) > rounds*keys/2; {
		if err := ctx.Err(); err != nil {
			w.t.Fatal("nothing is compacted: ", err)
		}
	}
}

// ids has message ids in three places: beside their records, with a schedule, and left behind by
// records that were deleted.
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
	deleted, err := w.admin.DeleteRecords(w.within(), all)
	if err != nil || deleted.Error() != nil {
		w.t.Fatal(err, deleted.Error())
	}
}

// waiting has schedules of each kind. Those with names are in partition 0.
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
		dataRecord(topicWaiting, 0, "moved", batch.HeaderScheduleDelay, "P1D", batch.HeaderScheduleID, "moved"),
		dataRecord(topicWaiting, 0, "hourly", batch.HeaderScheduleEvery, "1h", batch.HeaderScheduleTs, w.at(0),
			batch.HeaderScheduleCount, "4", batch.HeaderScheduleID, "hourly"),
	} {
		w.send(r)
	}
	for place, one := range w.pending() {
		if one["value"] == "moved" {
			w.ask("POST", "/v1/schedules/"+place+"/move", `{"in": "P4D"}`)
		}
	}
	for ctx := w.within(); len(w.records(topicWaiting, kgo.ReadUncommitted())) == 0; { // until the hourly one has come
		if err := ctx.Err(); err != nil {
			w.t.Fatal("nothing is delivered: ", err)
		}
	}
}

// paused has records that are overdue, and a plain one that came with them.
func (w *dataWriter) paused() {
	w.create(topicPaused, 1)
	w.ask("POST", "/v1/topics/"+topicPaused+"/pause", "")
	w.send(dataRecord(topicPaused, 0, "overdue", batch.HeaderScheduleDelay, "1ms"))
	w.send(dataRecord(topicPaused, 0, "beside a schedule"),
		dataRecord(topicPaused, 0, "overdue as well", batch.HeaderScheduleDelay, "1ms"))
	w.Held = []string{"beside a schedule"}
}

// transactions has one that was committed, one that was aborted, and two that are open.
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
			err = cl.ProduceSync(w.within(), dataRecord(topicTransactions, 0, one.name),
				dataRecord(topicTransactions, 1, one.name),
				dataRecord(topicTransactions, 1, one.name+" later", batch.HeaderScheduleTs, w.at(4*time.Hour))).FirstErr()
		}
		if err != nil {
			w.t.Fatal(one.name, err)
		}
		if len(one.end) > 0 {
			if err := cl.EndTransaction(w.within(), one.end[0]); err != nil {
				w.t.Fatal(one.name, err)
			}
			continue
		}
		id, epoch, err := cl.ProducerID(w.within())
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

// commitIn commits an offset for the group of the transaction's name.
func (w *dataWriter) commitIn(open oldTransaction) {
	r := kmsg.NewPtrTxnOffsetCommitRequest()
	r.TransactionalID, r.Group, r.ProducerID, r.ProducerEpoch = open.Name, open.Name, open.ID, open.Epoch
	p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	p.Offset = 7
	r.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic: topicPlain, TopicID: w.topicID(topicPlain),
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{p},
	}}
	answer, err := r.RequestWith(w.within(), w.client)
	if err == nil {
		err = kerr.ErrorForCode(answer.Topics[0].Partitions[0].ErrorCode)
	}
	if err != nil {
		w.t.Fatal(open.Name, err)
	}
}

// offsets has a group of each kind: one that only commits, and one to which the server has assigned
// partitions, with a config of its own.
func (w *dataWriter) offsets() {
	cl := w.connect(kgo.ConsumerGroup("assigned"), kgo.ServerSideBalancer(), kgo.ConsumeTopics(topicPlain),
		kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	read := cl.PollRecords(w.within(), 20)
	err := errors.Join(read.Err(), cl.CommitRecords(w.within(), read.Records()...))
	if err == nil {
		err = cl.LeaveGroupContext(w.within())
	}
	r := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "assigned",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "consumer.session.timeout.ms", Value: new("50000")},
		},
	}}
	altered, err2 := r.RequestWith(w.within(), w.client)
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
	done, err := w.admin.CommitOffsets(w.within(), "billing", offsets)
	if err = errors.Join(err, done.Error()); err != nil {
		w.t.Fatal(err)
	}
}

// remember notes what the server shows.
func (w *dataWriter) remember() {
	w.Topics, w.Pending = w.topics(), w.pending()
	w.Records, w.Settled = map[string][]string{}, map[string][]string{}
	for _, topic := range []string{topicPlain, topicWaiting, topicIDs, topicForgotten, topicTransactions} {
		w.Records[topic] = w.lines(topic, kgo.ReadUncommitted())
		w.Settled[topic] = w.lines(topic, kgo.ReadCommitted())
	}
	w.Latest = map[string]map[string]string{topicCompacted: w.latest(topicCompacted)}
	w.Groups = w.groups("billing", "assigned")
}
