package log

import "github.com/chronosdb/chronosdb/log/vfs"

// CloseUnused closes the files of sealed, durable segments that have not been used since the
// previous call. Without it, a log would keep a file descriptor for every segment that was ever
// written or read. A closed file is reopened on its next use. The log's owner calls CloseUnused
// periodically, and every checkpoint calls it too.
func (l *Log) CloseUnused() {
	l.lastBlock.Store(nil) // An idle log should not keep this memory either.
	for _, s := range l.set.Load().list {
		if s.wasUnused() {
			l.closeUnused(s, 0)
		}
	}
}

// wasUnused reports whether s is sealed and unpinned, and its open file has not been used since the
// previous call.
func (s *segment) wasUnused() bool {
	if Offset(s.end.Load()) == noOffset || s.refs.Load() > 1 {
		return false
	}
	s.open.Lock()
	defer s.open.Unlock()
	used := s.open.used
	s.open.used = false
	return s.open.file != nil && !used
}

// closeUnused closes the file of s if s is sealed, durable and pinned only by the caller. pins is
// the number of references that the caller holds.
func (l *Log) closeUnused(s *segment, pins int32) {
	if f := l.takeUnused(s, pins); f != nil {
		_ = f.Close() // the data is already synced
	}
}

// takeUnused detaches and returns the file of s for closeUnused. It returns nil if the file must
// stay open.
//
// While l.mu is held, a segment in the set has exactly one reference from the log, so the reference
// count shows whether it has other users. Its path also still refers to its file, so the next user
// can reopen it. Code that uses the file without pinning the segment holds l.mu.
func (l *Log) takeUnused(s *segment, pins int32) vfs.LogFile {
	l.mu.Lock()
	defer l.mu.Unlock()
	set := l.set.Load()
	i := set.find(s.base)
	if l.writableLocked() != nil || i < 0 || set.list[i] != s {
		return nil
	}
	// Unsynced data must be synced through the file descriptor that wrote it.
	if s.tail.dirty || Offset(s.end.Load()) == noOffset || !s.open.TryLock() {
		return nil
	}
	defer s.open.Unlock()
	if s.refs.Load() > 1+pins {
		return nil
	}
	f := s.open.file
	s.open.file = nil
	return f
}
