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
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/validator"
)

const (
	// RedriveMax is the maximum number of a group's dead letters that one Redrive call processes.
	RedriveMax = 10_000
	// redriveReadBytes is the amount that one step reads from the dead-letter topic. redriveBatchBytes
	// is the target size of the appended batches. redriveStepsMax limits the steps of one Redrive
	// call.
	redriveReadBytes  = 1 << 20
	redriveBatchBytes = 256 << 10
	redriveStepsMax   = 64
	// redriveBufferBytes limits the records that one step buffers. They can be far larger than the
	// bytes read, if the dead letters are compressed or only refer to their original records.
	redriveBufferBytes = 8 << 20
)

var (
	readCall     = call[readRequest, []byte]{"read for shares", (*Node).handleRead}
	redrivenCall = call[redrivenRequest, none]{"share group has redriven", (*Node).handleRedriven}
)

type readRequest struct {
	Partition share.Partition `json:"Partition"`
	From      batch.Offset    `json:"From"`
	MaxBytes  int             `json:"MaxBytes"`
}

// handleRead reads batches from a partition that this node leads. It returns no data if the offset
// is out of range.
func (n *Node) handleRead(_ context.Context, _ string, q *readRequest) ([]byte, error) {
	p, err := n.leading(q.Partition)
	if err != nil {
		return nil, err
	}
	batches, _, err := (&leaderLog{n, p, p.LeaderEpoch()}).Read(nil, q.From,
		min(q.MaxBytes, redriveReadBytes), false)
	if errors.Is(err, log.ErrOffsetOutOfRange) {
		return nil, nil
	}
	return batches, err
}

type redrivenRequest struct {
	Topic     string          `json:"Topic"`
	Partition share.Partition `json:"Partition"`
	Next      batch.Offset    `json:"Next"`
}

func (n *Node) handleRedriven(ctx context.Context, group string, q *redrivenRequest) (none, error) {
	return await(ctx, func(reply func(none, error)) {
		n.o.Groups.CommitRedriven(group, groups.CommittedOffset{
			Topic: q.Topic, TopicID: groups.TopicID(q.Partition.Topic), Partition: q.Partition.Index,
			Offset: int64(q.Next),
		}, func(err error) { reply(none{}, err) })
	})
}

// Redrive selects the dead letters to append to their source partitions again.
type Redrive struct {
	Limit int // maximum dead letters of this group to process; 0 only computes Left
	// Until holds the offset at which to stop in each partition of the dead-letter topic. The default
	// is the current end offset. Follow-up calls must pass the Until of the first result. Otherwise a
	// record that immediately fails again would be redriven forever.
	Until []batch.Offset
	// AllGroups delivers the records to every share group of their topic, not only to this one.
	AllGroups bool
	// May is required. The caller needs Read on the dead-letter topic. Any writer of that topic can
	// forge the headers that name a dead letter's source, so each dead letter also needs Write on its
	// source topic, and Read if the original record is fetched from there.
	May TopicCheck
}

// Redriven is the result of a Redrive call.
type Redriven struct {
	Topic string
	// Sent counts the records appended to their source partitions. Others counts skipped records that
	// are not dead letters of this group. Lost counts dead letters whose original record or topic no
	// longer exists.
	Sent, Others, Lost int64
	// Left is the number of offsets that remain to be processed.
	Left  int64
	Until []batch.Offset
}

// redriveRun is the state of one Redrive call.
type redriveRun struct {
	n     *Node
	ctx   context.Context
	group string
	Redriven
	limit, steps int
	allGroups    bool
	may          TopicCheck
}

// Redrive appends a group's dead-lettered records to their source partitions as new records, and
// then commits its progress at the coordinator. After a crash between these steps, the records are
// sent again and deduplicated by their message IDs.
func (n *Node) Redrive(ctx context.Context, group string, options Redrive) (Redriven, error) {
	known, err := describeCall.atCoordinator(ctx, n, group, &describeRequest{StartsOnly: true})
	if err != nil {
		return Redriven{}, err
	}
	name := n.config(group).DeadLetterTopic
	topic := n.o.Replicas.Image().Topic(name)
	switch {
	case name == "":
		return Redriven{}, fmt.Errorf("%w: group %s has no dead-letter topic; set %s to configure one",
			ErrRefused, group, metadata.ConfigDeadLetterTopic)
	case !options.May(acl.Read, name):
		return Redriven{}, fmt.Errorf("%w: a redrive needs Read on the group's dead-letter topic",
			ErrNotAuthorized)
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
	r := redriveRun{n: n, ctx: ctx, group: group, limit: min(options.Limit, RedriveMax)}
	r.Topic, r.allGroups, r.may = name, options.AllGroups, options.May
	for i, key := range keys {
		from, end := max(firsts[key], known.Redriven[key.Index]), ends[key]
		if options.Until != nil {
			if end = 0; i < len(options.Until) {
				end = min(ends[key], options.Until[i])
			}
		}
		for ; err == nil && from < end && r.limit > 0 && r.steps < redriveStepsMax; r.steps++ {
			from, err = r.step(key, from, end)
		}
		r.Left, r.Until = r.Left+int64(max(end-from, 0)), append(r.Until, end)
	}
	if r.Sent > 0 && !r.allGroups && n.mayHaveOldBrokers() {
		n.o.Logger.Warn("a broker of an older version would deliver these redriven records to all"+
			" share groups; upgrade all brokers and run chronos cluster upgrade",
			zap.String("group", group))
	}
	return r.Redriven, err
}

// step redrives the dead letters of one read, and returns the offset at which to continue. At a
// dead letter that the caller may not redrive, it commits the earlier ones and fails.
func (r *redriveRun) step(key share.Partition, from, end batch.Offset) (batch.Offset, error) {
	batches, err := readCall.atLeader(r.ctx, r.n, key, &readRequest{key, from, redriveReadBytes})
	if err != nil {
		return from, err
	}
	if len(batches) == 0 {
		// Retention may have deleted the requested offset in the meantime. Continue at the new log start
		// offset.
		first, ok := r.n.Offsets(r.ctx, []share.Partition{key}, partition.EarliestTimestamp)[key]
		if !ok {
			return from, fmt.Errorf("%w: no leader responds for %s-%d", ErrUnavailable, r.Topic, key.Index)
		}
		if first > from {
			return min(first, end), nil
		}
	}
	s, next := redriveStep{redriveRun: r, records: map[share.Partition][]redriveRecord{}}, end
	for b := range dispatch.Batches(batches) {
		if next = min(b.LastOffset()+1, end); b.IsControl() {
			continue
		}
		isFull := false
		err = errors.Join(err, dispatch.EachRecord(b, func(offset batch.Offset, record batch.Record) {
			switch {
			case offset < from || offset >= end || isFull || s.err != nil:
			case r.limit == 0 || s.bytes >= redriveBufferBytes:
				next, isFull = offset, true
			default:
				if s.add(record, key, offset); s.denied != nil {
					next, isFull = offset, true
				}
			}
		}))
		if isFull {
			break
		}
	}
	if err = errors.Join(err, s.err); err == nil {
		err = s.sendAndCommit(&redrivenRequest{r.Topic, key, next})
	}
	if err != nil {
		return from, err
	}
	r.Sent, r.Others, r.Lost = r.Sent+s.sent, r.Others+s.others, r.Lost+s.lost
	return next, s.denied
}

// redriveStep buffers the records of one step, by destination partition.
type redriveStep struct {
	*redriveRun
	records            map[share.Partition][]redriveRecord
	sent, others, lost int64
	bytes              int
	noDedupTopic       string // a destination topic with deduplication disabled, if any
	denied             error  // why the caller may not redrive the dead letter that ended the step
	err                error
}

// redriveRecord is a record to redrive, with its original topic and offset.
type redriveRecord struct {
	batch.RecordFields
	topic  string
	offset batch.Offset
}

// add buffers the original record of the dead letter at the given offset, or counts the dead letter
// in others or lost.
func (s *redriveStep) add(record batch.Record, key share.Partition, offset batch.Offset) {
	l, ok := deadletter.Read(record)
	if !ok || l.Group != s.group {
		s.others++
		return
	}
	needs := []acl.Operation{acl.Write}
	if l.Omitted != "" {
		needs = append(needs, acl.Read)
	}
	for _, op := range needs { // This comes first, so that lost does not reveal which topics exist.
		if !s.may(op, l.Topic) {
			s.denied = fmt.Errorf("%w: the dead letter at offset %d of %s-%d needs %s on topic %.249q; "+
				"check that it is genuine before you grant that", ErrNotAuthorized, offset, s.Topic,
				key.Index, op, l.Topic)
			return
		}
	}
	s.limit--
	topic := s.n.o.Replicas.Image().Topic(l.Topic)
	exists := topic != nil && !topic.Internal && int(l.Partition) < len(topic.Partitions)
	// If the topic was recreated, the offset refers to a different record.
	exists = exists && (l.Omitted == "" || l.TopicID == deadletter.TopicID(topic.ID))
	if exists && l.Omitted != "" {
		record, exists = s.readOriginal(keyOf(topic, l.Partition), l.Offset)
	}
	if !exists {
		if s.err == nil {
			s.lost++
			s.n.o.Logger.Info("cannot redrive a dead letter: its original record or topic no longer exists",
				zap.String("group", s.group), zap.String("topic", l.Topic),
				zap.Int32("partition", l.Partition), zap.Int64("offset", int64(l.Offset)))
		}
		return
	}
	to := keyOf(topic, l.Partition)
	s.bytes += len(record.Key) + len(record.Value) + len(record.Headers.Bytes)
	fields := deadletter.Copy(cloneRecord(record), deadletter.ID(s.group, key, offset), s.n.now())
	if !s.allGroups {
		fields.Headers = s.withGroupHeader(fields.Headers, topic)
	}
	s.records[to] = append(s.records[to], redriveRecord{fields, l.Topic, l.Offset})
	if !topic.Config.DedupEnable {
		s.noDedupTopic = l.Topic
	}
}

// withGroupHeader adds the header that restricts a record to this share group. It removes the
// topic's custom due-time header, because the scheduler would deliver the record in a new batch
// that all groups receive.
func (s *redriveStep) withGroupHeader(
	headers []batch.Header, topic *metadata.Topic,
) []batch.Header {
	if names := validator.ControlNames(&topic.Config); names.Ts != "" && !names.NoSchedules {
		headers = slices.DeleteFunc(headers, func(h batch.Header) bool { return h.Key == names.Ts })
	}
	return append(headers, batch.Header{Key: deadletter.HeaderRedriveGroup, Value: []byte(s.group)})
}

// cloneRecord returns a copy of r that does not refer to the reader's buffer.
func cloneRecord(r batch.Record) batch.Record {
	r.Key, r.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
	r.Headers.Bytes = bytes.Clone(r.Headers.Bytes)
	return r
}

// readOriginal reads a dead letter's original record from its source partition.
func (s *redriveStep) readOriginal(
	p share.Partition, at batch.Offset,
) (found batch.Record, ok bool) {
	var batches []byte
	batches, s.err = readCall.atLeader(s.ctx, s.n, p, &readRequest{p, at, 1})
	for b := range dispatch.Batches(batches) {
		s.err = dispatch.EachRecord(b, func(offset batch.Offset, r batch.Record) {
			if offset == at && !b.IsControl() {
				found, ok = cloneRecord(r), true
			}
		})
	}
	return found, ok
}

// sendAndCommit appends the buffered records and commits the progress. If a retry could duplicate
// records, it returns a non-transient error, so that the operator decides whether to retry.
func (s *redriveStep) sendAndCommit(q *redrivenRequest) error {
	err := s.send()
	if err == nil {
		_, err = redrivenCall.atCoordinator(s.ctx, s.n, s.group, q)
	}
	if err == nil || s.noDedupTopic == "" {
		return err
	}
	cause := err.Error()
	if !IsTransient(err) && !errors.Is(err, ErrRefused) { // The error may contain file paths.
		cause = "a redrive step failed (see the server log)"
		s.n.o.Logger.Warn("a redrive has failed", zap.String("group", s.group),
			zap.String("topic", s.noDedupTopic), zap.Error(err))
	}
	return fmt.Errorf(
		"%w: %s; deduplication is disabled for %s, so a retry may send some records twice",
		ErrRefused, cause, s.noDedupTopic)
}

// redriveCodecs are tried in order on a record that its partition rejects, because the record may
// fit max.message.bytes only when compressed. Zstd comes last because old consumers cannot read it.
var redriveCodecs = []compression.Codec{compression.None, compression.Gzip, compression.Zstd}

// send appends the buffered records. If a partition rejects a batch, send retries with one record
// per batch, and then with compression.
func (s *redriveStep) send() error {
	options := batch.BuilderOptions{BaseTimestamp: s.n.now()}.NoProducer()
	if !s.allGroups {
		options = options.ForOneShareGroup()
	}
	for to, records := range s.records {
		for bytesMax, codecs := redriveBatchBytes, redriveCodecs; len(records) > 0; {
			options.Codec = codecs[0]
			builder := batch.NewBuilder(options)
			for n := 0; n < len(records) && (n == 0 || builder.Len() < bytesMax); n++ {
				if err := builder.Append(records[n].RecordFields); err != nil {
					return err
				}
			}
			b, err := builder.Build(nil)
			if err == nil {
				_, err = appendCall.atLeader(s.ctx, s.n, to, &appendRequest{To: to, Batch: b})
			}
			switch isRefused := errors.Is(err, dispatch.ErrLetterRejected); {
			case isRefused && builder.Count() > 1:
				bytesMax = 0
			case isRefused && len(codecs) > 1:
				bytesMax, codecs = 0, codecs[1:]
			case isRefused:
				return fmt.Errorf("%w: cannot redrive the record from offset %d of %s-%d; change the topic's "+
					"config so that it accepts the record: %w", ErrRefused, records[0].offset, records[0].topic,
					to.Index, err)
			case err != nil:
				return err
			default:
				s.sent, records = s.sent+int64(builder.Count()), records[builder.Count():]
				codecs = redriveCodecs
			}
		}
	}
	return nil
}
