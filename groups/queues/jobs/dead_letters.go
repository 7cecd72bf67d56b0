package jobs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// This file reads a group's dead-letter topic, for lists and redrives, and stores which of its dead
// letters the group has finished with.

const (
	// scanBytesMax limits what one request reads, in decompressed bytes. A read counts as at least
	// readBytesMin, which also limits the number of RPCs.
	scanBytesMax, readBytesMin = 64 << 20, 32 << 10
	// readBytesMax limits one read, which has at least one batch.
	readBytesMax = 1 << 20
)

var (
	readCall     = queues.Call[readRequest, []byte]{Name: "read for shares"}
	redrivesCall = queues.Call[redrivesRequest, deadletter.Progress]{
		Name: "change redrives of share group",
		Check: func(q *redrivesRequest) error {
			return cmp.Or(metadata.ValidTopicName(q.Topic), queues.ValidStart(q.Partition, 0))
		},
	}
)

type readRequest struct {
	Partition share.Partition `json:"Partition"`
	From      batch.Offset    `json:"From"`
	MaxBytes  int             `json:"MaxBytes"`
	Wanted    *wantedLetters  `json:"Wanted,omitempty"`
}

// handleRead reads batches from a partition that this node leads. It returns no data if the offset
// is out of range.
func (n *Service) handleRead(ctx context.Context, _ string, q *readRequest) ([]byte, error) {
	p, err := n.Leading(q.Partition)
	if err != nil {
		return nil, err
	}
	if q.Wanted != nil {
		return n.readWanted(ctx, p, q)
	}
	batches, err := n.ReadBatches(ctx, p, q.From, min(q.MaxBytes, readBytesMax))
	if errors.Is(err, log.ErrOffsetOutOfRange) {
		return nil, nil
	}
	return batches, err
}

// readJob reads one record at its partition's leader. It returns nil if the record is gone. size is
// the cost of the read.
func (n *Service) readJob(
	ctx context.Context, p share.Partition, at batch.Offset,
) (found *deadletter.Job, size int, err error) {
	batches, err := readCall.AtLeader(ctx, n.Node, p, &readRequest{p, at, 1, nil})
	for b := range dispatch.Batches(batches) {
		err = dispatch.EachRecord(b, func(offset batch.Offset, r batch.Record) {
			size += sizeOf(r)
			if offset == at && !b.IsControl() {
				found = new(deadletter.JobOf(b, cloneRecord(r)))
			}
		})
	}
	return found, max(size, readBytesMin), err
}

// recordOverhead makes a record without content count towards scanBytesMax.
const recordOverhead = 64

func sizeOf(r batch.Record) int {
	return recordOverhead + len(r.Key) + len(r.Value) + len(r.Headers.Bytes)
}

// cloneRecord returns a copy of r that does not refer to the reader's buffer.
func cloneRecord(r batch.Record) batch.Record {
	r.Key, r.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
	r.Headers.Bytes = bytes.Clone(r.Headers.Bytes)
	return r
}

type redrivesRequest struct {
	Topic     string            `json:"Topic"`
	Partition share.Partition   `json:"Partition"`
	Change    deadletter.Change `json:"Change"`
}

func (n *Service) handleRedrives(
	ctx context.Context, group string, q *redrivesRequest,
) (deadletter.Progress, error) {
	return queues.Await(ctx, func(reply func(deadletter.Progress, error)) {
		n.o.Groups.ChangeRedrives(group, q.Topic, q.Partition, &q.Change, n.now(), reply)
	})
}

// deadLetters is one request's view of a group's dead-letter topic.
type deadLetters struct {
	n          *Service
	ctx        context.Context
	group      string
	topic      string
	partitions []letterPartition
	targets    targets
	scanned    int // see scanBytesMax
	// wanted, unless it is nil, lets a scan pass over other records without visiting them.
	wanted *wantedLetters
}

// letterPartition is one partition of the dead-letter topic.
type letterPartition struct {
	key        share.Partition
	first, end batch.Offset
	deadletter.Progress
}

// letter is a record of the dead-letter topic.
type letter struct {
	deadletter.Letter
	isOurs bool // it is a dead letter of the group; Letter is not valid otherwise
	at     batch.Offset
	time   clock.UnixMs
	record batch.Record // valid only during the scan's callback
}

// openDeadLetters looks up the range of each partition, and what the group reads. The caller needs
// Read on the topic.
func (n *Service) openDeadLetters(
	ctx context.Context, group string, may queues.TopicCheck,
) (*deadLetters, error) {
	known, err := n.Starts(ctx, group)
	if err != nil {
		return nil, err
	}
	name := n.DeadLetterTopic(group)
	topic := n.o.Replicas.Image().Topic(name)
	switch {
	case name == "":
		return nil, fmt.Errorf("%w: group %s has no dead-letter topic, and so no dead jobs",
			queues.ErrRefused, group)
	case !may(acl.Read, name):
		return nil, fmt.Errorf("%w: the request needs Read on the group's dead-letter topic",
			queues.ErrNotAuthorized)
	case topic == nil:
		return nil, fmt.Errorf("%w: %s", metadata.ErrUnknownTopic, name)
	}
	d, keys := &deadLetters{n: n, ctx: ctx, group: group, topic: name}, queues.KeysOf(topic)
	d.targets = targetsOf(n.o.Replicas.Image(), group, &known)
	firsts := n.Offsets(ctx, keys, partition.EarliestTimestamp)
	ends := n.Offsets(ctx, keys, partition.LatestTimestamp)
	if len(firsts) < len(keys) || len(ends) < len(keys) {
		return nil, fmt.Errorf("%w: not all partitions of %s have a leader", queues.ErrUnavailable, name)
	}
	for _, key := range keys {
		p := letterPartition{key, firsts[key], ends[key], known.Redrives[key.Index]}
		p.Done = deadletter.Union(p.Done, deadletter.Range(0, p.first))
		d.partitions = append(d.partitions, p)
	}
	return d, nil
}

func (d *deadLetters) canScan() bool { return d.scanned < scanBytesMax }

// scan does one read, and calls visit for its records from offset from up to end that are not done.
// It stops before the first record for which visit returns false, or at scanBytesMax. It returns
// the offset at which to continue.
func (d *deadLetters) scan(
	p *letterPartition, from, end batch.Offset, maxBytes int, visit func(*letter) bool,
) (next batch.Offset, _ error) {
	q := readRequest{p.key, from, maxBytes, nil}
	if w := d.wanted; w != nil && end > from+1 {
		q.Wanted = &wantedLetters{w.IDs, w.Original, p.Done}
	}
	batches, err := readCall.AtLeader(d.ctx, d.n.Node, p.key, &q)
	if err != nil {
		return from, err
	}
	defer func() { d.scanned += readBytesMin }()
	if len(batches) == 0 {
		// Retention may have deleted the requested offset in the meantime. Continue at the new log start
		// offset.
		first, ok := d.n.Offsets(d.ctx, []share.Partition{p.key}, partition.EarliestTimestamp)[p.key]
		if !ok {
			return from, queues.NoLeader(d.topic, p.key.Index)
		}
		if first > from {
			return min(first, end), nil
		}
		return end, nil
	}
	for b := range dispatch.Batches(batches) {
		if next = min(b.LastOffset()+1, end); b.IsControl() {
			continue
		}
		isStopped := false
		err := dispatch.EachRecord(b, func(offset batch.Offset, r batch.Record) {
			if offset < from || offset >= end || isStopped {
				return
			}
			if isStopped = !d.canScan(); !isStopped && !p.Done.Has(offset) {
				l := letter{at: offset, time: b.Timestamp(r), record: r}
				l.Letter, l.isOurs = deadletter.Read(r)
				l.isOurs = l.isOurs && l.Group == d.group
				d.targets.follow(d.n.o.Replicas.Image(), &l)
				isStopped = !visit(&l)
			}
			d.scanned += sizeOf(r)
			if isStopped {
				next = offset
			}
		})
		if err != nil || isStopped || next == end {
			return next, err
		}
	}
	return next, nil
}

// lettersSince returns the time of the oldest dead letter in a topic, or now if there is none. It
// returns 0 if that cannot be told, because another writer's record comes first.
func (n *Service) lettersSince(ctx context.Context, topic *metadata.Topic) (clock.UnixMs, error) {
	since, d := n.now(), &deadLetters{n: n, ctx: ctx, topic: topic.Name}
	firsts, ends := n.Bounds(ctx, queues.KeysOf(topic))
	for _, key := range queues.KeysOf(topic) {
		p, isRead := letterPartition{key: key, first: firsts[key], end: ends[key]}, false
		if p.first < 0 || p.end < 0 {
			return 0, queues.NoLeader(topic.Name, key.Index)
		}
		for from, err := p.first, error(nil); from < p.end && !isRead; {
			d.scanned = 0
			if from, err = d.scan(&p, from, p.end, 1, func(l *letter) bool {
				if since, isRead = min(since, l.time), true; l.Group == "" {
					since = 0
				}
				return false
			}); err != nil {
				return 0, err
			}
		}
	}
	return since, nil
}

// source returns the topic of a dead letter's original record, or nil if it no longer exists.
func (d *deadLetters) source(l *letter) *metadata.Topic {
	return sourceOf(d.n.o.Replicas.Image(), l)
}

func sourceOf(image *metadata.Image, l *letter) *metadata.Topic {
	topic := image.Topic(l.Topic)
	if topic == nil || topic.Internal || int(l.Partition) >= len(topic.Partitions) ||
		// If the topic was recreated, the offset refers to a different record.
		l.Omitted != "" && l.TopicID != deadletter.TopicID(topic.ID) {
		return nil
	}
	return topic
}

// content returns the record and the options of a dead job, or nil if they are gone. If the dead
// letter omits them, they come from the source topic, on which the caller must have Read.
func (d *deadLetters) content(l *letter) (*deadletter.Job, error) {
	if l.Omitted == "" {
		return new(deadletter.JobInLetter(l.record)), nil
	}
	topic := d.source(l)
	if topic == nil {
		return nil, nil //nolint:nilnil // A deleted original is not an error.
	}
	original, size, err := d.n.readJob(d.ctx, queues.KeyOf(topic, l.Partition), l.Offset)
	d.scanned += size
	return original, err
}

// change stores a change of the progress in a partition, and updates p.
func (d *deadLetters) change(p *letterPartition, c deadletter.Change) error {
	c.Done = deadletter.Union(c.Done, deadletter.Range(0, p.Done.Skip(0)))
	progress, err := redrivesCall.AtCoordinator(d.ctx, d.n.Node, d.group,
		&redrivesRequest{d.topic, p.key, c})
	if errors.Is(err, deadletter.ErrFragmented) {
		return fmt.Errorf("%w: %w in %s-%d; run a redrive without a filter, or delete the oldest "+
			"records of that partition", queues.ErrRefused, err, d.topic, p.key.Index)
	}
	if err == nil {
		p.Progress = progress
	}
	return err
}

// dedupMs returns how long a topic remembers a message ID.
func (n *Service) dedupMs(topic *metadata.Topic) int64 {
	if !topic.Config.DedupEnable {
		return 0
	}
	return cmp.Or(topic.Config.DedupTTLMs, n.o.DedupTTL.Milliseconds())
}
