package tier

import (
	"context"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/clock"
)

// This file removes deleted batches from the object in which the log starts. They would otherwise
// stay for as long as the object's last record.

// mustShorten allows one rewrite for each interval of the collector, however often the start moves.
func (p *Partition) mustShorten(o *outline, s State) bool {
	first := o.first()
	if first.Base >= s.Start || first.End <= s.Start || !parseName(first.Name).isData() {
		return false
	}
	age := clock.ToMs(p.s.o.Clock.Now()).Sub(first.UploadedAt)
	isDue := age.Abs() >= p.s.collectInterval() // The clock may have gone back.
	return isDue && !slices.Contains(p.damagedEntries(), first)
}

// shorten replaces an object with one that begins at the start. It only reports a damaged object.
func (p *Partition) shorten(ctx context.Context, e *Edit, old Entry) error {
	buffer, err := p.s.buffers.take(ctx)
	if err != nil {
		return err
	}
	defer p.s.buffers.put(buffer)
	end := e.state.Start
	index, err := e.Folder.readFooter(ctx, old)
	for i := 0; err == nil && i < len(index.Blocks); i++ {
		var data []byte
		if index.Blocks[i].End > e.state.Start {
			data, err = e.Folder.readBlock(ctx, old, index.Blocks[i])
		}
		for b := range batchesIn(data, e.state.Start, index.end()) {
			if end < old.End { // An adopted object may have further batches.
				buffer, end = append(buffer, b...), b.LastOffset()+1
			}
		}
	}
	var o *Object
	if err == nil {
		o, err = NewObject(buffer, e.state.Start, p.s.o.Sizes)
	}
	if err == nil {
		o.run = p.s.began
		err = o.Put(ctx, e.Folder, e.Stamp, index.Aborted, clock.ToMs(p.s.o.Clock.Now()))
	}
	if err == nil {
		o.End, o.AgesFrom = old.End, min(o.AgesFrom, old.AgesFrom)
		err = e.replace(ctx, o.Entry)
	}
	if err != nil {
		p.noteDamage(old, fmt.Errorf("offsets %d to %d: %w", old.Base, old.End-1, err))
	}
	return ignoreDamage(err)
}
