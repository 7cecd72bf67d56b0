package bench

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/progressbar"
)

const (
	// keyBytes is the size of an encoded stamp.
	keyBytes = 16
	// valueBytesMax limits the memory of the values that a sender cycles through.
	valueBytesMax = 16 << 20
	// sleepMax limits one sleep of a paced sender, so that the sender notices an interrupt.
	sleepMax = 50 * time.Millisecond
)

// stamp is the content of a record's key.
type stamp struct {
	run, sequence uint32
	sent          time.Duration // on the scale of run.now
}

func (s stamp) encode() []byte {
	key := binary.BigEndian.AppendUint32(make([]byte, 0, keyBytes), s.run)
	key = binary.BigEndian.AppendUint32(key, s.sequence)
	return binary.BigEndian.AppendUint64(key, uint64(s.sent))
}

func decodeStamp(key []byte) (s stamp, ok bool) {
	if len(key) != keyBytes {
		return stamp{}, false
	}
	return stamp{
		run: binary.BigEndian.Uint32(key), sequence: binary.BigEndian.Uint32(key[4:]),
		sent: time.Duration(binary.BigEndian.Uint64(key[8:])),
	}, true
}

// dueTime returns the due time of the record with a sequence number.
type dueTime func(sequence int) time.Time

// sender produces the records of a run and measures their acknowledgements.
type sender struct {
	run      *run
	producer load.Producer
	start    offsets // the topic's end offsets before the first record

	pace    int64         // records per second; 0 means as fast as possible
	length  time.Duration // when to stop; 0 means after the producer's limit
	due     dueTime       // nil if the records are not scheduled
	scatter *load.Scatter // generates the values and headers with --scattered

	began, took time.Duration
	latency     load.Histogram
	afterDue    int64 // records that were acknowledged after their due time
}

// newSender connects a producer to the topic. The caller closes the producer's client.
func (r *run) newSender(ctx context.Context) (*sender, error) {
	start, err := r.listOffsets(ctx, r.admin.ListEndOffsets)
	if err != nil {
		return nil, err
	}
	opts := append(load.ClientOptions(), load.RoundRobin(r.topic)...)
	if r.scattered { // In turn, every tenth record would reach only some of the partitions.
		opts = append(opts, kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)))
	}
	client, err := r.dial(opts...)
	if err != nil {
		return nil, err
	}
	values := load.Values(int(r.size), int(min(load.DistinctValues, valueBytesMax/r.size)))
	s := &sender{run: r, start: start}
	s.producer.Client, s.producer.Values, s.producer.Limit = client, values, int(r.records())
	if !r.temporary {
		return s, nil
	}
	// The first record of a partition opens connections and files, which would dominate a short run.
	warm := &load.Producer{Client: client, Values: values, Limit: len(start)}
	watched, stop := r.watch(ctx, phase{done: warm.Acked})
	defer stop()
	warm.Run(watched)
	if err := cmp.Or(warm.Finish(watched), watched.Err()); err != nil {
		client.Close()
		return nil, fmt.Errorf("produce: %w", cmp.Or(context.Cause(watched), err))
	}
	return s, nil
}

// send produces the records and waits for the last acknowledgement. An empty label shows no bar.
func (s *sender) send(ctx context.Context, label string) error {
	p := &s.producer
	bar := progressbar.Options{Label: label, Total: int64(p.Limit)}
	if label == "" {
		bar.Total = 0
	} else if s.length > 0 {
		bar.Total, bar.Seconds = int64(s.length/time.Second), true
	}
	ctx, stop := s.run.watch(ctx, phase{bar: bar, done: p.Acked})
	defer stop()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	p.Prepare = func(i int, record *kgo.Record) {
		if err := s.prepare(ctx, i, record); err != nil {
			fail(err)
		}
	}
	p.Observe = func(record *kgo.Record, err error) {
		if err != nil {
			fail(err)
			return
		}
		s.acknowledged(record)
	}
	s.began = s.run.now()
	p.Run(ctx)
	err := p.Finish(ctx)
	s.took = s.run.now() - s.began
	if err = cmp.Or(context.Cause(ctx), err); err != nil {
		return fmt.Errorf("produce failed after %d acknowledged records: %w", p.Acked(), err)
	}
	return nil
}

// prepare waits until record i is to be sent, and stamps it. A paced record has its intended send
// time, so that its latency includes any time for which the sender was blocked.
func (s *sender) prepare(ctx context.Context, i int, record *kgo.Record) error {
	now := s.run.now()
	sent := now
	if s.pace > 0 {
		sent = s.began + time.Duration(i)*time.Second/time.Duration(s.pace)
	}
	for ; now < sent && ctx.Err() == nil; now = s.run.now() {
		if err := load.Sleep(min(sent-now, sleepMax)); err != nil {
			return err
		}
	}
	if s.length > 0 && now-s.began >= s.length {
		s.producer.Stop()
	}
	record.Key = stamp{run: s.run.id, sequence: uint32(i), sent: sent}.encode()
	if s.scatter != nil {
		s.scatter.Prepare(i, record)
	} else if s.due != nil {
		record.Headers = load.DueHeader(s.due(i).UnixMilli())
	}
	return nil
}

func (s *sender) acknowledged(record *kgo.Record) {
	key, _ := decodeStamp(record.Key) // prepare stamps every record.
	wall, now := s.run.clock.Read()
	s.latency.Add(now - key.sent)
	if s.due != nil && wall.After(s.due(int(key.sequence))) {
		s.afterDue++
	}
}

// throughput returns the result of a successful send.
func (s *sender) throughput() *throughput {
	acked := s.producer.Acked()
	return newThroughput(acked, acked*s.run.size, s.took)
}
