package backups

import (
	cryptorand "crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// This file writes a topic with every kind of traffic, and checks a copy that chronos topic restore has made of it.

const (
	// These partitions of the topic orders have one purpose each. The others have ballast.
	jobsPartition, ticksPartition, txnPartition = 0, 1, 2
	// orderPartitions is the number of partitions, and quietPartitions lists those that change only by a test's action.
	orderPartitions, quietPartitions = 6, "0,2,3,4,5"
	// orderBallast is the number of records of ballastBytes.
	orderBallast = 48
)

// orders is what the backup has of the topic orders.
type orders struct {
	store
	// all and committed are the records that the two isolation levels show.
	all, committed []string
}

func inPartition(partition int32, value string, headers ...string) *kgo.Record {
	r := record("orders", value, headers...)
	r.Partition = partition
	return r
}

// backUpOrders writes the topic orders, and backs it up while a transaction is open.
func backUpOrders(w *workload.World) *orders {
	w.Helper()
	run(w, fmt.Sprint("topic create orders --partitions ", orderPartitions, " --config max.message.bytes=2000000",
		" --config chronos.schedule.max.delay.ms=", dedupTTL.Milliseconds()*10))
	producer := w.Client()
	w.ProduceAll(producer, []*kgo.Record{inPartition(jobsPartition, "job-done"), inPartition(jobsPartition, "job-open")})
	run(w, "share config packers --config share.auto.offset.reset=earliest")
	wantOutput(w, "job-done", "share", "work", "packers", "orders", "--count=1", bootstrap(w.Cluster), "--", "cat")

	records := []*kgo.Record{
		inPartition(txnPartition, "first", workload.HeaderMessageID, "m-1"),
		inPartition(txnPartition, "later", workload.HeaderTs, farDueMs, workload.HeaderID, "reminder"),
		inPartition(3, "never", workload.HeaderTs, farDueMs, workload.HeaderID, "dropped"),
		inPartition(ticksPartition, "tick", "chronos-schedule-every", "200ms", workload.HeaderID, "ticker"),
	}
	for i := range int32(orderBallast) {
		r := inPartition(3+i%3, strings.Repeat(cryptorand.Text(), ballastBytes/26))
		r.Key = fmt.Append(nil, "key-", i) // No partitioner would choose these partitions for all keys.
		records = append(records, r)
	}
	w.ProduceAll(producer, records)
	w.ProduceAll(producer, []*kgo.Record{inPartition(4, "", workload.HeaderCancel, "dropped")})
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 5, 3, -1)
	w.Must(w.Admin.CommitAllOffsets(w.Ctx, "billing", offsets))
	_, err := w.Admin.DeleteRecords(w.Ctx, offsets)
	w.Must(err)

	txn := w.Client(kgo.TransactionalID("seller"), kgo.TransactionTimeout(5*time.Minute))
	for _, name := range []string{"aborted", "committed", "open"} {
		w.Must(txn.BeginTransaction())
		w.ProduceAll(txn, []*kgo.Record{
			inPartition(txnPartition, "plain-"+name),
			inPartition(txnPartition, name, workload.HeaderTs, farDueMs, workload.HeaderID, "txn-"+name),
		})
		if name != "open" {
			w.Must(txn.EndTransaction(w.Ctx, name == "committed"))
		}
	}
	o := &orders{location: w.TempDir()}
	o.create(w).output()
	w.Must(txn.EndTransaction(w.Ctx, kgo.TryAbort))
	w.Await(func() error {
		o.all, o.committed = recordsOf(w, "orders", "--committed=false"), recordsOf(w, "orders", "")
		return expect(len(o.all) == len(o.committed)+2, "%d records, %d committed", len(o.all), len(o.committed))
	})
	return o
}

// recordsOf describes the records in the quiet partitions of a topic.
func recordsOf(w *workload.World, topic, flag string) []string {
	w.Helper()
	out := run(w, "consume "+topic+" --until end -p "+quietPartitions+` -f %p/%o/%k/%T/%S/%h\n `+flag)
	return slices.Sorted(strings.FieldsSeq(out))
}

// checkRecords checks the records, their partitions and offsets, and which of them are aborted.
func (o *orders) checkRecords(w *workload.World, topic string) {
	w.Helper()
	for flag, want := range map[string][]string{"--committed=false": o.all, "": o.committed} {
		if got := recordsOf(w, topic, flag); !slices.Equal(got, want) {
			w.Errorf("consume %s %s shows\n%q, want\n%q", topic, flag, got, want)
		}
	}
}

func endOfTicks(w *workload.World, topic string) (end int64) {
	w.Helper()
	w.Await(func() error {
		ends, err := w.Admin.ListEndOffsets(w.Ctx, topic)
		if end = ends[topic][ticksPartition].Offset; err == nil {
			err = ends.Error()
		}
		return err
	})
	return end
}

// checkHeld checks a restored topic that is held. It calls meanwhile, during which the topic must deliver nothing.
func (o *orders) checkHeld(w *workload.World, topic string, meanwhile func()) {
	w.Helper()
	ticks := endOfTicks(w, topic)
	o.checkRecords(w, topic)
	wantOutput(w, "2000000", "topic", "describe", topic, bootstrap(w.Cluster))
	w.Await(func() error {
		offsets, err := w.Admin.FetchOffsets(w.Ctx, "billing")
		return expect(err == nil && offsets[topic][5].At == 3, "the group has the offsets %v: %v", offsets, err)
	})
	pending := strings.Fields(run(w, "schedule list --topic "+topic))
	for id, want := range map[string]bool{
		"reminder": true, "ticker": true, "txn-committed": true, "dropped": false, "txn-aborted": false, "txn-open": false,
	} {
		if slices.Contains(pending, id) != want {
			w.Errorf("want %s pending: %t; pending are %q", id, want, pending)
		}
	}
	meanwhile()
	if now := endOfTicks(w, topic); now != ticks {
		w.Errorf("the held topic has delivered %d records", now-ticks)
	}
}

// checkFinished checks a restored topic after its finish. No other topic may be subscribed to by the group packers.
func (o *orders) checkFinished(w *workload.World, topic string) {
	w.Helper()
	ticks := endOfTicks(w, topic)
	w.Await(func() error { return expect(endOfTicks(w, topic) > ticks, "the recurring record does not run") })

	run(w, "schedule now --topic "+topic+" --id reminder --yes")
	wantCommitted := func(want string) {
		w.Helper()
		w.Await(func() error {
			got := run(w, fmt.Sprint("consume ", topic, " --committed --until end -f %s, -p ", txnPartition))
			return expect(got == want, "the committed records are %q, want %q", got, want)
		})
	}
	wantCommitted("first,plain-committed,later,") // The transaction that was open does not block the reader.
	again := []*kgo.Record{
		inPartition(txnPartition, "duplicate", workload.HeaderMessageID, "m-1"),
		inPartition(txnPartition, "new", workload.HeaderMessageID, "m-2"),
	}
	again[0].Topic, again[1].Topic = topic, topic
	w.ProduceAll(w.Client(), again)
	wantCommitted("first,plain-committed,later,new,")

	worker, jobs := w.Client(kgo.ShareGroup("packers"), kgo.ConsumeTopics(topic)), ""
	defer worker.Close()
	for !strings.Contains(jobs, "job-open") {
		ctx, cancel := contextOf(w)
		worker.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if r.Partition == jobsPartition {
				jobs += string(r.Value)
			}
		})
		w.Must(ctx.Err())
		cancel()
	}
	if jobs != "job-open" {
		w.Errorf("the share group has got %q, want only the job that was not finished", jobs)
	}
}
