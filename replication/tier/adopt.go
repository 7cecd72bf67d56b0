package tier

import (
	"context"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file gives a partition its first State, and a new one after it has lost its own.

// HoleError describes visible offsets that are in neither tier, as far as a partition knows.
func HoleError(from, to batch.Offset) error {
	return fmt.Errorf("%w: the partition has no manifest for the offsets from %d up to %d; %s",
		ErrUnavailable, from, to, adoptAdvice(to))
}

func adoptAdvice(end batch.Offset) string {
	return fmt.Sprintf("set %s=true on the topic to adopt a manifest, once the store has all of "+
		"this log's objects, or give up the records before offset %d with DeleteRecords",
		metadata.ConfigRemoteTakeover, end)
}

// begin commits a State without records. Objects in the folder show that an earlier State was lost.
// The start is then unknown, so the offsets below the local log become a hole.
func (p *Partition) begin(ctx context.Context, f *Facts, folder Folder, isDue bool) (bool, error) {
	all, err := folder.list(ctx)
	if err != nil {
		return false, err
	}
	s := State{Area: f.Config.Area, Generation: f.Config.Generation, Start: f.LocalStart}
	if highestSerial(all) > 0 {
		s.Start = 0
	} else {
		p.uploader.surveyed = f.areaEpoch()
		if !isDue && f.LocalStart == 0 {
			return false, nil
		}
	}
	return p.commit(ctx, f, s)
}

// adopt continues from a manifest of the history of the local log, if the operator has allowed
// it. Otherwise it returns cause.
func (p *Partition) adopt(ctx context.Context, f *Facts, folder Folder, cause error) (bool, error) {
	if !f.Config.TakesOver {
		return false, cause
	}
	all, err := folder.list(ctx)
	if err != nil {
		return false, err
	}
	c := comparison{p: p, f: f, folder: folder, all: all}
	m, err := c.findManifest(ctx)
	if err != nil {
		return false, err
	}
	s := f.State
	s.Start = max(s.Start, min(m.Start, f.LocalStart))
	s.End, s.GapsBelow = f.LocalStart, min(m.GapsBelow, f.LocalStart)
	adopted := *f
	adopted.State, c.f, c.m = s, &adopted, m.manifest
	lastOwn, err := c.lastOwn(ctx, m)
	if err != nil {
		return false, err
	}
	found, err := c.foreignAfter(ctx, lastOwn, writer{})
	if err != nil {
		return false, err
	}
	e := newEdit(folder, s, m.withForeign(p.foreign(f, m.manifest).with(found)), f.Epoch, p.s.o.Sizes)
	e.Stamp.Serial = max(e.Stamp.Serial, highestSerial(all)+1)
	e.next.Writers = e.next.Writers.finished() // Another history may have set their ends.
	p.claim(e, lastOwn)
	if err = e.truncate(ctx, s.End); err == nil {
		s, err = e.Save(ctx, p.topic)
	}
	if err != nil {
		return false, err
	}
	p.logger.Warn("adopting a manifest from remote storage", zap.Int64("start", int64(s.Start)),
		zap.Int64("end", int64(s.End)))
	p.viewed.Store(nil)
	return p.commit(ctx, f, s)
}

// truncate drops the offsets from end on, which the local log may have from another history.
func (e *Edit) truncate(ctx context.Context, end batch.Offset) error {
	m := &e.next
	if rest := endingAbove(m.Pages, end); len(rest) > 0 {
		page, err := e.Folder.readList(ctx, rest[0])
		if err != nil {
			return err
		}
		m.Pages, m.Objects = m.Pages[:len(m.Pages)-len(rest)], page.Objects
	}
	m.Objects = slices.DeleteFunc(m.Objects, func(o Entry) bool { return o.Base >= end })
	if n := len(m.Objects); n > 0 {
		m.Objects[n-1].End = end
	}
	m.Epochs = m.Epochs[:m.epochsUpTo(end-1)]
	return nil
}
