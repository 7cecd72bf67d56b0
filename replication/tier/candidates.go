package tier

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
)

// This file finds the manifest that has this log's records below the local start.

// candidatesMax limits the manifests that an adoption tries.
const candidatesMax = 256

// fit says how well the local log confirms a manifest. A higher one is better.
type fit int

const (
	unfit        fit = iota
	partsAtStart     // The manifest continues with batches that the local log does not have.
	endsAtStart      // The manifest ends where the local log begins.
	partsLater       // The manifest has the first local batch, and others later.
	endsInLog        // The local log has the manifest's last batch.
)

// candidate is a manifest that an adoption may continue from.
type candidate struct {
	*manifest
	stamp Stamp
	fit   fit
}

// findManifest returns the newest of the manifests that fit best.
func (c comparison) findManifest(ctx context.Context) (best candidate, _ error) {
	f, tried, longer := c.f, map[string]bool{}, ""
	for _, name := range slices.Backward(c.all.after(Stamp{}, nil)) {
		root := Entry{Name: strings.TrimSuffix(name, copySuffix), IndexBytes: c.all[name]}
		if best.fit == endsInLog || len(tried) == candidatesMax {
			break
		}
		if !IsManifestName(name) || tried[root.Name] || root.IndexBytes == 0 {
			continue
		}
		m, err := c.folder.readList(ctx, root)
		one := candidate{manifest: m, stamp: parseName(name).Stamp}
		if err == nil {
			tried[root.Name] = true
			one.fit, err = c.fitOf(ctx, m)
			if m.total().End > f.LocalStart {
				longer = name
			}
		}
		if ignoreDamage(err) != nil {
			return best, err
		}
		if err == nil && one.fit > best.fit {
			best = one
		}
	}
	switch {
	case best.fit >= partsLater:
		return best, nil
	case f.State.Start >= f.LocalStart: // All visible records are local.
		return candidate{manifest: &manifest{}}, nil
	case best.fit == unfit:
		return best, damaged("no manifest in %s/%s continues in the local log; put the objects back, or "+
			"give up the records before offset %d with DeleteRecords", c.folder.Store, c.folder.Prefix,
			max(f.LocalStart, f.State.End))
	}
	if err := c.checkUndisputed(ctx, best.manifest); err != nil {
		return best, err
	}
	return best, c.checkPlausible(ctx, best, longer)
}

// checkPlausible covers a store that has lost this log's objects. A State that reaches the local
// log must describe the candidate's objects. Without one, no manifest may be longer, because that
// shows another history, which may have parted anywhere. In both cases, the candidate must have the
// last batch that the local log has deleted.
func (c comparison) checkPlausible(ctx context.Context, one candidate, longer string) error {
	s, cause := c.f.State, longer+" continues with records that this log does not have"
	last, err := c.folder.batchesAt(ctx, one.manifest, c.f.LocalStart-1)
	switch {
	case err != nil:
		return err
	case c.f.LastDeleted != 0 && len(last) > 0 && last[0].CRC() != c.f.LastDeleted:
		cause = "they lack the batch that this log had before its local start"
	case !c.f.hasHole():
		objects, err := c.folder.objectsOf(ctx, one.manifest, s.Start, s.End)
		if t := total(objects); err != nil || t.End == s.End && t.MaxTime == s.MaxTime {
			return err
		}
		cause = "their offsets or timestamps differ from those that this log has uploaded"
	case longer == "":
		if c.f.LastDeleted == 0 {
			c.p.logger.Warn("nothing local confirms the only history in remote storage; if a copy of " +
				"the data directory has used the store, check the adopted records with chronos log dump")
		}
		return nil
	}
	return fmt.Errorf("%w: the objects in %s/%s may be from another history, because %s; put this "+
		"log's objects back and move the others away, or save the records with chronos log dump and "+
		"give up those before offset %d with DeleteRecords", ErrUnavailable, c.folder.Store,
		c.folder.Prefix, cause, c.f.LocalStart)
}

func (c comparison) fitOf(ctx context.Context, m *manifest) (fit, error) {
	start, end := c.f.LocalStart, max(m.total().End, m.Start)
	if end < start {
		return unfit, nil
	}
	if isShared, err := c.sharesBatch(ctx, m, end-1); isShared || err != nil {
		return endsInLog, err
	}
	if isShared, err := c.sharesBatch(ctx, m, start); isShared || err != nil {
		return partsLater, err
	}
	local, err := c.p.localBatchesAt(c.f, start)
	epoch := c.f.Epoch
	if len(local) > 0 {
		epoch = local[0].LeaderEpoch()
	}
	switch before := m.epochAt(start - 1); {
	case end == start && before <= epoch:
		return endsAtStart, err
	case before < epoch: // Histories part only where an epoch begins.
		return partsAtStart, err
	}
	return unfit, err
}

// sharesBatch reports whether a manifest and the local log have the same batch at an offset.
func (c comparison) sharesBatch(ctx context.Context, m *manifest, at batch.Offset) (bool, error) {
	local, err := c.p.localBatchesAt(c.f, at)
	if len(local) == 0 {
		return false, err
	}
	remote, err := c.folder.batchesAt(ctx, m, at)
	return beginAlike(local, remote), ignoreDamage(err)
}

// checkUndisputed fails if any object has another batch than m just below the local log.
func (c comparison) checkUndisputed(ctx context.Context, m *manifest) error {
	last := c.f.LocalStart - 1
	own, err := c.folder.batchesAt(ctx, m, last)
	if err != nil {
		return err
	}
	objects, err := c.folder.objectsOf(ctx, m, 0, math.MaxInt64)
	if err != nil {
		return err
	}
	isListed := map[string]bool{}
	for _, e := range objects {
		isListed[e.Name] = true
	}
	for _, name := range c.all.after(Stamp{}, nil) {
		if !IsDataName(name) || isListed[name] {
			continue
		}
		var data []byte
		index, err := c.folder.findFooter(ctx, name, c.all[name])
		if err == nil {
			data, err = c.folder.blockAt(ctx, name, index, last)
		}
		if errors.Is(err, ErrDamaged) {
			return fmt.Errorf("%w; put the object back, or move it away", err)
		} else if err != nil {
			return err
		}
		other := slices.Collect(batchesIn(data, last, last+1))
		if len(other) > 0 && !beginAlike(own, other) {
			return fmt.Errorf("%w: two histories in %s/%s disagree about offset %d, and the local log "+
				"confirms neither; one has the object %s; compare them with chronos log dump, and move the "+
				"objects of the wrong one away", ErrUnavailable, c.folder.Store, c.folder.Prefix, last, name)
		}
	}
	return nil
}

// lastOwn returns the stamp after which the history of a candidate may differ from this log's.
func (c comparison) lastOwn(ctx context.Context, one candidate) (Stamp, error) {
	if one.fit == endsInLog || one.fit == endsAtStart {
		return one.stamp, nil
	}
	rest, err := c.folder.objectsOf(ctx, one.manifest, c.f.LocalStart, math.MaxInt64)
	if len(rest) == 0 || one.Start >= c.f.LocalStart {
		return Stamp{}, err
	}
	first := one.stamp
	for _, e := range rest {
		if s := parseName(e.Name).Stamp; s.compare(first) < 0 {
			first = s
		}
	}
	return Stamp{first.Epoch, first.Serial - 1}, nil
}
