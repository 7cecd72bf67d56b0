package main

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

// hastyClock advances at each reading, so that every poll without records is a long silence.
type hastyClock struct {
	clock.Clock
	readings atomic.Int64
}

func (c *hastyClock) Now() time.Time {
	return receiptTime.Add(time.Duration(c.readings.Add(1)) * 4 * time.Second)
}

// export runs chronos consume on the topic orders, and returns the values without separators.
func export(t *testing.T, addr string, flags ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	cmd, out := commands.NewConsume(&hastyClock{Clock: clock.Real()}), new(strings.Builder)
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cmd.SetOut(out)
	cmd.SetArgs(append([]string{"orders", "-f", "%s", "--bootstrap", addr, "--until", "end"}, flags...))
	err := cmd.ExecuteContext(ctx)
	return out.String(), err
}

// batchOf encodes the offsets from first to last. The first of them have one letter each.
func batchOf(first, last int64, letters string) []byte {
	b := kmsg.RecordBatch{
		FirstOffset: first, Magic: 2, LastOffsetDelta: int32(last - first), ProducerID: -1, NumRecords: int32(len(letters)),
	}
	for i := range letters {
		b.Records = (&kmsg.Record{Length: 7, OffsetDelta: int32(i), Value: []byte{letters[i]}}).AppendTo(b.Records)
	}
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}

// scriptedBroker has a partition with the offsets 0 to 3. It returns "ab" for the first two, and lets tail fill in
// the responses for later ones. Once a response has had a log start offset, ListOffsets reports it.
func scriptedBroker(t *testing.T, tail func(isProbe bool, p *kmsg.FetchResponseTopicPartition)) string {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	offsets := map[int64]int64{-1: 4}
	cluster.Control(func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		switch r := request.(type) {
		case *kmsg.ListOffsetsRequest:
			p := kmsg.ListOffsetsResponseTopicPartition{Offset: offsets[r.Topics[0].Partitions[0].Timestamp]}
			return &kmsg.ListOffsetsResponse{Version: r.Version, Topics: []kmsg.ListOffsetsResponseTopic{
				{Topic: "orders", Partitions: []kmsg.ListOffsetsResponseTopicPartition{p}},
			}}, nil, true
		case *kmsg.FetchRequest:
			if len(r.Topics) == 0 {
				break
			}
			p := kmsg.FetchResponseTopicPartition{HighWatermark: 4, LastStableOffset: 4, PreferredReadReplica: -1}
			p.CurrentLeader.Default()
			p.DivergingEpoch.Default()
			switch from := r.Topics[0].Partitions[0]; {
			case from.FetchOffset < 2:
				p.RecordBatches = batchOf(0, 1, "ab")
			case from.FetchOffset < 4:
				tail(from.PartitionMaxBytes == r.MaxBytes, &p)
				offsets[-2] = p.LogStartOffset
			}
			return &kmsg.FetchResponse{Version: r.Version, Topics: []kmsg.FetchResponseTopic{
				{Topic: "orders", TopicID: r.Topics[0].TopicID, Partitions: []kmsg.FetchResponseTopicPartition{p}},
			}}, nil, true
		}
		return nil, nil, false
	})
	return cluster.ListenAddrs()[0]
}

func TestOnlyAResponseEndsAnExport(t *testing.T) {
	t.Parallel()
	type response = kmsg.FetchResponseTopicPartition
	// Each case has the response until some probes were sent, and the batch that follows it.
	for name, c := range map[string]struct {
		probes        int
		first         func(*response)
		then          []byte
		want, failure string
	}{
		"a slow link":       {2, func(*response) {}, batchOf(2, 3, "cd"), "abcd", ""},
		"a compacted tail":  {0, nil, batchOf(2, 3, "c"), "abc", ""},
		"an empty batch":    {0, nil, batchOf(2, 3, ""), "ab", ""},
		"a gap at the end":  {0, nil, batchOf(7, 7, "x"), "ab", ""},
		"withheld for ever": {0, nil, nil, "ab", "incomplete: read orders-0 at offset 2"},
		"a long transaction": {
			6, func(p *response) { p.LastStableOffset = 2 }, batchOf(2, 3, "cd"), "abcd", "",
		},
		"an election": {
			2, func(p *response) { p.ErrorCode = kerr.NotLeaderForPartition.Code }, batchOf(2, 3, "cd"), "abcd", "",
		},
		"a failed disk": {
			100, func(p *response) { p.ErrorCode = kerr.KafkaStorageError.Code }, nil, "ab", "KAFKA_STORAGE_ERROR",
		},
		"deleted records": {
			100, func(p *response) { p.ErrorCode, p.LogStartOffset = kerr.OffsetOutOfRange.Code, 4 }, nil, "ab", "",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, err := export(t, scriptedBroker(t, func(isProbe bool, p *response) {
				if isProbe {
					c.probes--
				}
				if c.probes > 0 {
					c.first(p)
				} else {
					p.RecordBatches = c.then
				}
			}), "--committed")
			if got != c.want || (err == nil) != (c.failure == "") || err != nil && !strings.Contains(err.Error(), c.failure) {
				t.Errorf("got %q (%v), want %q (%s)", got, err, c.want, c.failure)
			}
		})
	}
}

func TestAnExportEndsInAnAbortedTransaction(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir())
	client, err := kgo.NewClient(kgo.SeedBrokers(r.kafka), kgo.TransactionalID("t"), kgo.DefaultProduceTopic("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_, err = kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "orders")
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		err = errors.Join(err, client.BeginTransaction(),
			client.ProduceSync(t.Context(), kgo.StringRecord("a"), kgo.StringRecord("b")).FirstErr(),
			client.EndTransaction(t.Context(), end))
	}
	if err != nil {
		t.Fatal(err)
	}
	for flags, want := range map[string]string{"--committed=false": "abab", "": "ab", "--until 4": "ab"} {
		got, err := export(t, r.kafka, strings.Fields(flags)...)
		if got != want || err != nil {
			t.Errorf("with %q: got %q (%v), want %q", flags, got, err, want)
		}
	}
}
