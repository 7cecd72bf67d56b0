package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file gives a partition its first State, and a new one after it has lost its own.

// candidatesMax limits the copies of manifests that an adoption tries.
const candidatesMax = 32

// HoleError describes visible offsets that are in neither tier, as far as a partition knows.
func HoleError(from, to batch.Offset) error {
	return fmt.Errorf("%w: the partition has no manifest for the offsets from %d up to %d; %s",
		ErrUnavailable, from, to, adoptAdvice(to))
}

func adoptAdvice(end batch.Offset) string {
	return fmt.Sprintf("set %s=true on the topic to adopt the newest manifest in the store, or delete"+
		" the records before offset %d", metadata.ConfigRemoteTakeover, end)
}

// begin commits a State without records. Objects in the folder show that an earlier State was lost.
// The start is then unknown, so the offsets below the local log become a hole.
func (p *Partition) begin(ctx context.Context, f *Facts, folder Folder) (bool, error) {
	all, err := folder.list(ctx)
	if err != nil {
		return false, err
	}
	s := State{Area: f.Config.Area, Generation: f.Config.Generation, Start: f.State.Start}
	if highestSerial(all) > 0 {
		s.Start = 0
	}
	return p.commit(ctx, f, s)
}

// adopt continues from the newest manifest that reaches the local log, if the operator has allowed
// it. Otherwise it returns cause.
func (p *Partition) adopt(ctx context.Context, f *Facts, folder Folder, cause error) (bool, error) {
	if !f.Config.TakesOver {
		return false, cause
	}
	all, err := folder.list(ctx)
	if err != nil {
		return false, err
	}
	m, err := p.findManifest(ctx, f, folder, all)
	if err != nil {
		return false, err
	}
	s := f.State
	s.Start = max(s.Start, min(m.Start, f.LocalStart))
	s.End, s.GapsBelow = f.LocalStart, min(m.GapsBelow, f.LocalStart)
	e := newEdit(folder, s, m, f.Epoch, p.s.o.Sizes)
	e.Stamp.Serial = max(e.Stamp.Serial, highestSerial(all)+1)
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

func (p *Partition) findManifest(
	ctx context.Context, f *Facts, folder Folder, all listing,
) (*manifest, error) {
	if f.State.Start >= f.LocalStart { // All visible records are local.
		return &manifest{}, nil
	}
	local, err := p.log.Read(nil, ReadRequest{From: f.LocalStart, Bound: f.Stable, MinOne: true})
	if err != nil {
		return nil, err
	}
	epoch := f.Epoch
	if len(local) > 0 {
		epoch = batch.Batch(local).LeaderEpoch()
	}
	var names []string
	stamps := map[string]Stamp{}
	for name := range all {
		if n := parseName(name); n.kind == kindManifest && !n.isPartial {
			names, stamps[name] = append(names, name), n.Stamp
		}
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(stamps[b].compare(stamps[a]), strings.Compare(a, b))
	})
	for _, name := range names[:min(len(names), candidatesMax)] {
		root := Entry{Name: strings.TrimSuffix(name, copySuffix), IndexBytes: all[name]}
		switch m, err := folder.readList(ctx, root); {
		case errors.Is(err, ErrDamaged):
		case err != nil:
			return nil, err
		case max(m.total().End, m.Start) >= f.LocalStart && m.epochAt(f.LocalStart-1) <= epoch:
			return m, nil
		}
	}
	return nil, damaged("no manifest in %s/%s reaches the local log; put the objects back, or delete"+
		" the records before offset %d", folder.Store, folder.Prefix, max(f.LocalStart, f.State.End))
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
