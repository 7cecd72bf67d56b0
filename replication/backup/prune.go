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
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// deletesPerCheck is the number of objects that Prune deletes at once, after one check of its lock.
const deletesPerCheck = 8

// PruneOptions configure Prune. Keep or KeepFor must be set. A backup stays if either keeps it.
type PruneOptions struct {
	// Clock is the real clock by default.
	Clock clock.Clock
	// Keep is the number of newest backups to keep. Damaged backups do not count, and partial ones
	// count only against older partial ones. The same goes for local-only ones.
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
	// BeingRead has the IDs of the backups that are kept only because a restore reads them.
	BeingRead []string
	// Chunks and Bytes count the deleted chunks.
	Chunks int
	Bytes  int64
	// Warnings has the problems that did not stop Prune.
	Warnings []error
}

// pruning is the state of one Prune.
type pruning struct {
	s    objectstore.Store
	o    PruneOptions
	lock *lock // nil in a dry run
	// isLocked is false in a dry run, and while the store is too full for the lock.
	isLocked bool
	// beingRead and entries are the readers and the backups on which the decisions rest.
	beingRead map[string]bool
	entries   []entry
	result    Pruned
	// unneeded begins with all chunks of the store.
	unneeded inventory
	// damaged has the checksums for which damage is recorded, except those of kept chunks.
	damaged    map[string]bool
	unfinished []string // the keys of temporary files
	// unnamed has the chunks that no manifest has named so far, by checksum. manifestTimes has the
	// manifests, by ID. Both have the times of the store's clock.
	unnamed, manifestTimes map[string]time.Time
	lonePins               []string // the pinned IDs without a manifest
	receipts               []string // the IDs that have one
}

// Prune deletes old backups, and the chunks that no other backup needs. It always keeps the newest
// backup, the newest complete one that has all its chunks, and those that are pinned or being read.
// If it fails, all kept backups are unchanged.
//
// Errors: ErrNoBackup, ErrNewerFormat, ErrLocked, ErrLockLost, and those of the store.
func Prune(ctx context.Context, s objectstore.Store, o PruneOptions) (*Pruned, error) {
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
	p := &pruning{s: s, o: o, unnamed: map[string]time.Time{}, manifestTimes: map[string]time.Time{}}
	if o.DryRun {
		err = p.runDry(ctx)
	} else {
		err = p.runLocked(ctx)
	}
	if err != nil {
		return nil, err
	}
	return &p.result, nil
}

func (p *pruning) runDry(ctx context.Context) error {
	refreshed, err := listLocks(ctx, p.s)
	if err != nil {
		return err
	}
	p.beingRead = map[string]bool{}
	for name, at := range refreshed {
		if kind, id := parseLock(name); kind == readLock && p.o.Clock.Now().Sub(at) <= lockStaleAfter {
			p.beingRead[id] = true
		}
	}
	return p.run(ctx)
}

func (p *pruning) runLocked(ctx context.Context) error {
	pacer := &pacer{clock: p.o.Clock}
	p.lock = newLock(p.s, pruneLock)
	defer func() {
		if err := pacer.cleanUp(ctx, p.lock.release); err != nil {
			p.result.Warnings = append(p.result.Warnings, err)
		}
	}()
	if err := p.tryLock(ctx); err != nil {
		return err
	}
	p.beingRead = p.lock.beingRead
	defer pacer.repeat(ctx, lockRefreshEvery, p.lock.refresh)()
	return p.run(ctx)
}

// tryLock acquires the lock. If the store is too full even for that, it only checks that no other
// process has a conflicting lock. Only this machine's clock can then tell the age of locks.
func (p *pruning) tryLock(ctx context.Context) error {
	err := p.lock.acquire(ctx, p.o.Lock)
	p.isLocked = err == nil
	if !errors.Is(err, objectstore.ErrFull) {
		return err
	}
	refreshed, err := listLocks(ctx, p.s)
	if err != nil {
		return err
	}
	return p.lock.excludeOthers(ctx, refreshed, p.o.Clock.Now(), p.o.Lock)
}

// checkAlone fails if another process may have come to depend on what the prune deletes. Without
// the lock, that is possible as soon as a deletion has made room.
func (p *pruning) checkAlone(ctx context.Context) error {
	if p.isLocked {
		return p.lock.check(ctx)
	}
	// The locks come first, because a process writes its manifest or pin before it releases its lock.
	if err := p.tryLock(ctx); err != nil {
		return err
	}
	entries, err := listManifests(ctx, p.s)
	if err != nil {
		return err
	}
	for _, e := range entries {
		hasNewReader := p.lock.beingRead[e.id] && !p.beingRead[e.id]
		if hasNewReader || !slices.Contains(p.entries, e) {
			return fmt.Errorf("%w: backup %s was created, pinned or opened during the prune, for whose "+
				"lock %s had no room; run the command again", ErrLocked, e.id, p.s)
		}
	}
	return nil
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
	p.keepForMissingManifests()
	oldReceipts := p.checkReceipts()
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
	if err := p.delete(ctx, oldReceipts); err != nil {
		return err
	}
	if err := p.delete(ctx, first); err != nil {
		return err
	}
	if err := p.delete(ctx, append(chunks, p.unfinished...)); err != nil {
		return err
	}
	// A record of damage must outlast its chunk, which a backup would otherwise adopt.
	var records []string
	for _, sum := range slices.Sorted(maps.Keys(p.damaged)) {
		records = append(records, damageKey(sum))
	}
	if err := p.delete(ctx, records); err != nil {
		return err
	}
	p.addReceipts(ctx)
	return nil
}

// listObjects returns the store's chunks, and notes the temporary files of killed processes.
func (p *pruning) listObjects(ctx context.Context) (chunkList, error) {
	listed := newChunkList()
	for object, err := range p.s.List(ctx, "") {
		if err != nil {
			return listed, fmt.Errorf("list the chunks: %w", err)
		}
		listed.add(object)
		p.noteObject(object)
		if p.isLocked && isUnfinished(object.Key) {
			// Other processes write locks, the marker, pins and records of damage even now.
			mayBeInUse := strings.HasPrefix(object.Key, lockPrefix) ||
				strings.HasPrefix(object.Key, markerKey) || strings.Contains(object.Key, pinSuffix) ||
				strings.Contains(object.Key, damageSuffix)
			if !mayBeInUse || p.lock.writtenAt.Sub(object.Modified) > lockStaleAfter {
				p.unfinished = append(p.unfinished, object.Key)
			}
		}
	}
	return listed, nil
}

// selectBackups divides the backups into kept and removed ones, and finds the unneeded chunks.
func (p *pruning) selectBackups(ctx context.Context) (err error) {
	p.entries, err = listManifests(ctx, p.s)
	if err != nil {
		return err
	}
	listed, err := p.listObjects(ctx)
	if err != nil {
		return err
	}
	trusted := listed.trusted()
	p.unneeded, p.damaged = listed.stored, listed.damaged
	r, newer := &p.result, intactCounts{}
	for _, e := range slices.Backward(p.entries) {
		m, err := loadManifest(ctx, p.s, e.id)
		if errors.Is(err, ErrDamaged) {
			m = &Manifest{Summary: damagedSummary(e.id, err)}
		} else if err != nil {
			return err
		}
		m.IsPinned = e.isPinned
		p.noteNamed(m)
		switch {
		case m.IsPinned || !p.isOld(m.Summary, newer):
		case p.beingRead[e.id]:
			r.BeingRead = append(r.BeingRead, e.id)
		default:
			r.Removed = append(r.Removed, m.Summary)
			continue
		}
		if m.Damage != nil {
			r.Warnings = append(r.Warnings, fmt.Errorf("no chunk is deleted until backup %s is pruned or "+
				"%s.* is deleted, because it may need any of them: %w", e.id, manifestPrefix+e.id, m.Damage))
			clear(p.unneeded)
			clear(p.damaged)
		} else {
			m.Damage = trusted.check(m.Partitions)
			switch {
			case m.Damage != nil:
				r.Warnings = append(r.Warnings, fmt.Errorf("backup %s is damaged: %w", e.id, m.Damage))
			case m.IsPartial():
				newer.partial++
			case m.IsLocalOnly():
				newer.localOnly++
			default:
				newer.complete++
			}
		}
		r.Kept = append(r.Kept, m.Summary)
		p.keepChunks(m)
	}
	slices.Reverse(r.Removed)
	slices.Reverse(r.Kept)
	return nil
}

// intactCounts counts backups that have all their chunks.
type intactCounts struct{ complete, partial, localOnly int }

// isOld reports whether neither Keep nor KeepFor keeps a backup. Only complete backups displace one
// that is complete, or that is damaged and may have been.
func (p *pruning) isOld(b Summary, newer intactCounts) bool {
	successors := newer.complete
	if b.IsPartial() {
		successors += newer.partial
	}
	if b.IsLocalOnly() {
		successors += newer.localOnly
	}
	isRecent := p.o.KeepFor > 0 && clock.ToMs(p.o.Clock.Now()).Sub(b.TakenAt) <= p.o.KeepFor
	return successors >= max(1, p.o.Keep) && !isRecent
}

func (p *pruning) keepChunks(m *Manifest) {
	for _, c := range chunksOf(m.Partitions) {
		delete(p.unneeded, c.SHA256)
		delete(p.damaged, c.SHA256)
	}
}

// keepProgress keeps the chunks of an interrupted backup, unless it was abandoned long ago.
func (p *pruning) keepProgress(ctx context.Context) (isResumable bool, err error) {
	saved, err := loadProgress(ctx, p.s)
	if err != nil {
		return false, err
	}
	p.noteNamed(saved)
	if len(saved.Partitions) == 0 || clock.ToMs(p.o.Clock.Now()).Sub(saved.TakenAt) > progressKeptFor {
		return false, nil
	}
	p.keepChunks(saved)
	return true, nil
}

func (p *pruning) delete(ctx context.Context, keys []string) error {
	for some := range slices.Chunk(keys, deletesPerCheck) {
		if err := p.checkAlone(ctx); err != nil {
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
