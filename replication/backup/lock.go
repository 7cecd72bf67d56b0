package backup

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const (
	// lockRefreshEvery is how often a process shows that it still needs its lock.
	lockRefreshEvery = 30 * time.Second
	// lockStaleAfter is the time without a refresh after which another process may remove a lock.
	lockStaleAfter = 5 * time.Minute
)

// lockKind is the command that holds a lock. Creates and readers share the store. A prune
// conflicts with creates and other prunes, and keeps the backups of readers.
type lockKind string

const (
	createLock lockKind = "create"
	pruneLock  lockKind = "prune"
	readLock   lockKind = "read"
)

// A lock is an object that is written once. A refresh writes a second object, so that it cannot
// bring back a lock that another process has removed.
const (
	lockSuffix    = ".json"
	refreshSuffix = ".alive"
)

var lockKeyPattern = regexp.MustCompile(
	`^(locks/(?:create|prune|read-\d{8}-\d{6})-[0-9A-Za-z]+)\.(?:json|alive)$`)

// lockOfKey returns the key of a lock or its refresh without the suffix.
func lockOfKey(key string) (name string, ok bool) {
	if match := lockKeyPattern.FindStringSubmatch(key); match != nil {
		return match[1], true
	}
	return "", false
}

// parseLock returns the kind of a lock, and the backup that a reader's lock protects.
func parseLock(name string) (kind lockKind, id string) {
	first, rest, _ := strings.Cut(strings.TrimPrefix(name, lockPrefix), "-")
	if kind = lockKind(first); kind == readLock {
		id = rest[:len(idLayout)]
	}
	return kind, id
}

// Owner identifies the process that holds a lock.
type Owner struct {
	Host string `json:"host"`
	PID  int    `json:"pid"`
}

// LockOptions describe this process to others that use the store. The zero value is valid.
type LockOptions struct {
	Owner Owner
	// IsDead, if not nil, reports whether a process has certainly ended. Its lock is then removed at
	// once instead of after five minutes.
	IsDead func(Owner) bool
}

// lock is a lock of this process.
type lock struct {
	s    objectstore.Store
	kind lockKind
	name string
	// writtenAt is the time of acquire by the store's clock, with which other objects are compared.
	writtenAt time.Time
	// beingRead has the backups that readers had locked when a prune last looked.
	beingRead map[string]bool
}

func newReadLock(s objectstore.Store, id string) *lock {
	return &lock{s: s, kind: readLock, name: lockPrefix + string(readLock) + "-" + id + "-" + rand.Text()}
}

func newLock(s objectstore.Store, kind lockKind) *lock {
	return &lock{s: s, kind: kind, name: lockPrefix + string(kind) + "-" + rand.Text()}
}

// acquire writes the lock and then looks for others. Of two processes that do so at the same time,
// at least one sees the other. It fails with ErrLocked if a conflicting lock is in use. The caller
// must call release even after an error.
func (l *lock) acquire(ctx context.Context, o LockOptions) error {
	owner, err := json.Marshal(o.Owner)
	if err != nil {
		return fmt.Errorf("encode the lock: %w", err)
	}
	err = l.s.Put(ctx, l.name+lockSuffix, owner)
	if errors.Is(err, objectstore.ErrFull) && l.kind == pruneLock {
		// An empty file needs no data block, so a full disk can still be pruned.
		err = l.s.Put(ctx, l.name+lockSuffix, nil)
	}
	if err != nil {
		return fmt.Errorf("lock the location: %w", err)
	}
	refreshed, err := listLocks(ctx, l.s)
	if err != nil {
		return err
	}
	var isListed bool
	l.writtenAt, isListed = refreshed[l.name]
	if !isListed {
		return fmt.Errorf("%w: %s does not list %s, which was just written",
			ErrLockLost, l.s, l.name+lockSuffix)
	}
	return l.excludeOthers(ctx, refreshed, l.writtenAt, o)
}

// listLocks returns the time of each lock's last refresh, by its name.
func listLocks(ctx context.Context, s objectstore.Store) (map[string]time.Time, error) {
	refreshed := map[string]time.Time{}
	for object, err := range s.List(ctx, lockPrefix) {
		if err != nil {
			return nil, fmt.Errorf("list the locks: %w", err)
		}
		if name, ok := lockOfKey(object.Key); ok && !object.Modified.Before(refreshed[name]) {
			refreshed[name] = object.Modified
		}
	}
	return refreshed, nil
}

// excludeOthers removes the conflicting locks that are stale, and fails if another one remains.
func (l *lock) excludeOthers(
	ctx context.Context, refreshed map[string]time.Time, now time.Time, o LockOptions,
) error {
	l.beingRead = map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(refreshed)) {
		kind, id := parseLock(name)
		if name == l.name || kind != pruneLock && l.kind != pruneLock {
			continue
		}
		err := l.removeIfStale(ctx, name, now.Sub(refreshed[name]), o)
		if kind == readLock && errors.Is(err, ErrLocked) {
			l.beingRead[id] = true
		} else if err != nil {
			return err
		}
	}
	return nil
}

// removeIfStale removes another process's lock, or fails with ErrLocked.
func (l *lock) removeIfStale(
	ctx context.Context, name string, age time.Duration, o LockOptions,
) error {
	owner, err := readOwner(ctx, l.s, name)
	isGone := errors.Is(err, objectstore.ErrNotFound)
	// In a directory, another user's lock is unreadable, such as that of a restore by root.
	if err != nil && !isGone && !errors.Is(err, ErrDamaged) && !errors.Is(err, objectstore.ErrDenied) {
		return err
	}
	if isGone || age > lockStaleAfter || owner != (Owner{}) && o.IsDead != nil && o.IsDead(owner) {
		return removeLock(ctx, l.s, name)
	}
	command, _ := parseLock(name)
	process := "an unknown process"
	if owner != (Owner{}) {
		process = fmt.Sprintf("process %d on host %q", owner.PID, owner.Host)
	}
	return fmt.Errorf("%w: \"chronos backup %s\" (%s) has locked %s; "+
		"try again when it has finished; if it was killed, its lock expires in %v", ErrLocked,
		command, process, l.s, (lockStaleAfter - age).Round(time.Second))
}

func readOwner(ctx context.Context, s objectstore.Store, name string) (Owner, error) {
	return readObject(ctx, s, name+lockSuffix, func(r io.Reader) (owner Owner, err error) {
		err = json.NewDecoder(io.LimitReader(r, smallBytesMax)).Decode(&owner)
		return owner, err
	})
}

func removeLock(ctx context.Context, s objectstore.Store, name string) error {
	for _, suffix := range []string{lockSuffix, refreshSuffix} {
		if err := s.Delete(ctx, name+suffix); err != nil {
			return fmt.Errorf("remove a lock: %w", err)
		}
	}
	return nil
}

// refresh keeps the lock from becoming stale.
func (l *lock) refresh(ctx context.Context) error {
	return l.s.Put(ctx, l.name+refreshSuffix, nil)
}

// check succeeds if no conflicting process has started its work since the lock was acquired. Such a
// process would have removed the lock first.
func (l *lock) check(ctx context.Context) error {
	_, err := readOwner(ctx, l.s, l.name)
	if errors.Is(err, objectstore.ErrNotFound) {
		return fmt.Errorf("%w: another process has removed it, because this one had not refreshed it "+
			"for %v; run the command again", ErrLockLost, lockStaleAfter)
	} else if err != nil && !errors.Is(err, ErrDamaged) { // A lock without an owner counts too.
		return fmt.Errorf("check the lock: %w", err)
	}
	return nil
}

func (l *lock) release(ctx context.Context) error { return removeLock(ctx, l.s, l.name) }
