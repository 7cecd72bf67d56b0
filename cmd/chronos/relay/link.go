package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
)

const (
	fetchWait     = 2 * time.Second
	readCommitted = 1
)

// link reads partitions of one topic from their leader. Unlike a consumer, it never moves an offset
// or reconnects by itself, because the log might then be another one.
type link struct {
	broker kmsg.Requestor
	name   string
	topic  topic
}

// cursor is the next place to read in a partition. While it has a Sum, the record before it is read
// again and compared.
type cursor struct {
	mark
	partition int32
	start     int64 // of the log
	idle      int   // counts the fetches since the last one with data
	err       error // ends the reading

	isVerified bool
}

// gap means that a partition does not continue at its mark.
type gap struct {
	cause    string
	resumeAt int64
}

func (g *gap) Error() string { return fmt.Sprintf("%s; to go on at offset %d", g.cause, g.resumeAt) }

func (c *cursor) diverged(resumeAt int64) error {
	return &gap{fmt.Sprintf("the source was restored or has lost records, because its offset %d is "+
		"not the one that was copied", c.Next-1), max(resumeAt, c.start)}
}

// check compares the mark with the log's bounds, and with the end of its leader epoch, or -1.
func (c *cursor) check(start, end, epochEnd int64) error {
	c.start = start
	switch {
	case c.Next == service.Earliest:
	case epochEnd >= 0 && epochEnd < c.Next:
		return c.diverged(epochEnd)
	case end < c.Next:
		return c.diverged(start)
	case c.Next < start:
		return &gap{fmt.Sprintf("retention or a deletion has removed the offsets %d to %d before they "+
			"were copied", c.Next, start-1), start}
	case c.Next == start:
		c.Sum = 0
	}
	return nil
}

// verify sets the error of each cursor that does not fit its log.
func (l link) verify(ctx context.Context, cursors []*cursor) error {
	starts, err := l.offsets(ctx, cursors, service.Earliest)
	if err != nil {
		return err
	}
	ends, err := l.offsets(ctx, cursors, service.Latest)
	if err != nil {
		return err
	}
	epochEnds, err := l.epochEnds(ctx, cursors)
	if err != nil {
		return err
	}
	for _, c := range cursors {
		start, hasStart := starts[c.partition]
		end, hasEnd := ends[c.partition]
		epochEnd, hasEpochEnd := epochEnds[c.partition]
		if hasStart && hasEnd && hasEpochEnd {
			c.err = c.check(start, end, epochEnd)
		} else {
			c.err = service.ErrorOf(kerr.LeaderNotAvailable.Code, nil)
		}
	}
	return nil
}

// offsets leaves out the partitions that fail, as epochEnds does.
func (l link) offsets(ctx context.Context, cursors []*cursor, at int64) (map[int32]int64, error) {
	request, t := kmsg.NewPtrListOffsetsRequest(), kmsg.ListOffsetsRequestTopic{Topic: l.name}
	for _, c := range cursors {
		t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition: c.partition, CurrentLeaderEpoch: l.topic.leaders[c.partition].epoch, Timestamp: at,
		})
	}
	request.Topics = append(request.Topics, t)
	response, err := request.RequestWith(ctx, l.broker)
	if err != nil {
		return nil, err
	}
	offsets := map[int32]int64{}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 && p.Offset >= 0 {
				offsets[p.Partition] = p.Offset
			}
		}
	}
	return offsets, nil
}

func (l link) epochEnds(ctx context.Context, cursors []*cursor) (map[int32]int64, error) {
	ends, t := map[int32]int64{}, kmsg.OffsetForLeaderEpochRequestTopic{Topic: l.name}
	for _, c := range cursors {
		if current := l.topic.leaders[c.partition].epoch; c.Epoch < 0 || c.Epoch >= current {
			ends[c.partition] = -1
		} else {
			t.Partitions = append(t.Partitions, kmsg.OffsetForLeaderEpochRequestTopicPartition{
				Partition: c.partition, CurrentLeaderEpoch: current, LeaderEpoch: c.Epoch,
			})
		}
	}
	if len(t.Partitions) == 0 {
		return ends, nil
	}
	request := kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1}
	request.Topics = append(request.Topics, t)
	response, err := request.RequestWith(ctx, l.broker)
	if err != nil {
		return nil, err
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				ends[p.Partition] = p.EndOffset
			}
		}
	}
	return ends, nil
}

// fetchSize limits a response and each of its partitions in bytes, and the wait for records.
type fetchSize struct {
	response, partition int
	wait                time.Duration
}

// fetchByName is for a topic without an ID. Its broker may still offer the versions that need one.
type fetchByName struct{ *kmsg.FetchRequest }

// MaxVersion returns the last version that has topic names.
func (fetchByName) MaxVersion() int16 { return 12 }

// fetch sends one request, visits the new offsets, and moves the cursors or sets their errors.
func (l link) fetch(
	ctx context.Context, cursors []*cursor, size fetchSize, visit func(record) error,
) (hasMore bool, _ error) {
	t := kmsg.FetchRequestTopic{Topic: l.name, TopicID: l.topic.id}
	byPartition := make(map[int32]*cursor, len(cursors))
	for _, c := range cursors {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.CurrentLeaderEpoch = c.partition, l.topic.leaders[c.partition].epoch
		p.FetchOffset, p.PartitionMaxBytes = c.Next, int32(size.partition)
		if c.Sum != 0 {
			p.FetchOffset--
		}
		t.Partitions, byPartition[c.partition] = append(t.Partitions, p), c
	}
	request := kmsg.NewPtrFetchRequest()
	request.MaxWaitMillis, request.IsolationLevel = int32(size.wait.Milliseconds()), readCommitted
	request.MinBytes, request.MaxBytes = 1, int32(size.response)
	request.Topics = append(request.Topics, t)
	var versioned kmsg.Request = request
	if l.topic.id == [16]byte{} {
		versioned = fetchByName{request}
	}
	raw, err := l.broker.Request(ctx, versioned)
	response, ok := raw.(*kmsg.FetchResponse)
	if err != nil || !ok {
		return false, err
	}
	for _, t := range response.Topics {
		for i, p := range t.Partitions {
			if c := byPartition[p.Partition]; c != nil {
				c.err = cmp.Or(service.ErrorOf(p.ErrorCode, nil), c.read(&t.Partitions[i], visit))
				hasMore = hasMore || c.Next < p.LastStableOffset
			}
		}
	}
	return hasMore, service.ErrorOf(response.ErrorCode, nil)
}

func (c *cursor) read(p *kmsg.FetchResponseTopicPartition, visit func(record) error) error {
	c.idle++
	if len(p.RecordBatches) > 0 {
		c.idle = 0
	}
	err := decode(p, func(r record) error {
		switch {
		case r.offset < c.Next-1:
			return nil
		case r.offset >= c.Next:
			c.mark = markAt(r.offset + 1)
			return visit(r)
		case c.Sum != 0 && !r.isAbsent && r.mark().Sum != c.Sum:
			return c.diverged(c.start)
		}
		c.Sum = 0
		return nil
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}
