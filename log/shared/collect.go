package shared

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file finds out which bytes of the shared files are still needed. There are no reference
// counts that a crash or a bug could leave wrong: when a map loses extents, the files that it may
// have used are counted again from all maps, and only such a count lets a file be removed.

// recountAfter is the time after which an unreadable map is tried again.
const recountAfter = time.Minute

// Collect removes the files that nothing refers to, and returns the other finished files in
// ascending order. The caller may change their RetryAt. After an error, the next call tries again.
func (s *Store) Collect(now time.Duration) ([]Usage, error) {
	err := s.forgetDeletedLogs()
	if c := &s.counted; now >= c.recountAt {
		s.markStale(c.unsure)
		c.unsure = Span{}
	}
	if has := s.o.HasUnaccountedLogs; has != nil && has() != s.counted.isWaiting {
		s.counted.isWaiting = !s.counted.isWaiting
		s.markStale(s.earlier)
	}
	stale := s.takeStale()
	if err == nil && stale != (Span{}) {
		err = s.count(stale, now)
	}
	if err != nil {
		s.markStale(stale)
	} else {
		s.reviewUnlisted(now)
	}
	var size, live int64
	for _, u := range s.counted.files {
		size, live = size+u.Size, live+u.Live
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.fileBytes, s.mu.liveBytes = size, live
	return s.counted.files, err
}

// IsEmpty reports whether the store has no file and no work, as of the last Collect.
func (s *Store) IsEmpty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.fileBytes == 0 && len(s.mu.open)+len(s.mu.finished) == 0 && s.mu.stale == Span{}
}

// takeStale adds the finished files to the counted ones, and returns the stale files that can get
// no further references.
func (s *Store) takeStale() (stale Span) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.finished) > 0 {
		s.counted.files, s.mu.finished = append(s.counted.files, s.mu.finished...), nil
		slices.SortFunc(s.counted.files, func(a, b Usage) int { return cmp.Compare(a.ID, b.ID) })
	}
	limit := s.mu.nextID
	if len(s.mu.open) > 0 {
		limit = s.mu.open[0]
	}
	stale, s.mu.stale = s.mu.stale, Span{}
	open := Span{max(stale.First, limit), min(stale.Last, s.mu.nextID-1)}
	if open.First <= open.Last {
		s.mu.stale = open
	}
	stale.Last = min(stale.Last, limit-1)
	if stale.First == 0 || stale.First > stale.Last {
		return Span{}
	}
	return stale
}

// forgetDeletedLogs drops the references of closed logs whose files have been removed.
func (s *Store) forgetDeletedLogs() error {
	for _, byPath := range []map[string]Span{s.mu.closed, s.mu.pins} {
		s.mu.Lock()
		paths := slices.Sorted(maps.Keys(byPath))
		s.mu.Unlock()
		for _, path := range paths {
			_, err := s.o.FS.Stat(path)
			if errors.Is(err, fs.ErrNotExist) {
				s.mu.Lock()
				s.mu.stale = s.mu.stale.With(byPath[path])
				delete(byPath, path)
				s.mu.Unlock()
			} else if err != nil {
				return fmt.Errorf("look for %s: %w", path, err)
			}
		}
	}
	return nil
}

// walk finds the references of the logs that have not been opened.
func (s *Store) walk() error {
	logs, err := s.o.FS.List(s.o.LogsDir)
	if err != nil {
		return fmt.Errorf("list %s: %w", s.o.LogsDir, err)
	}
	slices.Sort(logs)
	found := map[string]Span{}
	for _, name := range logs {
		dir := s.o.FS.PathJoin(s.o.LogsDir, name)
		if err := s.walkLog(dir, found); vfs.IsShortage(err) {
			return fmt.Errorf("look for references in %s: %w", dir, err)
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.o.Logger.Warn("cannot read a log's directory; keeping the shared files that exist now",
				zap.String("dir", dir), zap.Error(err))
			s.pin(dir, allFiles)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for m := range s.mu.maps {
		delete(found, m.path)
	}
	maps.Copy(s.mu.closed, found)
	return nil
}

func (s *Store) walkLog(dir string, found map[string]Span) error {
	if info, err := s.o.FS.Stat(dir); err != nil || !info.IsDir() {
		return err
	}
	// A killed process may have replaced a map without syncing the directory. A power failure would
	// then restore references that this store has not seen.
	if err := s.o.FS.SyncDir(dir); err != nil {
		return err
	}
	names, err := s.o.FS.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, MapSuffix) {
			found[s.o.FS.PathJoin(dir, name)] = allFiles
		}
	}
	s.pin(s.o.Unmapped(dir, names))
	return nil
}

// count determines the size and the live bytes of the stale files, and removes those without any.
func (s *Store) count(stale Span, now time.Duration) error {
	if !s.counted.hasWalked {
		if err := s.walk(); err != nil {
			return err
		}
		s.counted.hasWalked = true
	}
	live, held, pinned, err := s.references(stale, now)
	if err != nil {
		return err
	}
	ids, err := s.list()
	if err != nil {
		return err
	}
	known := map[FileID]Usage{}
	files := slices.DeleteFunc(slices.Clone(s.counted.files), func(u Usage) bool {
		known[u.ID] = u
		return stale.has(u.ID)
	})
	for _, id := range slices.DeleteFunc(ids, func(id FileID) bool { return !stale.has(id) }) {
		info, err := s.o.FS.Stat(s.pathOf(id))
		if err != nil {
			return fmt.Errorf("measure a shared file: %w", err)
		}
		u := known[id].recounted(id, info.Size(), live[id], now)
		isPinned := s.counted.unlisted.keeps(u) ||
			slices.ContainsFunc(pinned, func(s Span) bool { return s.has(id) })
		if live[id] == 0 && !isPinned {
			if err := s.o.FS.Remove(s.pathOf(id)); err != nil {
				return fmt.Errorf("remove an unused shared file: %w", err)
			}
			continue
		}
		u.IsHeld = isPinned || held[id]
		files = append(files, u)
	}
	slices.SortFunc(files, func(a, b Usage) int { return cmp.Compare(a.ID, b.ID) })
	s.counted.files = files
	return nil
}

// references returns how many bytes of each of the given files the maps refer to, the files of the
// maps that cannot be unshared, and the pinned files.
func (s *Store) references(files Span, now time.Duration) (
	live map[FileID]int64, held map[FileID]bool, pinned []Span, _ error,
) {
	s.mu.Lock()
	all := slices.Collect(maps.Keys(s.mu.maps))
	closed, pinned := maps.Clone(s.mu.closed), slices.Collect(maps.Values(s.mu.pins))
	s.mu.Unlock()
	if s.counted.isWaiting {
		pinned = append(pinned, s.earlier)
	}
	for path, span := range closed {
		if span.overlaps(files) {
			all = append(all, OpenMap(s.o.FS, path, nil))
			all[len(all)-1].setStored(span)
		}
	}
	slices.SortFunc(all, func(a, b *Map) int { return cmp.Compare(a.path, b.path) })
	live, held = map[FileID]int64{}, map[FileID]bool{}
	for _, m := range all {
		extents, err := m.InFiles(files)
		if vfs.IsShortage(err) {
			return nil, nil, nil, err
		} else if err != nil {
			s.o.Logger.Warn("cannot read an extent map; keeping the shared files that it may need",
				zap.Error(err))
			pinned = append(pinned, m.span())
			s.counted.unsure, s.counted.recountAt = s.counted.unsure.With(files), now+recountAfter
		}
		isHeld := m.store == nil || m.isRetired()
		for _, e := range extents {
			live[e.File] += e.Length + e.Padding
			held[e.File] = held[e.File] || isHeld
		}
	}
	// A power failure must not restore a deleted log without its shared files.
	if err := s.o.FS.SyncDir(s.o.LogsDir); err != nil {
		return nil, nil, nil, err
	}
	return live, held, pinned, nil
}
