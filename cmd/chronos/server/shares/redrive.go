package shares

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/validator"
)

const (
	// RedriveMax bounds the letters of its group that one Redrive takes.
	RedriveMax = 10_000
	// redriveReadBytes is how much of the dead-letter topic is read at once, redriveBatchBytes about
	// how large a batch of records is that are sent back, and redriveStepsMax how often that is done.
	redriveReadBytes  = 1 << 20
	redriveBatchBytes = 256 << 10
	redriveStepsMax   = 64
	// redriveHeldBytes bounds the records of one step. A read of letters may stand for far more than
	// its size, if they are compressed or have no copies.
	redriveHeldBytes = 8 << 20
)

var (
	readCall     = call[readQuestion, []byte]{"read for shares", (*Node).readHere}
	redrivenCall = call[redrivenQuestion, none]{"share group has redriven", (*Node).redrivenHere}
)

type readQuestion struct {
	Partition share.Partition `json:"Partition"`
	From      batch.Offset    `json:"From"`
	MaxBytes  int             `json:"MaxBytes"`
}

// readHere gives nothing for an offset that is not there.
func (n *Node) readHere(_ context.Context, _ string, q *readQuestion) ([]byte, error) {
	p, err := n.leading(q.Partition)
	if err != nil {
		return nil, err
	}
	batches, _, err := (&ledLog{n, p, p.LeaderEpoch()}).Read(nil, q.From,
		min(q.MaxBytes, redriveReadBytes), false)
	if errors.Is(err, log.ErrOffsetOutOfRange) {
		return nil, nil
	}
	return batches, err
}

type redrivenQuestion struct {
	Topic     string          `json:"Topic"`
	Partition share.Partition `json:"Partition"`
	Next      batch.Offset    `json:"Next"`
}

func (n *Node) redrivenHere(ctx context.Context, group string, q *redrivenQuestion) (none, error) {
	return await(ctx, func(reply func(none, error)) {
		n.o.Groups.CommitRedriven(group, groups.CommittedOffset{
			Topic: q.Topic, TopicID: groups.TopicID(q.Partition.Topic), Partition: q.Partition.Index,
			Offset: int64(q.Next),
		}, func(err error) { reply(none{}, err) })
	})
}

// Redrive says which dead letters are to be sent back.
type Redrive struct {
	Limit int // of the group's own letters; 0 only counts
	// Until has, by partition of the dead-letter topic, the offset at which to stop. Without it that
	// is the end now. Who goes on passes what the first answer had, or a record that dies again at
	// once would go round for ever.
	Until []batch.Offset
	// AllGroups delivers the records to every share group of their topic, not only to this one.
	AllGroups bool
}

// Redriven is what has come of it.
type Redriven struct {
	Topic string
	// Sent are back in their partitions. Others are no letters of this group. Lost are letters whose
	// record is nowhere any more, or whose topic is not.
	Sent, Others, Lost int64
	// Left is how many offsets are still to be looked at.
	Left  int64
	Until []batch.Offset
}

// redriving is one Redrive.
type redriving struct {
	n     *Node
	ctx   context.Context
	group string
	Redriven
	limit, steps int
	allGroups    bool
}

// Redrive appends the records of a group's dead letters to the partitions that they are from, as
// new records, and notes with the group how far it is. A crash in between has them sent again, and
// their message ids keep them out.
func (n *Node) Redrive(ctx context.Context, group string, order Redrive) (Redriven, error) {
	known, err := describeCall.atCoordinator(ctx, n, group, &describeRequest{StartsOnly: true})
	if err != nil {
		return Redriven{}, err
	}
	name := n.config(group).DeadLetterTopic
	topic := n.o.Replicas.Image().Topic(name)
	switch {
	case name == "":
		return Redriven{}, fmt.Errorf("%w: group %s has no dead letters; %s names their topic",
			ErrRefused, group, metadata.ConfigDeadLetterTopic)
	case topic == nil:
		return Redriven{}, fmt.Errorf("%w: %s", metadata.ErrUnknownTopic, name)
	}
	var keys []share.Partition
	for i := range int32(len(topic.Partitions)) {
		keys = append(keys, keyOf(topic, i))
	}
	firsts := n.Offsets(ctx, keys, partition.EarliestTimestamp)
	ends := n.Offsets(ctx, keys, partition.LatestTimestamp)
	if len(firsts) < len(keys) || len(ends) < len(keys) {
		return Redriven{}, fmt.Errorf("%w: not all partitions of %s have a leader", ErrUnavailable, name)
	}
	r := redriving{n: n, ctx: ctx, group: group, limit: min(order.Limit, RedriveMax)}
	r.Topic, r.allGroups = name, order.AllGroups
	for i, key := range keys {
		from, end := max(firsts[key], known.Redriven[key.Index]), ends[key]
		if order.Until != nil {
			if end = 0; i < len(order.Until) {
				end = min(ends[key], order.Until[i])
			}
		}
		for ; err == nil && from < end && r.limit > 0 && r.steps < redriveStepsMax; r.steps++ {
			from, err = r.step(key, from, end)
		}
		r.Left, r.Until = r.Left+int64(max(end-from, 0)), append(r.Until, end)
	}
	if r.Sent > 0 && !r.allGroups && n.mayHaveOldBrokers() {
		n.o.Logger.Warn("a broker of the first release would deliver these redriven records to all share"+
			" groups; upgrade all brokers and run chronos cluster upgrade", zap.String("group", group))
	}
	return r.Redriven, err
}

// step does one read's worth, and returns where to go on.
func (r *redriving) step(key share.Partition, from, end batch.Offset) (batch.Offset, error) {
	batches, err := readCall.atLeader(r.ctx, r.n, key, &readQuestion{key, from, redriveReadBytes})
	if err != nil {
		return from, err
	}
	if len(batches) == 0 {
		// Retention may have passed from since it was asked for, and what follows is still there.
		first, ok := r.n.Offsets(r.ctx, []share.Partition{key}, partition.EarliestTimestamp)[key]
		if !ok {
			return from, fmt.Errorf("%w: no leader answers for %s-%d", ErrUnavailable, r.Topic, key.Index)
		}
		if first > from {
			return min(first, end), nil
		}
	}
	s, next := sending{redriving: r, parcels: map[share.Partition][]parcel{}}, end
	for b := range dispatch.Batches(batches) {
		if next = min(b.LastOffset()+1, end); b.IsControl() {
			continue
		}
		isCut := false
		err = errors.Join(err, dispatch.EachRecord(b, func(offset batch.Offset, record batch.Record) {
			switch {
			case offset < from || offset >= end || isCut || s.err != nil:
			case r.limit == 0 || s.bytes >= redriveHeldBytes:
				next, isCut = offset, true
			default:
				s.add(record, deadletter.ID(r.group, key, offset))
			}
		}))
		if isCut {
			break
		}
	}
	if err = errors.Join(err, s.err); err == nil {
		err = s.sendAndNote(&redrivenQuestion{r.Topic, key, next})
	}
	if err != nil {
		return from, err
	}
	r.Sent, r.Others, r.Lost = r.Sent+s.sent, r.Others+s.others, r.Lost+s.lost
	return next, nil
}

// sending is the records of one step.
type sending struct {
	*redriving
	parcels            map[share.Partition][]parcel
	sent, others, lost int64
	bytes              int
	withoutIDs         string // a topic of the parcels that would take them twice
	err                error
}

// parcel is a record on its way back.
type parcel struct {
	batch.RecordFields
	topic string
	was   batch.Offset
}

func (s *sending) add(record batch.Record, id string) {
	l, ok := deadletter.Read(record)
	if !ok || l.Group != s.group {
		s.others++
		return
	}
	s.limit--
	topic := s.n.o.Replicas.Image().Topic(l.Topic)
	isThere := topic != nil && !topic.Internal && int(l.Partition) < len(topic.Partitions)
	// In a topic that was made anew, another record has the offset.
	isThere = isThere && (l.Omitted == "" || l.TopicID == deadletter.TopicID(topic.ID))
	if isThere && l.Omitted != "" {
		record, isThere = s.original(keyOf(topic, l.Partition), l.Offset)
	}
	if !isThere {
		if s.err == nil {
			s.lost++
			s.n.o.Logger.Info("a dead letter cannot be sent back: its record or its topic is gone",
				zap.String("group", s.group), zap.String("topic", l.Topic),
				zap.Int32("partition", l.Partition), zap.Int64("offset", int64(l.Offset)))
		}
		return
	}
	to := keyOf(topic, l.Partition)
	s.bytes += len(record.Key) + len(record.Value) + len(record.Headers.Bytes)
	fields := deadletter.Copy(owned(record), id, s.n.now())
	if !s.allGroups {
		fields.Headers = s.addressed(fields.Headers, topic)
	}
	s.parcels[to] = append(s.parcels[to], parcel{fields, l.Topic, l.Offset})
	if !topic.Config.DedupEnable {
		s.withoutIDs = l.Topic
	}
}

// addressed adds the header that names the group. It removes the topic's own header for a due time,
// because the scheduler would deliver the record in a new batch, which is for all groups.
func (s *sending) addressed(headers []batch.Header, topic *metadata.Topic) []batch.Header {
	if names := validator.ControlNames(&topic.Config); names.Ts != "" && !names.NoSchedules {
		headers = slices.DeleteFunc(headers, func(h batch.Header) bool { return h.Key == names.Ts })
	}
	return append(headers, batch.Header{Key: deadletter.HeaderRedriveGroup, Value: []byte(s.group)})
}

// owned returns a record that outlives its reader.
func owned(r batch.Record) batch.Record {
	r.Key, r.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
	r.Headers.Bytes = bytes.Clone(r.Headers.Bytes)
	return r
}

// original reads a record where it has always been.
func (s *sending) original(p share.Partition, at batch.Offset) (found batch.Record, ok bool) {
	var batches []byte
	batches, s.err = readCall.atLeader(s.ctx, s.n, p, &readQuestion{p, at, 1})
	for b := range dispatch.Batches(batches) {
		s.err = dispatch.EachRecord(b, func(offset batch.Offset, r batch.Record) {
			if offset == at && !b.IsControl() {
				found, ok = owned(r), true
			}
		})
	}
	return found, ok
}

// sendAndNote ends a step. If to repeat it could double records, its error is none that passes: a
// person decides then.
func (s *sending) sendAndNote(q *redrivenQuestion) error {
	err := s.send()
	if err == nil {
		_, err = redrivenCall.atCoordinator(s.ctx, s.n, s.group, q)
	}
	if err == nil || s.withoutIDs == "" {
		return err
	}
	cause := err.Error()
	if !IsPassing(err) && !errors.Is(err, ErrRefused) { // It may name files.
		cause = "a step has failed, and the server's log says why"
		s.n.o.Logger.Warn("a redrive has failed", zap.String("group", s.group),
			zap.String("topic", s.withoutIDs), zap.Error(err))
	}
	return fmt.Errorf("%w: %s; %s has no message ids, so another try may send some records twice",
		ErrRefused, cause, s.withoutIDs)
}

// send appends the parcels. One whose batch is refused goes on record by record.
func (s *sending) send() error {
	options := batch.BuilderOptions{BaseTimestamp: s.n.now()}.NoProducer()
	if !s.allGroups {
		options = options.ForOneShareGroup()
	}
	for to, records := range s.parcels {
		for bytesMax := redriveBatchBytes; len(records) > 0; {
			builder := batch.NewBuilder(options)
			for n := 0; n < len(records) && (n == 0 || builder.Len() < bytesMax); n++ {
				if err := builder.Append(records[n].RecordFields); err != nil {
					return err
				}
			}
			b, err := builder.Build(nil)
			if err == nil {
				_, err = appendCall.atLeader(s.ctx, s.n, to, &appendQuestion{To: to, Batch: b})
			}
			switch isRefused := errors.Is(err, dispatch.ErrLetterRefused); {
			case isRefused && builder.Count() > 1:
				bytesMax = 0
			case isRefused:
				return fmt.Errorf("%w: the record that was at offset %d of %s-%d cannot go back; change its"+
					" topic so that it can: %w", ErrRefused, records[0].was, records[0].topic, to.Index, err)
			case err != nil:
				return err
			default:
				s.sent, records = s.sent+int64(builder.Count()), records[builder.Count():]
			}
		}
	}
	return nil
}
