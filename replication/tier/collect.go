package tier

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// This file deletes the objects whose records a partition has deleted, or has stored again.

const (
	// listingMax limits the objects of one partition that a collection handles: 64 TiB of full ones.
	listingMax = 1 << 22
	// selectionMax limits the names in one selection. The others wait for the next collection.
	selectionMax = 200_000
	// collectIntervalMax also is the interval for a partition in which nothing changes.
	collectIntervalMax = 6 * time.Hour
	// collectRetry limits the pause after a collection that has failed or found damage.
	collectRetry = 5 * time.Minute
)

// collector is the state of a partition's collections. The goroutine that has set isBusy owns it.
type collector struct {
	isBusy    atomic.Bool
	hasRun    bool
	lastAt    time.Duration
	cleanRoot string // the root under which the last collection has left no garbage
	samples   uint64
	// One collection is due at settleAt, soon after the first root of an epoch. It finds the late
	// uploads of the previous leader, which a root of 0.5.0 does not claim once the start passes them.
	rootEpoch batch.LeaderEpoch
	settleAt  time.Duration
	// loggedForeign is the number of foreign objects that the log has last named.
	loggedForeign int
}

// selection is a stored list of garbage. Its age survives restarts and changes of the leader.
type selection struct {
	At    clock.UnixMs `json:"at"`
	Names []string     `json:"names,omitempty"`
	// Objects counts the objects of a retired area, all of which are selected.
	Objects int `json:"objects,omitempty"`

	name   string // empty if the selection is only in memory
	isRipe bool   // whether the delay had passed when the selection was read
}

func (s *Service) collectInterval() time.Duration {
	return min(s.o.DeleteDelay/4, collectIntervalMax)
}

func (s *Service) isRipe(sel *selection) bool {
	return int64(s.o.Clock.NowFor(s.o.DeleteDelay)-sel.At) >= s.o.DeleteDelay.Milliseconds()
}

func (p *Partition) isCollectionDue(now time.Duration) bool {
	c, o, interval := &p.collector, p.outline.Load(), p.s.collectInterval()
	if o == nil || o.state.Root == "" {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.collectErr != nil || len(p.mu.damage) > 0 {
		interval = min(interval, collectRetry)
	} else if c.cleanRoot == o.state.Root {
		interval = collectIntervalMax
	}
	if epoch := parseName(o.state.Root).Epoch; epoch != c.rootEpoch {
		c.rootEpoch, c.settleAt = epoch, now+min(p.s.collectInterval(), collectRetry)
	}
	hasSettled := c.lastAt < c.settleAt && c.settleAt <= now
	return !c.hasRun || hasSettled || now-c.lastAt >= interval
}

// Collect scrubs the partition's objects, and deletes the garbage that is old enough. Only the
// service calls it, except in manual mode.
func (p *Partition) Collect(ctx context.Context) error {
	f, err := p.log.Facts()
	if f == nil || f.State.Root == "" || f.hasHole() {
		return err
	}
	p.enterEpoch(f.Epoch)
	c := &p.collector
	c.cleanRoot = ""
	err = p.collect(ctx, f)
	if now, _ := p.log.Facts(); now == nil || now.Epoch != f.Epoch {
		p.forgetDamage(p.damagedEntries()...) // Another leader may have collected what seems missing.
		return nil
	}
	if errors.Is(err, ErrSuperseded) {
		return nil
	}
	c.hasRun, c.lastAt = true, p.s.o.Clock.Elapsed()
	p.report("the cleanup of remote storage", &p.mu.collectErr, err)
	return err
}

func (p *Partition) collect(ctx context.Context, f *Facts) error {
	folder, err := p.s.folder(ctx, Prefix(f.State.Area, p.index))
	if err == nil {
		err = checkMarker(ctx, folder)
	}
	if err != nil {
		return err
	}
	all, err := folder.list(ctx)
	if err != nil {
		return err
	}
	m, referenced, err := p.scrub(ctx, folder, f.State, all)
	if err != nil {
		return err // What an unreadable list refers to is unknown.
	}
	root, c := parseName(f.State.Root).Stamp, comparison{p, f, folder, all, m}
	selections, err := p.s.readSelections(ctx, folder, all, root)
	if err != nil {
		return err
	}
	p.noteForeign(f, spansFrom(outOfOrder(all, referenced, p.foreign(f, m)), all))
	garbage := garbageIn(all, f.State.Root, referenced)
	if len(garbage) == 0 {
		p.collector.cleanRoot = f.State.Root
	}
	kept, err := c.keepUnproven(ctx, garbage, selections)
	if err != nil {
		return err
	}
	foreign := p.foreign(f, m)
	for name, size := range all {
		if !referenced[name] && foreign.has(parseName(name).Stamp) {
			kept[name] = size
			delete(garbage, name)
		}
	}
	problem := c.reportForeign(ctx, kept.after(Stamp{}, nil))
	if problem != nil && !f.Config.TakesOver {
		return problem // The other history may need the objects from before the two have parted.
	}
	for i := 0; err == nil && i < len(selections); i++ {
		err = p.s.applySelection(ctx, folder, selections[i], garbage)
	}
	if err == nil && len(garbage) > 0 {
		names := slices.Sorted(maps.Keys(garbage))
		err = p.s.putSelection(ctx, folder, root, selection{Names: names[:min(len(names), selectionMax)]})
	}
	return cmp.Or(err, problem)
}

// keepUnproven takes the data objects out of garbage whose records are neither deleted nor stored
// twice. It reads an object before its selection, and again before its deletion. It returns the
// unclaimed ones.
func (c comparison) keepUnproven(
	ctx context.Context, garbage map[string]bool, selections []*selection,
) (listing, error) {
	isWaiting := map[string]bool{}
	for _, sel := range selections {
		for _, name := range sel.Names {
			_, isRepeated := isWaiting[name]
			isWaiting[name] = !sel.isRipe && !isRepeated
		}
	}
	foreign, root := c.p.foreign(c.f, c.m), parseName(c.f.State.Root).Stamp
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(garbage)), func(name string) bool {
		n := parseName(name)
		return isWaiting[name] || !n.isData() || foreign.has(n.Stamp)
	})
	g, verdicts := c.p.s.newGroup(ctx), make([]verdict, len(names))
	for i := 0; i < len(names) && g.ctx.Err() == nil; i++ {
		g.run(func() error {
			v, index, err := c.judge(g.ctx, names[i])
			_, wasProven := isWaiting[names[i]]
			needsClaim := v == notCompared || v == unreadable && index.Run != 0
			if needsClaim && !wasProven && !c.m.claims(root, names[i], index) {
				v = unclaimed
			}
			verdicts[i] = v
			return err
		})
	}
	if err := cmp.Or(g.Wait(), ctx.Err()); err != nil {
		return nil, err
	}
	var found []string
	kept := listing{}
	for i, v := range verdicts {
		switch v {
		case notCompared, storedTwice:
		case unclaimed:
			kept[names[i]] = c.all[names[i]]
			delete(garbage, names[i])
		case unreadable: // It has a stamp of this history, whose root has replaced or dropped it.
		case otherRecords:
			found = append(found, names[i])
			delete(garbage, names[i])
		case stillLocal, undecided:
			delete(garbage, names[i])
		}
	}
	c.p.noteForeign(c.f, spansFrom(found, c.all))
	return kept, nil
}

// applySelection takes a selection's names out of garbage. If the selection is old enough, it
// deletes those objects, and then the selection.
func (s *Service) applySelection(
	ctx context.Context, f Folder, sel *selection, garbage map[string]bool,
) error {
	var names []string
	for _, name := range sel.Names {
		if garbage[name] { // A forced recovery can bring back a root that refers to it.
			names = append(names, name)
			delete(garbage, name)
		}
	}
	if !sel.isRipe {
		return nil
	}
	if err := s.deleteAll(ctx, f, names...); err != nil {
		return err
	}
	return s.dropSelection(ctx, f, sel)
}

// readSelections returns a folder's selections up to a stamp. It deletes a damaged one, whose
// objects are then selected again.
func (s *Service) readSelections(
	ctx context.Context, f Folder, all listing, limit Stamp,
) (selections []*selection, _ error) {
	if sel, ok := s.unstored.Load(f.Prefix); ok {
		selections = append(selections, new(*sel.(*selection)))
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !strings.HasSuffix(name, kindGarbage) {
			continue
		}
		if n := parseName(name); n.kind == "" || n.compare(limit) > 0 {
			continue
		}
		sel := &selection{name: name}
		_, err := f.readIndex(ctx, name, 0, all[name], sel)
		if err == nil {
			selections = append(selections, sel)
		} else if errors.Is(err, ErrDamaged) {
			err = s.dropSelection(ctx, f, sel)
		}
		if err != nil {
			return nil, err
		}
	}
	for _, sel := range selections {
		sel.isRipe = s.isRipe(sel)
	}
	return selections, nil
}

// putSelection keeps a selection in memory if the store is full, because only deletions can help.
func (s *Service) putSelection(ctx context.Context, f Folder, stamp Stamp, sel selection) error {
	sel.At = clock.ToMs(s.o.Clock.Now())
	data, err := json.Marshal(sel)
	if err == nil {
		err = f.Store.Put(ctx, f.Prefix+stamp.name(kindGarbage, data), data)
	}
	if errors.Is(err, objectstore.ErrFull) {
		s.unstored.LoadOrStore(f.Prefix, &sel)
	}
	return storeError(err)
}

func (s *Service) dropSelection(ctx context.Context, f Folder, sel *selection) error {
	if sel.name == "" {
		s.unstored.Delete(f.Prefix)
		return nil
	}
	return s.deleteAll(ctx, f, sel.name)
}

func (s *Service) deleteAll(ctx context.Context, f Folder, names ...string) error {
	g := s.newGroup(ctx)
	for i := 0; i < len(names) && g.ctx.Err() == nil; i++ {
		g.run(func() error {
			err := f.Store.Delete(g.ctx, f.Prefix+names[i])
			if err == nil {
				s.counters.deletedObjects.Add(1)
			}
			return err
		})
	}
	return storeError(errors.Join(g.Wait(), ctx.Err()))
}

func (f Folder) list(ctx context.Context) (listing, error) {
	all := listing{}
	for o, err := range f.Store.List(ctx, f.Prefix) {
		if len(all) == listingMax {
			err = fmt.Errorf("%s has more than %d objects", f.Prefix, listingMax)
		}
		if err != nil {
			return nil, storeError(err)
		}
		all[strings.TrimPrefix(o.Key, f.Prefix)] = o.Bytes
	}
	return all, nil
}
