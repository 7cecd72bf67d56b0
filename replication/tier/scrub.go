package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
)

// damageMax limits the damaged objects that a partition remembers. Later scrubs find the others.
const damageMax = 64

// damage is a data object or page that is missing or corrupt.
type damage struct {
	Entry
	err error
}

// noteDamage remembers e if err says that it is damaged.
func (p *Partition) noteDamage(e Entry, err error) {
	if !errors.Is(err, ErrDamaged) {
		return
	}
	p.mu.Lock()
	isNew := !slices.ContainsFunc(p.mu.damage, func(d damage) bool { return d.Name == e.Name })
	hasRoom := len(p.mu.damage) < damageMax
	if isNew && hasRoom {
		p.mu.damage = append(p.mu.damage, damage{e, err})
	}
	p.mu.Unlock()
	if isNew && hasRoom && p.outline.Load() != nil { // A follower would log it every second.
		p.logger.Error("remote records cannot be read; they are uploaded again if they are still local",
			zap.Error(err))
	}
}

func (p *Partition) forgetDamage(entries ...Entry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.damage = slices.DeleteFunc(p.mu.damage, func(d damage) bool {
		return slices.Contains(entries, d.Entry)
	})
}

func (p *Partition) damagedEntries() (entries []Entry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, d := range p.mu.damage {
		entries = append(entries, d.Entry)
	}
	return entries
}

// scrub compares a listing with the manifest of s, and verifies a sample. It returns that manifest,
// and the names of all objects that s refers to.
func (p *Partition) scrub(
	ctx context.Context, f Folder, s State, all listing,
) (*manifest, map[string]bool, error) {
	referenced := map[string]bool{}
	list := func(e Entry) (*manifest, error) {
		referenced[e.Name], referenced[e.Name+copySuffix] = true, true
		return f.scrubList(ctx, e)
	}
	m, err := list(rootOf(s))
	if errors.Is(err, ErrDamaged) {
		m, err = p.restoreRoot(ctx, f, s, err)
	}
	if err != nil {
		return nil, nil, err
	}
	var objects []Entry
	for _, e := range m.Pages {
		page, err := list(e)
		if err != nil {
			p.noteDamage(e, fmt.Errorf("offsets %d to %d: %w", e.Base, e.End-1, err))
			return nil, nil, err
		}
		p.forgetDamage(e)
		objects = append(objects, page.Objects...)
	}
	// The committed start makes an object garbage, even if a full store refuses the next manifest.
	objects = endingAbove(append(objects, m.Objects...), s.Start)
	for _, e := range objects {
		referenced[e.Name] = true
	}
	return m, referenced, p.scrubObjects(ctx, f, objects, all)
}

// restoreRoot stores the manifest again if it is in memory. Otherwise it returns cause.
func (p *Partition) restoreRoot(
	ctx context.Context, f Folder, s State, cause error,
) (*manifest, error) {
	o := p.outlineOf(s)
	if o.state.Root != s.Root || !s.HasRecords() {
		return nil, cause
	}
	_, err := f.putList(ctx, parseName(s.Root).Stamp, kindManifest, *o.manifest)
	return o.manifest, err
}

// scrubList reads both copies of a manifest or page, and replaces a damaged one with the other.
func (f Folder) scrubList(ctx context.Context, e Entry) (*manifest, error) {
	m := &manifest{}
	first, firstErr := f.readIndex(ctx, e.Name, 0, e.IndexBytes, m)
	second, secondErr := f.readIndex(ctx, e.Name+copySuffix, 0, e.IndexBytes, m)
	switch {
	case errors.Is(firstErr, ErrDamaged) && secondErr == nil:
		firstErr = f.Store.Put(ctx, f.Prefix+e.Name, second)
	case errors.Is(secondErr, ErrDamaged) && firstErr == nil:
		secondErr = f.Store.Put(ctx, f.Prefix+e.Name+copySuffix, first)
	}
	if err := cmp.Or(firstErr, secondErr); err != nil {
		return nil, storeError(err)
	}
	return m, f.checkVersion(e, m)
}

// scrubObjects verifies one random block, and all of each object that is under suspicion. It begins
// with the newest objects, which can still be uploaded again.
func (p *Partition) scrubObjects(
	ctx context.Context, f Folder, objects []Entry, all listing,
) error {
	known := p.damagedEntries()
	for _, e := range known {
		if !slices.Contains(objects, e) {
			p.forgetDamage(e)
		}
	}
	p.collector.samples++
	random := rand.New(rand.NewPCG(uint64(p.s.o.Clock.Now().UnixNano()), p.collector.samples))
	sample, checked := random.IntN(max(len(objects), 1)), 0
	for i, e := range slices.Backward(objects) {
		isSuspect := all[e.Name] != e.Bytes+e.IndexBytes || slices.Contains(known, e)
		if !isSuspect && i != sample {
			continue
		}
		checked++
		if checked > damageMax {
			break
		}
		index, err := f.readFooter(ctx, e)
		blocks := index.Blocks
		if err == nil && !isSuspect {
			blocks = blocks[random.IntN(len(blocks)):][:1]
		}
		for k := 0; err == nil && k < len(blocks); k++ {
			_, err = f.readBlock(ctx, e, blocks[k])
		}
		switch {
		case err == nil:
			p.forgetDamage(e)
		case errors.Is(err, ErrDamaged):
			p.noteDamage(e, fmt.Errorf("offsets %d to %d: %w", e.Base, e.End-1, err))
		default:
			return err
		}
	}
	return nil
}

// repairable returns the damaged data objects whose visible records are all still local.
func (p *Partition) repairable(f *Facts) []Entry {
	return slices.DeleteFunc(p.damagedEntries(), func(e Entry) bool {
		return parseName(e.Name).kind != kindData || e.End <= f.State.Start ||
			max(e.Base, f.State.Start) < f.LocalStart
	})
}

// IntactBelow returns the first offset from localStart on whose local copy a repair needs.
func (p *Partition) IntactBelow(localStart batch.Offset) batch.Offset {
	first := batch.Offset(math.MaxInt64)
	for _, e := range p.damagedEntries() {
		if e.Base >= localStart && parseName(e.Name).kind == kindData {
			first = min(first, e.Base)
		}
	}
	return first
}

// repair uploads objects again.
func (p *Partition) repair(ctx context.Context, f *Facts, e *Edit, objects []Entry) error {
	for _, old := range objects {
		buffer, err := p.s.buffers.take(ctx)
		if err != nil {
			return err
		}
		o, err := p.readObject(buffer, max(old.Base, f.State.Start), old.End, math.MaxInt32)
		if err == nil {
			err = p.putObject(ctx, f, e, o)
		}
		p.s.buffers.put(buffer)
		if err == nil {
			err = e.replace(ctx, o.Entry)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
