package index

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
)

const (
	memTableBytes = 8 << 20
	// memTablesMax bounds the memtables that wait to be written: beyond it Apply waits.
	memTablesMax = 3
	// cacheBytes is the memory for blocks and filters that were read. Pebble takes its
	// memtables, with one that it keeps for the next, out of what it is given for the cache: with no
	// more than they take it would cache nothing.
	cacheBytes = 16<<20 + (memTablesMax+1)*memTableBytes
	// Files grow from level to level. The largest has a filter small enough for a part of the cache.
	fileBytesMin = 2 << 20
	fileBytesMax = 8 << 20
	filesMax     = 256
	// So many layers of new files are merged at once: random ids would be written anew too often
	// otherwise. The filters spare look-ups most of them. From layersBusy on the index asks for
	// fewer changes, and with layersMax every change waits: a start adds as many as it can, and
	// leaves the merging for later.
	layersMerged = 6
	layersBusy   = 128
	layersMax    = 256

	// ChangeOperationsMax is the number of entries, removals and ids from which on a change takes
	// no further batch. What is much larger would not fit into half a memtable by Pebble's
	// reckoning, which then makes a file of each change.
	ChangeOperationsMax = 4096

	// rebuildNote is a file that asks the next Open to wipe the index: a read met damage.
	rebuildNote = "REBUILD"
	// lockName is the file that the index holds locked, named as Pebble would.
	lockName = "LOCK"
)

// Pebble is the Index over a Pebble database, one for a data directory. It runs without
// Pebble's own log: the logs of the partitions are its log. What it took is durable when a memtable
// was written, after Flush and after Close.
type Pebble struct {
	fs     vfs.FS
	dir    string
	logger *zap.Logger
	lock   io.Closer // of the folder, through all databases

	backlog  backlog
	names    nameFilters
	database *database  // the one that serves; fixed once open
	db       *pebble.DB // its

	serving   chan struct{} // closed once open
	closing   chan struct{} // closed by Interrupt
	interrupt sync.Once
	closed    atomic.Bool
}

// Open opens or makes the index in dir. An index that is damaged, or that a read found damaged
// before, is wiped with a warning: the schedules rebuild it from their logs.
func Open(fs vfs.FS, dir string, logger *zap.Logger) (*Pebble, error) {
	if logger == nil {
		logger = zap.NewNop()
	}
	ix := &Pebble{
		fs: fs, dir: dir, logger: logger.Named("index"),
		serving: make(chan struct{}), closing: make(chan struct{}),
		names: nameFilters{readsMin: nameReadsMin},
	}
	if err := fs.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("make schedule index %s: %w", dir, err)
	}
	if err := fs.SyncDir(fs.PathDir(dir)); err != nil {
		return nil, fmt.Errorf("sync the parent of schedule index %s: %w", dir, err)
	}
	lock, err := fs.Lock(fs.PathJoin(dir, lockName))
	if err != nil {
		return nil, fmt.Errorf("lock schedule index %s: %w", dir, err)
	}
	ix.lock = lock
	if err := ix.openOrWipe(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	close(ix.serving)
	return ix, nil
}

// openOrWipe opens the database; one that cannot be read is wiped and made anew, once.
func (ix *Pebble) openOrWipe() error {
	noted, err := ix.isNoted()
	if err != nil {
		return err
	}
	if !noted {
		err := ix.open()
		if err == nil {
			return nil
		}
		if vfs.IsShortage(err) || errors.Is(err, fs.ErrPermission) ||
			errors.Is(err, vfs.ErrCrashed) {
			return fmt.Errorf("open schedule index %s: %w", ix.dir, err)
		}
		ix.logger.Warn("schedule index cannot be read; the schedules rebuild it from their logs",
			zap.String("dir", ix.dir), zap.Error(err))
	}
	if err := ix.wipe(); err != nil {
		return fmt.Errorf("wipe schedule index %s: %w", ix.dir, err)
	}
	if err := ix.open(); err != nil {
		return fmt.Errorf("make schedule index %s anew: %w", ix.dir, err)
	}
	return nil
}

func (ix *Pebble) isNoted() (bool, error) {
	_, err := ix.fs.Stat(ix.fs.PathJoin(ix.dir, rebuildNote))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("look for the rebuild note of schedule index %s: %w", ix.dir, err)
	}
	return err == nil, nil
}

// wipe removes all files but the lock, the note last: a crash before that wipes again.
func (ix *Pebble) wipe() error {
	names, err := ix.fs.List(ix.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if name == lockName || name == rebuildNote {
			continue
		}
		if err := ix.fs.RemoveAll(ix.fs.PathJoin(ix.dir, name)); err != nil {
			return err
		}
	}
	if err := ix.fs.SyncDir(ix.dir); err != nil {
		return err
	}
	err = ix.fs.Remove(ix.fs.PathJoin(ix.dir, rebuildNote))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return ix.fs.SyncDir(ix.dir)
}

// open opens the database. One that cannot be opened has left the folder when it returns.
func (ix *Pebble) open() error {
	d, err := openDatabase(ix)
	if err != nil {
		return err
	}
	ix.database, ix.db = d, d.db
	return nil
}

// check returns the failure, if there is one. It is asked before each call.
func (ix *Pebble) check() error {
	if ix.closed.Load() {
		return fmt.Errorf("schedule index %s: %w", ix.dir, ErrClosed)
	}
	return ix.database.failedErr()
}

// judge wraps an error of a call, which ends the index.
func (ix *Pebble) judge(what string, err error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("%s: %w", what, err)
	ix.database.fail(err)
	return ix.database.failedErr()
}

// Load returns how far the partition's entries follow the logs.
func (ix *Pebble) Load(p PartitionNumber) (Applied, bool, error) {
	if err := ix.check(); err != nil {
		return Applied{}, false, err
	}
	var k [spaceKeyBytes]byte
	putSpaceKey(k[:], spaceApplied, p)
	v, closer, err := ix.db.Get(k[:])
	if errors.Is(err, pebble.ErrNotFound) {
		return Applied{}, false, nil
	}
	if err != nil {
		return Applied{}, false, ix.judge("load", err)
	}
	a, ok := appliedOf(v)
	return a, ok, ix.judge("load", closer.Close())
}

// Get returns the entry of a key.
func (ix *Pebble) Get(p PartitionNumber, key entry.Key) (e entry.Entry, ok bool, err error) {
	if err := ix.check(); err != nil {
		return entry.Entry{}, false, err
	}
	var buf [entryKeyBytesMax]byte
	k := appendEntryKey(buf[:0], p, key)
	err = ix.get(k, func(v []byte) (err error) {
		ok = true
		e, err = entryOf(k, v)
		return err
	})
	return e, ok && err == nil, err
}

// Named returns the key of the entry that has an id.
func (ix *Pebble) Named(p PartitionNumber, id string) (key entry.Key, ok bool, err error) {
	if err := ix.check(); err != nil {
		return entry.Key{}, false, err
	}
	if !ix.names.of(p, false).mayHave(id) {
		return entry.Key{}, false, nil
	}
	var k [spaceKeyBytes + 256]byte
	err = ix.find(appendNameKey(k[:0], p, id), func(v []byte) (err error) {
		ok = true
		key, err = nameOf(v)
		return err
	})
	return key, ok && err == nil, err
}

// MayBeNamed marks the ids that an entry may have.
func (ix *Pebble) MayBeNamed(p PartitionNumber, hashes []uint64, marks []bool) bool {
	return ix.names.of(p, false).mark(hashes, marks)
}

// ReadNames makes the filter of the partition's ids.
func (ix *Pebble) ReadNames(p PartitionNumber, ids int64) error {
	if err := ix.check(); err != nil {
		return err
	}
	names := ix.names.of(p, true)
	names.begin(p, ids)
	for names.wantsNext() {
		if err := ix.readNames(names, p, math.MaxInt); err != nil {
			return err
		}
	}
	return nil
}

// Place returns the place of a record.
func (ix *Pebble) Place(p PartitionNumber, first entry.Position) (pl Place, ok bool, err error) {
	if err := ix.check(); err != nil {
		return Place{}, false, err
	}
	return ix.placeIn(ix.db, p, first)
}

// placeIn is Place in the database or a snapshot of it.
func (ix *Pebble) placeIn(
	r pebble.Reader, p PartitionNumber, first entry.Position,
) (pl Place, ok bool, err error) {
	var k [placeKeyBytes]byte
	putPlaceKey(k[:], p, first)
	err = ix.findIn(r, k[:], func(v []byte) (err error) {
		ok = true
		pl, err = placeOf(first, v)
		return err
	})
	return pl, ok && err == nil, err
}

// get calls fn with the value of a key, if it is there.
func (ix *Pebble) get(k []byte, fn func(v []byte) error) error {
	v, closer, err := ix.db.Get(k)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return ix.judge("look up", err)
	}
	return ix.judge("look up", errors.Join(fn(v), closer.Close()))
}

// Apply makes one change.
func (ix *Pebble) Apply(p PartitionNumber, c *Change) error {
	if err := ix.check(); err != nil {
		return err
	}
	b := ix.db.NewBatchWithSize(256 + (len(c.Add)+len(c.Remove))*EntryBytesUsual)
	var k, to [entryKeyBytesMax]byte
	if c.RemoveFrom.Less(c.RemoveTo) {
		from, to := appendEntryKey(k[:0], p, c.RemoveFrom), appendEntryKey(to[:0], p, c.RemoveTo)
		if err := b.DeleteRange(from, to, nil); err != nil {
			return ix.judge("delete a range", err)
		}
	}
	for _, key := range c.Remove {
		if err := b.Delete(appendEntryKey(k[:0], p, key), nil); err != nil {
			return ix.judge("delete", err)
		}
	}
	if err := putEntries(b, p, c.Add); err != nil {
		return ix.judge("add", err)
	}
	if err := putEntries(b, p, c.Update); err != nil {
		return ix.judge("update", err)
	}
	if err := putNames(b, p, c.Names); err != nil {
		return ix.judge("name", err)
	}
	if err := putPlaces(b, p, c.Places); err != nil {
		return ix.judge("place", err)
	}
	if c.Applied != nil {
		var v [appliedBytes]byte
		putSpaceKey(k[:], spaceApplied, p)
		if err := b.Set(k[:spaceKeyBytes], appendApplied(v[:0], *c.Applied), nil); err != nil {
			return ix.judge("note what is applied", err)
		}
	}
	if len(c.Names) == 0 {
		return ix.judge("commit", ix.commit(b))
	}
	names := ix.names.of(p, true)
	names.note(c.Names)
	if err := ix.commit(b); err != nil || !names.wantsNext() {
		return ix.judge("commit", err)
	}
	return ix.readNames(names, p, max(ix.names.readsMin, nameReadsPer*len(c.Names)))
}

// readNames reads ids into a filter that is being made. It is guarded like commit.
func (ix *Pebble) readNames(names *nameFilter, p PartitionNumber, limit int) error {
	return ix.judge("read ids", ix.database.guard(func() error { return names.grow(ix, p, limit) }))
}

// commit makes a batch's change. It is guarded: a write that waits for room in memory would wait
// for ever when the goroutine that makes room has been ended by a failure.
func (ix *Pebble) commit(b *pebble.Batch) error {
	ix.backlog.wrote(b.Len())
	return ix.database.guard(func() error {
		return errors.Join(b.Commit(pebble.NoSync), b.Close())
	})
}

// IsBehind says whether changes that can wait should. It is guarded like commit: a failure may keep
// the database's lock.
func (ix *Pebble) IsBehind() bool {
	if ix.check() != nil || !ix.backlog.wantsLook() {
		return false
	}
	err := ix.database.guard(func() error { ix.backlog.look(ix.db); return nil })
	return err == nil && ix.backlog.large.Load()
}

// putEntries writes entries into a batch.
func putEntries(b *pebble.Batch, p PartitionNumber, entries []entry.Entry) error {
	var key [entryKeyBytesMax]byte
	var value [entryValueBytesMax]byte
	for i := range entries {
		k := appendEntryKey(key[:0], p, entries[i].Key)
		if err := b.Set(k, appendEntryValue(value[:0], &entries[i]), nil); err != nil {
			return err
		}
	}
	return nil
}

// putNames writes names into a batch.
func putNames(b *pebble.Batch, p PartitionNumber, names []Name) error {
	var k, v []byte
	for i := range names {
		k = appendNameKey(k[:0], p, names[i].ID)
		if names[i].Gone {
			if err := b.Delete(k, nil); err != nil {
				return err
			}
			continue
		}
		v = appendNameValue(v[:0], names[i].Key)
		if err := b.Set(k, v, nil); err != nil {
			return err
		}
	}
	return nil
}

// putPlaces writes places into a batch.
func putPlaces(b *pebble.Batch, p PartitionNumber, places []Place) error {
	var k [placeKeyBytes]byte
	var v []byte
	for i := range places {
		putPlaceKey(k[:], p, places[i].Key.Position)
		var err error
		if places[i].Gone {
			err = b.Delete(k[:], nil)
		} else {
			v = appendPlaceValue(v[:0], &places[i])
			err = b.Set(k[:], v, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Scan calls fn with at most limit entries whose key is not below from, in order.
func (ix *Pebble) Scan(
	p PartitionNumber, from entry.Key, limit int, fn func(e entry.Entry) bool,
) error {
	if err := ix.check(); err != nil {
		return err
	}
	return ix.scanIn(ix.db, p, from, limit, fn)
}

// scanIn is Scan in the database or a snapshot of it.
func (ix *Pebble) scanIn(
	r pebble.Reader, p PartitionNumber, from entry.Key, limit int, fn func(e entry.Entry) bool,
) error {
	it, err := r.NewIter(&pebble.IterOptions{
		LowerBound: appendEntryKey(nil, p, from), UpperBound: endOfSpace(spaceEntries, p),
	})
	if err != nil {
		return ix.judge("scan", err)
	}
	for ok := it.First(); ok && limit > 0; ok = it.Next() {
		limit--
		v, err := it.ValueAndErr()
		if err != nil {
			break // Close returns it as well
		}
		e, err := entryOf(it.Key(), v)
		if err != nil {
			return errors.Join(ix.judge("scan", err), it.Close())
		}
		if !fn(e) {
			break
		}
	}
	return ix.judge("scan", it.Close())
}

// Flush makes all changes so far durable.
func (ix *Pebble) Flush() error {
	if err := ix.check(); err != nil {
		return err
	}
	// Guarded: it can wait for a flush whose goroutine a failure has ended.
	var flushed <-chan struct{}
	err := ix.database.guard(func() (err error) {
		flushed, err = ix.db.AsyncFlush()
		return err
	})
	if err != nil {
		return ix.judge("flush", err)
	}
	select {
	case <-flushed:
		return nil
	case <-ix.database.failed:
		return ix.database.failedErr()
	}
}

// Interrupt makes a full disk an error from now on instead of something to wait for. The owner
// calls it before it closes the schedules, whose last steps could be waiting.
func (ix *Pebble) Interrupt() { ix.interrupt.Do(func() { close(ix.closing) }) }

// Close flushes and closes the index. No call may follow. A failed index is abandoned: what it had
// not written is rebuilt from the logs. Either way its folder is free for another then.
func (ix *Pebble) Close() error {
	if ix.closed.Load() {
		return ix.check()
	}
	ix.Interrupt()
	err := ix.Flush()
	ix.closed.Store(true)
	if err == nil {
		err = ix.database.guard(ix.db.Close)
		if err != nil {
			err = fmt.Errorf("close schedule index %s: %w", ix.dir, err)
		}
	}
	if err != nil {
		ix.database.abandon(err)
	}
	return errors.Join(err, ix.lock.Close())
}

// Failed is closed when the index failed; Err then says why. Its schedules fail with it.
func (ix *Pebble) Failed() <-chan struct{} { return ix.database.failed }

// Err returns why the index failed, or nil.
func (ix *Pebble) Err() error { return ix.database.failedErr() }

var (
	_ Index        = (*Pebble)(nil)
	_ pebblevfs.FS = retryFS{}
)
