package index

import (
	"errors"
	"fmt"
	"runtime"

	"github.com/cockroachdb/pebble/v2"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// database is one Pebble database: what is opened, and what serves if that succeeds. Pebble
// reports some failures only to its logger and expects that call not to return, so its goroutines
// may end without a result, and others wait for them for ever. A failed database is therefore never
// closed, only abandoned: it loses its file system, and what it still reports changes nothing.
type database struct {
	ix          *Pebble
	lease       *lease
	compactions *compactions
	db          *pebble.DB // once open

	failed  chan struct{} // closed with the first failure
	failure struct {      // short
		lockorder.Mutex[lockorder.Leaf]
		err error
	}
}

// openDatabase opens or makes the database in the index's folder. When that fails nothing of it is
// at work in the folder any more.
func openDatabase(ix *Pebble) (*database, error) {
	d := &database{
		ix: ix, lease: newLease(ix.fs), compactions: newCompactions(),
		failed: make(chan struct{}),
	}
	var db *pebble.DB
	err := d.guard(func() (err error) {
		o := d.options()
		if err = checkManifest(o.FS, ix.dir); err == nil {
			db, err = pebble.Open(ix.dir, o)
		}
		return err
	})
	if err == nil {
		err = d.failedErr() // One of its goroutines has met damage meanwhile.
	}
	if err != nil {
		d.abandon(err)
		return nil, err
	}
	d.db = db
	d.compactions.begin()
	return d, nil
}

func (d *database) options() *pebble.Options {
	o := &pebble.Options{
		FS:                          retryFS{d.lease, d},
		Logger:                      pebbleLogger{d},
		DisableWAL:                  true,
		FormatMajorVersion:          pebble.FormatNewest,
		MemTableSize:                memTableBytes,
		MemTableStopWritesThreshold: memTablesMax,
		CacheSize:                   cacheBytes,
		MaxOpenFiles:                filesMax,
		L0CompactionThreshold:       layersMerged,
		L0StopWritesThreshold:       layersMax,
		EventListener: &pebble.EventListener{
			BackgroundError: d.backgroundError,
			DataCorruption:  d.dataCorruption,
		},
	}
	o.Experimental.CompactionScheduler = d.compactions
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = fileFilter{filterBits}
		o.TargetFileSizes[i] = min(int64(fileBytesMin)<<i, fileBytesMax)
	}
	return o
}

// guard runs f and returns its error, or the failure that ended f's goroutine or had it wait.
func (d *database) guard(f func() error) error {
	done := make(chan error, 1)
	// Stopped by f's end, or by Fatalf ending the goroutine; guard waits for either. Where f waits
	// for a goroutine that was ended, it stays, with an abandoned database.
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-d.failed:
		return d.failedErr()
	}
}

// abandon takes the file system from the database, which has failed or could not be opened or
// closed. It waits for file operations that are under way, but for nothing that Pebble waits for.
func (d *database) abandon(why error) {
	d.failOnce(why) // Without a word; what is reported later is only that its files are gone.
	d.lease.revoke()
}

// backgroundError ends the database: Pebble would try again at once and for ever. A full disk never
// gets here, see retryFS. Ending the goroutine leaves Pebble's job marked as running, so that it is
// not started again.
func (d *database) backgroundError(err error) {
	d.fail(err)
	runtime.Goexit()
}

// dataCorruption is Pebble's call when it reads damage; the error itself reaches whoever was
// reading. What its own goroutines read now and then comes as a backgroundError alone.
func (d *database) dataCorruption(info pebble.DataCorruptionInfo) {
	d.fail(fmt.Errorf("file %s is damaged: %w", info.Path, info.Details))
}

// noteDamage has the next start rebuild the index. An abandoned database must not ask for that: the
// lease refuses it.
func (d *database) noteDamage() {
	note := d.ix.fs.PathJoin(d.ix.dir, rebuildNote)
	if err := d.lease.WriteFileAtomic(note, nil); err != nil && !errors.Is(err, errRevoked) {
		d.ix.logger.Error("the next start cannot be told to rebuild the schedule index; remove it",
			zap.String("dir", d.ix.dir), zap.Error(err))
	}
}

// fail records the first failure. Damage leaves a note, whoever has met it: without one each start
// would meet it again.
func (d *database) fail(err error) {
	if pebble.IsCorruptionError(err) || errors.Is(err, ErrFailed) {
		d.noteDamage()
	}
	// The failure is final, so callers must not find a cause in it for which they would try again.
	// Only Open and Close report a shortage as such.
	if errors.Is(err, vfs.ErrUnreadable) || vfs.IsShortage(err) && d.ix.isServing() {
		err = errors.New(err.Error())
	}
	if !d.failOnce(fmt.Errorf("%w: %s: %w; restart to open or rebuild it", ErrFailed, d.ix.dir, err)) {
		return
	}
	d.ix.logger.Error("schedule index failed", zap.String("dir", d.ix.dir), zap.Error(err))
}

// isServing reports whether the index has been opened, and is not being closed.
func (ix *Pebble) isServing() bool {
	select {
	case <-ix.closing:
		return false
	default:
	}
	select {
	case <-ix.serving:
		return true
	default:
		return false
	}
}

// failOnce says whether it is the first failure.
func (d *database) failOnce(err error) bool {
	d.failure.Lock()
	defer d.failure.Unlock()
	if d.failure.err != nil {
		return false
	}
	d.failure.err = err
	close(d.failed)
	return true
}

func (d *database) failedErr() error {
	d.failure.Lock()
	defer d.failure.Unlock()
	return d.failure.err
}

// pebbleLogger passes Pebble's words on.
type pebbleLogger struct{ d *database }

// Infof drops what Pebble tells about its work.
func (l pebbleLogger) Infof(string, ...any) {}

// Errorf logs a warning: what matters reaches the caller as an error as well.
func (l pebbleLogger) Errorf(format string, args ...any) {
	l.d.ix.logger.Warn(fmt.Sprintf(format, args...))
}

// Fatalf records the failure and ends the goroutine: Pebble expects that it does not return.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	fatal := &fatalError{text: fmt.Sprintf(format, args...)}
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			fatal.cause = err
		}
	}
	l.d.fail(fatal)
	runtime.Goexit()
}

// fatalError is what Pebble told Fatalf, with the error among its arguments.
type fatalError struct {
	text  string
	cause error
}

// Error returns Pebble's text.
func (e *fatalError) Error() string { return e.text }

// Unwrap returns the error that Pebble gave up for, or nil.
func (e *fatalError) Unwrap() error { return e.cause }

var _ pebble.Logger = pebbleLogger{}
