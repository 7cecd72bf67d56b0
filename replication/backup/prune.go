package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup/store"
)

// deletesPerCheck is the number of objects that Prune deletes at once, after one check of its lock.
const deletesPerCheck = 8

// PruneOptions configure Prune. Keep or KeepFor must be set. A backup stays if either keeps it.
type PruneOptions struct {
	// Clock is the real clock by default.
	Clock clock.Clock
	// Keep is the number of newest backups to keep. Damaged backups do not count.
	Keep int
	// KeepFor keeps the backups that are at most this old.
	KeepFor time.Duration
	// DryRun only reports what Prune would delete. It needs no write access and takes no lock.
	DryRun bool
	Lock   LockOptions
}

// Pruned is the result of Prune.
type Pruned struct {
	// Removed and Kept are the backups, oldest first. Damage is set if the manifest is damaged, or if
	// a kept backup lacks chunks.
	Removed, Kept []Summary
	// Chunks and Bytes count the deleted chunks.
	Chunks int
	Bytes  int64
	// Warnings has the problems that did not stop Prune.
	Warnings []error
}

// pruning is the state of one Prune.
type pruning struct {
	s      store.Store
	o      PruneOptions
	lock   *lock // nil in a dry run
	result Pruned
	// unneeded begins with all chunks of the store.
	unneeded   inventory
	unfinished []string // the keys of temporary files
}

// Prune deletes old backups, and the chunks that no other backup needs. It always keeps the newest
// backup, and the newest one that has all its chunks. If it fails, all kept backups are unchanged.
//
// Errors: ErrNoBackup, ErrNewerFormat, ErrLocked, ErrLockLost, and those of the store.
func Prune(ctx context.Context, s store.Store, o PruneOptions) (*Pruned, error) {
	if o.Keep < 0 || o.KeepFor < 0 || o.Keep == 0 && o.KeepFor == 0 {
		return nil, errors.New("prune needs a positive number of backups, or a time, to keep")
	}
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	found, err := readMarker(ctx, s)
	if err == nil && !found.exists {
		_, err = openBackups(ctx, s) // A wrong location must not get a lock.
	}
	if err != nil {
		return nil, err
	}
	p := &pruning{s: s, o: o}
	if o.DryRun {
		err = p.run(ctx)
	} else {
		err = p.runLocked(ctx)
	}
	if err != nil {
		return nil, err
	}
	return &p.result, nil
}

func (p *pruning) runLocked(ctx context.Context) error {
	pacer := &pacer{clock: p.o.Clock}
	p.lock = newLock(p.s, pruneLock)
	defer func() {
		if err := pacer.cleanUp(ctx, p.lock.release); err != nil {
			p.result.Warnings = append(p.result.Warnings, err)
		}
	}()
	if err := p.lock.acquire(ctx, p.o.Lock); err != nil {
		return err
	}
	defer pacer.repeat(ctx, lockRefreshEvery, p.lock.refresh)()
	return p.run(ctx)
}

// run decides everything first. It then deletes manifests before chunks, so that no crash leaves a
// manifest without its chunks.
func (p *pruning) run(ctx context.Context) error {
	if err := p.selectBackups(ctx); err != nil {
		return err
	}
	var first, chunks []string
	for _, b := range p.result.Removed {
		first = append(first, manifestKey(b.ID))
	}
	isResumable, err := p.keepProgress(ctx)
	if err != nil {
		return err
	}
	if !isResumable {
		first = append(first, progressKey)
	}
	for _, sum := range slices.Sorted(maps.Keys(p.unneeded)) {
		chunks = append(chunks, chunkKey(sum))
		p.result.Chunks++
		p.result.Bytes += p.unneeded[sum]
	}
	if p.o.DryRun {
		return nil
	}
	if err := p.delete(ctx, first); err != nil {
		return err
	}
	return p.delete(ctx, append(chunks, p.unfinished...))
}

// listObjects returns the store's chunks, and notes the temporary files of killed processes.
func (p *pruning) listObjects(ctx context.Context) (inventory, error) {
	stored := inventory{}
	for object, err := range p.s.List(ctx, "") {
		if err != nil {
			return nil, fmt.Errorf("list the chunks: %w", err)
		}
		if sum, ok := sumOfKey(object.Key); ok {
			stored[sum] = object.Bytes
		} else if p.lock != nil && isUnfinished(object.Key) {
			// Other processes write locks and the marker even now.
			mayBeInUse := strings.HasPrefix(object.Key, lockPrefix) ||
				strings.HasPrefix(object.Key, markerKey)
			if !mayBeInUse || p.lock.writtenAt.Sub(object.Modified) > lockStaleAfter {
				p.unfinished = append(p.unfinished, object.Key)
			}
		}
	}
	return stored, nil
}

// selectBackups divides the backups into kept and removed ones, and finds the unneeded chunks.
func (p *pruning) selectBackups(ctx context.Context) error {
	entries, err := listManifests(ctx, p.s)
	if err != nil {
		return err
	}
	stored, err := p.listObjects(ctx)
	if err != nil {
		return err
	}
	p.unneeded = maps.Clone(stored)
	r, now, intact := &p.result, clock.ToMs(p.o.Clock.Now()), 0
	for _, e := range slices.Backward(entries) {
		m, err := loadManifest(ctx, p.s, e.id)
		if errors.Is(err, ErrDamaged) {
			m = &Manifest{Summary: damagedSummary(e.id, err)}
		} else if err != nil {
			return err
		}
		if intact >= max(1, p.o.Keep) && (p.o.KeepFor == 0 || now.Sub(m.TakenAt) > p.o.KeepFor) {
			r.Removed = append(r.Removed, m.Summary)
			continue
		}
		if m.Damage != nil {
			r.Warnings = append(r.Warnings, fmt.Errorf("no chunk is deleted until backup %s is pruned or "+
				"its manifest is deleted, because it may need any of them: %w", e.id, m.Damage))
			clear(p.unneeded)
		} else if m.Damage = stored.check(m.Partitions); m.Damage != nil {
			r.Warnings = append(r.Warnings, fmt.Errorf("backup %s is incomplete: %w", e.id, m.Damage))
		} else {
			intact++
		}
		r.Kept = append(r.Kept, m.Summary)
		p.keepChunks(m)
	}
	slices.Reverse(r.Removed)
	slices.Reverse(r.Kept)
	return nil
}

func (p *pruning) keepChunks(m *Manifest) {
	for _, c := range chunksOf(m.Partitions) {
		delete(p.unneeded, c.SHA256)
	}
}

// keepProgress keeps the chunks of an interrupted backup, unless it was abandoned long ago.
func (p *pruning) keepProgress(ctx context.Context) (isResumable bool, err error) {
	saved, err := loadProgress(ctx, p.s)
	if err != nil {
		return false, err
	}
	if len(saved.Partitions) == 0 || clock.ToMs(p.o.Clock.Now()).Sub(saved.TakenAt) > progressKeptFor {
		return false, nil
	}
	p.keepChunks(saved)
	return true, nil
}

func (p *pruning) delete(ctx context.Context, keys []string) error {
	for some := range slices.Chunk(keys, deletesPerCheck) {
		if err := p.lock.check(ctx); err != nil {
			return err
		}
		var group errgroup.Group
		for _, key := range some {
			// The goroutine ends after one request, and Wait below waits for it.
			group.Go(func() error { return p.s.Delete(ctx, key) })
		}
		if err := group.Wait(); err != nil {
			return fmt.Errorf("prune: %w", err)
		}
	}
	return nil
}
