package jobs

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// This file keeps retention from deleting the record of a dead job whose dead letter only points
// to it. Such a dead letter is a pointer. It keeps records only in a topic whose retention waits
// for its share groups, because any reader of a topic can cause one.

// pointerScan knows a group's pointers below next, in one partition of its dead-letter topic. Its
// size depends on the partitions that the group reads, and not on the dead jobs.
type pointerScan struct {
	next batch.Offset
	// lowest has the pointer to the lowest record of each partition, and first is the offset of the
	// first pointer of all.
	lowest map[share.Partition]pointer
	first  batch.Offset
	// starts has the log start offsets that are known. A pointer below one keeps nothing.
	starts map[share.Partition]batch.Offset
}

// pointer is the offset of a record, and that of its dead letter.
type pointer struct{ to, at batch.Offset }

// holdOriginals keeps the records to which a group's dead letters point, in some partitions.
func (p *guardPass) holdOriginals(group string, some []*queues.Expiring) error {
	topic := p.n.DeadLetterTopic(group)
	if p.n.o.Replicas.Image().Topic(topic) == nil {
		return nil
	}
	if p.isLate() {
		for _, e := range some {
			e.Hold(0, unreadCause(topic))
		}
		return nil
	}
	d, err := p.n.openDeadLetters(p.ctx, group, func(acl.Operation, string) bool { return true })
	if errors.Is(err, share.ErrNotShareGroup) { // It was just deleted.
		return nil
	}
	for i := 0; err == nil && i < len(d.partitions); i++ {
		err = d.holdOriginals(p, &d.partitions[i], some)
	}
	return err
}

func (d *deadLetters) holdOriginals(
	pass *guardPass, p *letterPartition, some []*queues.Expiring,
) error {
	key := tallyKey{d.group, p.key}
	s := d.n.guard.pointers[key]
	if s == nil || s.next > p.end {
		s = &pointerScan{starts: map[share.Partition]batch.Offset{}}
		d.n.guard.pointers[key] = s
	}
	for _, e := range some {
		s.starts[e.Key] = e.Start
		if l, ok := s.lowest[e.Key]; ok && l.to < e.Limit && (l.to < e.Start || p.Done.Has(l.at)) {
			s.next, s.lowest = s.first, nil // The next lowest pointer is unknown.
		}
	}
	if err := s.extend(pass, d, p); err != nil {
		return err
	}
	for _, e := range some {
		if s.next < p.end {
			e.Hold(0, unreadCause(d.topic))
		} else if l, ok := s.lowest[e.Key]; ok {
			e.Hold(l.to, fmt.Sprintf("waits for a dead job of group %.100q at offset %d, whose dead "+
				"letter only points to it", d.group, l.to))
		}
	}
	return nil
}

// extend reads on towards the end of the partition.
func (s *pointerScan) extend(pass *guardPass, d *deadLetters, p *letterPartition) error {
	for s.next = p.Done.Skip(s.next); s.next < p.end && pass.mayRead(d); {
		next, err := d.scan(p, s.next, p.end, readBytesMax, func(l *letter) bool {
			if source := d.source(l); l.isOurs && l.Omitted != "" && source != nil {
				s.add(queues.KeyOf(source, l.Partition), pointer{l.Offset, l.at})
			}
			return true
		})
		if err != nil {
			return err
		}
		s.next = p.Done.Skip(next)
	}
	return nil
}

func (s *pointerScan) add(source share.Partition, l pointer) {
	if l.to < s.starts[source] {
		return
	}
	if s.lowest == nil {
		s.lowest, s.first = map[share.Partition]pointer{}, l.at
	}
	if old, ok := s.lowest[source]; !ok || l.to < old.to {
		s.lowest[source] = l
	}
}
