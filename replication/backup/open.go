package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// pruneWaitMax limits how long a reader waits for a running prune. A killed one's lock ends first.
const pruneWaitMax = lockStaleAfter + time.Minute

// OpenOptions configure Open and Pin. The zero value is valid.
type OpenOptions struct {
	// Clock is the real clock by default.
	Clock clock.Clock
	Lock  LockOptions
	// OnLocked, if not nil, is called repeatedly during the wait for a prune. The error names it.
	OnLocked func(error)
	// Topic, if not empty, makes Open choose among the backups that have this topic, and ignore what
	// they lack of other topics. If none has all its partitions, Open takes the newest of all.
	Topic string
}

// Opened is a backup that is being read.
type Opened struct {
	*Manifest
	// Notes are sentences for the operator about this backup.
	Notes []string
	// Close lets prunes delete the backup again. It must be called once.
	Close func()
}

// Open is Load for a caller that goes on to read chunks. It takes a shared lock, with which every
// prune keeps the backup. If the store refuses the lock, Open succeeds and says so in a note.
func Open(ctx context.Context, s objectstore.Store, id string, o OpenOptions) (*Opened, error) {
	id, skipped, err := resolveFor(ctx, s, id, o.Topic)
	if err != nil {
		return nil, err
	}
	m, err := loadUnsealed(ctx, s, id)
	if err != nil {
		return nil, err
	}
	b := &Opened{Manifest: m}
	if len(skipped) > 0 {
		kind := "local-only"
		if skipped[0].IsPartial() {
			kind = "partial"
		}
		b.Notes = append(b.Notes, fmt.Sprintf("The newer backup %s is %s, so it is used only if "+
			"--backup names it.", skipped[0].ID, kind))
	}
	if len(m.ExcludedTopics) > 0 {
		b.Notes = append(b.Notes, "The backup has left out these topics: "+joinSome(m.ExcludedTopics)+".")
	}
	if m.IsLocalOnly() {
		b.Notes = append(b.Notes, "The backup was taken with --local-only, so these partitions lack "+
			"their older records: "+joinSome(m.localOnly())+". chronos backup list shows other backups.")
	}
	b.Close, err = protect(ctx, s, id, o)
	switch {
	case err == nil:
	case ctx.Err() != nil, errors.Is(err, ErrNoBackup):
		b.Close()
		return nil, err
	default:
		b.Close()
		b.Close = func() {}
		b.Notes = append(b.Notes, fmt.Sprintf("Only a pin keeps a prune from deleting the backup while "+
			"it is read, because it cannot be locked (%v).", err))
	}
	return b, nil
}

// protect keeps every prune from deleting a backup until release is called. The caller must call
// release even after an error.
func protect(
	ctx context.Context, s objectstore.Store, id string, o OpenOptions,
) (release func(), _ error) {
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	pacer, l := &pacer{clock: o.Clock}, newReadLock(s, id)
	stopRefreshing := pacer.repeat(ctx, lockRefreshEvery, l.refresh)
	release = func() {
		stopRefreshing()
		_ = pacer.cleanUp(ctx, l.release) // A lock that stays behind becomes stale.
	}
	err := pacer.retry(ctx, ErrLocked, pruneWaitMax, func() error {
		err := l.acquire(ctx, o.Lock)
		if !errors.Is(err, ErrLocked) {
			return err
		}
		// A running prune may not have seen the lock, but it keeps the newest backup in any case.
		if newest, newestErr := NewestID(ctx, s); newestErr == nil && newest == id {
			return nil
		}
		if o.OnLocked != nil {
			o.OnLocked(err)
		}
		return err
	})
	if err == nil {
		_, _, err = resolveID(ctx, s, id) // An earlier prune may have deleted it.
	}
	return release, err
}

// Pin keeps every prune from deleting a backup until Unpin. An empty ID means the newest complete
// backup. It returns the ID, and needs no key.
func Pin(ctx context.Context, s objectstore.Store, id string, o OpenOptions) (string, error) {
	id, _, err := resolveID(ctx, s, id)
	if err != nil {
		return "", err
	}
	release, err := protect(ctx, s, id, o)
	defer release()
	if err == nil {
		err = s.Put(ctx, pinKey(id), nil)
	}
	if err != nil {
		return "", fmt.Errorf("pin backup %s: %w", id, err)
	}
	return id, nil
}

// Unpin undoes Pin. It succeeds if the backup is not pinned.
func Unpin(ctx context.Context, s objectstore.Store, id string) (string, error) {
	id, _, err := resolveID(ctx, s, id)
	if err != nil {
		return "", err
	}
	if err := s.Delete(ctx, pinKey(id)); err != nil {
		return "", fmt.Errorf("unpin backup %s: %w", id, err)
	}
	return id, nil
}
