package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/jobindex"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// This file finds dead letters by their schedule IDs or their original records, at the leader of a
// partition of the dead-letter topic.

const (
	// wantedBytesMax limits what one request reads once it has found a dead letter.
	wantedBytesMax = 16 << 20
	// originalsMax bounds each of the maps of a letterKeys.
	originalsMax = 1 << 16
)

// unknownID is the key of the dead letters that may have any schedule ID. No ID is empty.
var unknownID = jobindex.KeyOf(nil)

// wantedLetters lets a read leave out the other records. It only saves work: the reader must check
// each record that it gets.
type wantedLetters struct {
	IDs      [][]byte           `json:"IDs,omitempty"`
	Original *original          `json:"Original,omitempty"`
	Done     deadletter.Offsets `json:"Done"`
}

// original is the location of a dead job's record. It lacks the topic, which a restore may rename.
type original struct {
	Partition int32        `json:"Partition"`
	Offset    batch.Offset `json:"Offset"`
}

func (o original) key() jobindex.Key {
	return jobindex.KeyOf(fmt.Appendf(nil, "\x00%d:%d", o.Partition, o.Offset))
}

// wanted returns nil unless the index can find the dead letters that f selects.
func (f *Filter) wanted() *wantedLetters {
	switch {
	case f.Partition != nil && f.Offset != nil:
		return &wantedLetters{Original: &original{*f.Partition, *f.Offset}}
	case len(f.ScheduleID) > 0:
		return &wantedLetters{IDs: [][]byte{f.ScheduleID}}
	}
	return nil
}

func (w *wantedLetters) keys() []jobindex.Key {
	if w.Original != nil {
		return []jobindex.Key{w.Original.key()}
	}
	keys := []jobindex.Key{unknownID}
	for _, id := range w.IDs {
		keys = append(keys, jobindex.KeyOf(id))
	}
	return keys
}

// readWanted returns the first batches with wanted dead letters, or nothing if there is none.
func (n *Service) readWanted(
	ctx context.Context, p *partition.Partition, q *readRequest,
) (batches []byte, _ error) {
	offsets, err := n.FindLetters(ctx, p, q.Wanted.keys(), q.From)
	if err != nil {
		return nil, err
	}
	offsets = slices.DeleteFunc(offsets, q.Wanted.Done.Has)
	for read := 0; len(offsets) > 0; {
		one, err := n.ReadBatches(ctx, p, offsets[0], 1)
		if err != nil && !errors.Is(err, log.ErrOffsetOutOfRange) {
			return nil, err
		}
		end := max(offsets[0]+1, p.LogStart())
		if b, _, err := batch.Next(one); err == nil {
			end = b.LastOffset() + 1
		}
		count, _ := slices.BinarySearch(offsets, end)
		read += len(one)
		batches, offsets = append(batches, dispatch.Keep(one, offsets[:count])...), offsets[count:]
		if len(batches) > 0 && (len(batches) >= min(q.MaxBytes, readBytesMax) || read >= wantedBytesMax) {
			break
		}
	}
	return batches, nil
}

// letterKeys gives dead letters their keys. It reads the schedule ID of one that omits its record
// from the source topic, so that no lookup has to.
type letterKeys struct {
	n       *Service
	targets map[string]*targets // by group
	ids     map[jobAt][]byte    // of all records in the batches that it has read
	starts  map[share.Partition]batch.Offset
}

func (n *Service) newLetterKeys() jobindex.KeysOf { return (&letterKeys{n: n}).addAll }

func (k *letterKeys) addAll(
	ctx context.Context, b batch.Batch, add func(batch.Offset, jobindex.Key),
) error {
	if b.IsControl() {
		return nil
	}
	var omitting []letter
	err := dispatch.EachRecord(b, func(at batch.Offset, r batch.Record) {
		l, ok := deadletter.Read(r)
		if !ok {
			return
		}
		add(at, original{l.Partition, l.Offset}.key())
		if l.Omitted != "" {
			omitting = append(omitting, letter{Letter: l, at: at, time: b.Timestamp(r)})
		} else if id := deadletter.JobInLetter(r).Options.Name; len(id) > 0 {
			add(at, jobindex.KeyOf(id))
		}
	})
	for i := 0; i < len(omitting) && err == nil; i++ {
		var id []byte
		var isKnown bool
		if id, isKnown, err = k.idOf(ctx, &omitting[i]); err == nil && !isKnown {
			add(omitting[i].at, unknownID)
		} else if len(id) > 0 {
			add(omitting[i].at, jobindex.KeyOf(id))
		}
	}
	return err
}

// idOf returns the schedule ID of a dead letter's original record. A deleted record has none. The
// ID is unknown while the topic is missing, because a restore may bring that back.
func (k *letterKeys) idOf(ctx context.Context, l *letter) (id []byte, isKnown bool, err error) {
	if k.ids == nil || max(len(k.ids), len(k.targets), len(k.starts)) >= originalsMax {
		k.targets, k.ids = map[string]*targets{}, map[jobAt][]byte{}
		k.starts = map[share.Partition]batch.Offset{}
	}
	image := k.n.o.Replicas.Image()
	if k.targets[l.Group] == nil {
		known, err := k.n.Starts(ctx, l.Group)
		if queues.IsTransient(err) || ctx.Err() != nil { // Any writer of the topic can name any group.
			return nil, false, errors.Join(err, ctx.Err())
		}
		k.targets[l.Group] = new(targetsOf(image, l.Group, &known))
	}
	k.targets[l.Group].follow(image, l)
	topic := sourceOf(image, l)
	if topic == nil {
		return nil, false, nil
	}
	at := jobAt{queues.KeyOf(topic, l.Partition), l.Offset}
	if _, isRead := k.ids[at]; !isRead && at.Offset >= k.starts[at.Partition] {
		err = k.read(ctx, at)
	}
	id, isKnown = k.ids[at]
	return id, isKnown || at.Offset < k.starts[at.Partition], err
}

// read notes the IDs in the batch of a record, or else where its partition starts.
func (k *letterKeys) read(ctx context.Context, at jobAt) error {
	p := at.Partition
	batches, err := readCall.AtLeader(ctx, k.n.Node, p,
		&readRequest{Partition: p, From: at.Offset, MaxBytes: 1})
	if err == nil && len(batches) == 0 {
		k.starts[p] = k.n.Offsets(ctx, []share.Partition{p}, partition.EarliestTimestamp)[p]
	}
	for b := range dispatch.Batches(batches) {
		k.ids[at] = nil // Compaction may have removed the record.
		err = dispatch.EachRecord(b, func(offset batch.Offset, r batch.Record) {
			k.ids[jobAt{p, offset}] = slices.Clone(deadletter.OptionsOf(b, r).Name)
		})
	}
	return err
}
