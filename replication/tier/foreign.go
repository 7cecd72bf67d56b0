package tier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file tells the objects of this log from foreign ones, which another history has written.

// span is a range of stamps within one epoch.
type span struct {
	Epoch batch.LeaderEpoch `json:"epoch"`
	First int64             `json:"first"`
	Last  int64             `json:"last"`
}

// spans are the stamps of foreign objects. A slice is never modified.
type spans []span

func (all spans) has(s Stamp) bool {
	return slices.ContainsFunc(all, func(one span) bool {
		return one.Epoch == s.Epoch && one.First <= s.Serial && s.Serial <= one.Last
	})
}

func (all spans) with(more spans) spans {
	for _, one := range more {
		if !slices.Contains(all, one) {
			all = append(slices.Clip(all), one)
		}
	}
	return all
}

// next returns the stamp with which the leader of an epoch continues from a root. Its epoch or
// its serial is above each foreign one, so the other history examines the objects if it returns.
func (all spans) next(root Stamp, epoch batch.LeaderEpoch) Stamp {
	next := Stamp{epoch, root.Serial + 1}
	for _, one := range all {
		if one.Epoch >= epoch {
			next.Serial = max(next.Serial, one.Last+1)
		}
	}
	return next
}

// spansFrom covers the named objects, and the later ones of the same epochs.
func spansFrom(names []string, all listing) (found spans) {
	first, last := map[batch.LeaderEpoch]int64{}, map[batch.LeaderEpoch]int64{}
	for _, name := range names {
		n := parseName(name)
		if serial, ok := first[n.Epoch]; !ok || n.Serial < serial {
			first[n.Epoch] = n.Serial
		}
	}
	for name := range all {
		n := parseName(name)
		last[n.Epoch] = max(last[n.Epoch], n.Serial)
	}
	for _, epoch := range slices.Sorted(maps.Keys(first)) {
		found = append(found, span{epoch, first[epoch], last[epoch]})
	}
	return found
}

// verdict says how the records of an unreferenced data object relate to the committed ones.
type verdict int

const (
	notCompared  verdict = iota // The committed start has passed all of them, or compaction has.
	storedTwice                 // The root's objects have the same batches.
	stillLocal                  // The local log has the same batches, and will upload them.
	otherRecords                // The log has other batches at these offsets, or none.
	unreadable                  // The object is damaged.
	unclaimed                   // They were not compared, and the root does not list their writer.
	undecided                   // The root's objects for these offsets are damaged.
)

// comparison compares the objects of a listing with a partition's committed batches.
type comparison struct {
	p      *Partition
	f      *Facts
	folder Folder
	all    listing
	m      *manifest // has the offsets below f.State.End
}

// judge also returns the object's footer, which is empty if it is damaged.
func (c comparison) judge(ctx context.Context, name string) (verdict, *footer, error) {
	index, err := c.folder.findFooter(ctx, name, c.all[name])
	if err != nil {
		return unreadable, &footer{}, ignoreDamage(err)
	}
	v, err := c.compare(ctx, name, index)
	return v, index, err
}

func (c comparison) compare(ctx context.Context, name string, index *footer) (verdict, error) {
	s := c.f.State
	from := max(s.Start, s.GapsBelow, c.f.GapsBelow) // Replicas compact at different times.
	switch {
	case index.end() <= s.Start:
		return notCompared, nil
	case index.end() > c.f.Committed:
		return otherRecords, nil
	case index.end() <= from:
		return notCompared, nil
	}
	var own []batch.Batch
	for _, one := range index.Blocks {
		if one.End <= from {
			continue
		}
		data, err := c.folder.readBlock(ctx, Entry{Name: name}, one)
		if err != nil {
			return unreadable, ignoreDamage(err)
		}
		for b := range batchesIn(data, from, one.End) {
			if len(own) == 0 {
				if own, err = c.committedAt(ctx, b.LastOffset()); err != nil {
					return undecided, ignoreDamage(err)
				}
			}
			if len(own) == 0 || !bytes.Equal(own[0], b) {
				return otherRecords, nil
			}
			own = own[1:]
		}
	}
	if index.end() > s.End {
		return stillLocal, nil
	}
	return storedTwice, nil
}

func (c comparison) committedAt(ctx context.Context, offset batch.Offset) ([]batch.Batch, error) {
	if offset < c.f.State.End {
		return c.folder.batchesAt(ctx, c.m, offset)
	}
	return c.p.localBatchesAt(c.f, offset)
}

// foreignAfter examines the objects that were written after a root, before this leader adds any.
// They are all foreign unless each is a copy, or the root's author has left it. Even a round
// without a manifest may be one that another history has committed, whose manifest is away.
func (c comparison) foreignAfter(ctx context.Context, root Stamp, author writer) (spans, error) {
	later := c.all.after(root, c.m.Foreign)
	data := slices.DeleteFunc(slices.Clone(later), func(n string) bool { return !IsDataName(n) })
	c.p.uploader.copies = nil
	for _, name := range slices.Backward(data) {
		v, index, err := c.judge(ctx, name)
		if err != nil {
			return nil, err
		}
		isLeftover := v == notCompared && author.hasLeft(parseName(name).Stamp, index)
		if isCopy := v == storedTwice || v == stillLocal; !isCopy && !isLeftover {
			return spansFrom(later, c.all), nil
		}
	}
	c.p.uploader.copies = data
	return nil, nil
}

// survey looks for foreign objects once in each leadership. It must precede the first upload,
// because afterwards the stamps and the offsets of two histories overlap.
func (p *Partition) survey(ctx context.Context, f *Facts, folder Folder, o *outline) error {
	all, err := folder.list(ctx)
	if err != nil {
		return err
	}
	root := o.stamp()
	found, err := comparison{p, f, folder, all, o.manifest}.foreignAfter(ctx, root, o.author(f))
	if err != nil {
		return err
	}
	p.noteForeign(f, found)
	p.uploader.surveyed = f.areaEpoch()
	p.uploader.hasLeftovers = len(all.after(root, o.Foreign)) > 0
	return nil
}

// noteForeign has the next manifest record foreign stamps.
func (p *Partition) noteForeign(f *Facts, found spans) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.Epoch < p.mu.epoch {
		return
	}
	if p.mu.foundIn != f.areaEpoch() {
		p.mu.foundIn, p.mu.found = f.areaEpoch(), nil
	}
	p.mu.found = p.mu.found.with(found)
}

// foreign returns the stamps that m has recorded, and those that this leader has found since. What
// a deposed leader has found may be the work of its successor.
func (p *Partition) foreign(f *Facts, m *manifest) spans {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.foundIn != f.areaEpoch() {
		return m.Foreign
	}
	return m.Foreign.with(p.mu.found)
}

// namesPerLine limits the names of foreign objects in one line of the log.
const namesPerLine = 100

// reportForeign returns an error for the operator if any of the objects has records. The names must
// be sorted by stamp.
func (c comparison) reportForeign(ctx context.Context, names []string) error {
	data := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return !IsDataName(n) })
	if len(data) == 0 {
		return nil
	}
	where, size := fmt.Sprintf("%s/%s", c.folder.Store, c.folder.Prefix), int64(0)
	for _, name := range data {
		size += c.all[name]
	}
	// Until a committed root has the stamps, a running upload may still come to use one of them.
	isRecorded := len(c.p.foreign(c.f, c.m)) == len(c.m.Foreign)
	if isRecorded && c.p.collector.loggedForeign != len(names) {
		c.p.collector.loggedForeign = len(names)
		for some := range slices.Chunk(names, namesPerLine) {
			c.p.logger.Warn("keeping objects of another history", zap.String("prefix", where),
				zap.Strings("names", some))
		}
	}
	advice := "save them with chronos log dump, and then delete the objects that the " +
		"server's log names"
	if !c.f.Config.TakesOver {
		advice += "; to keep them and resume the cleanup, set " + metadata.ConfigRemoteTakeover +
			"=true on the topic when no other server uses the store"
	}
	return fmt.Errorf("%s has %d bytes of records%s that seem to be from another history, as after "+
		"a lost disk, a forced recovery or a return to a copy; they may be the only copy of "+
		"acknowledged records, so the server keeps them; %s", where, size, c.offsetsOf(ctx, data), advice)
}

// offsetsOf describes the offsets in the first and the last round of some data objects.
func (c comparison) offsetsOf(ctx context.Context, names []string) string {
	if n := len(names); n > 2*roundObjectsMax {
		names = slices.Concat(names[:roundObjectsMax], names[n-roundObjectsMax:])
	}
	from, to := batch.Offset(math.MaxInt64), batch.Offset(0)
	for _, name := range names {
		index, err := c.folder.findFooter(ctx, name, c.all[name])
		head, headErr := c.folder.Store.GetRange(ctx, c.folder.Prefix+name, 0, batch.HeaderBytes)
		if errors.Join(err, headErr) != nil || len(head) < batch.HeaderBytes {
			return ""
		}
		from, to = min(from, batch.Batch(head).BaseOffset()), max(to, index.end())
	}
	return fmt.Sprintf(" (offsets %d to %d)", from, to-1)
}
