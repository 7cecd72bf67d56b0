package log

import (
	"errors"
	"hash/crc32"
	"io"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file checks commit journal references against segments. The commit journal is the
// write-ahead log that all logs of a node share. A large commit writes its batches directly to the
// segment, and the journal stores only a reference: their offsets, their byte range and a checksum
// of their headers.

// InspectRef reports whether the log in dir holds exactly the intact batches that the reference e
// describes. Missing or different batches in the segment are not an error, but a failure to open or
// read it is. path is the segment's path, or that of the shared file for a Shared entry, and is
// also set on error.
func InspectRef(fs vfs.FS, dir string, e journal.Entry) (intact bool, path string, err error) {
	if e.Kind == journal.Shared {
		return inspectShared(fs, dir, e)
	}
	path = segmentPath(fs, dir, Offset(e.Segment))
	s, _, err := openInspectedSegment(fs, path)
	if err != nil {
		return false, path, err
	}
	defer s.release()
	intact, err = holdsRef(s, e)
	return intact, path, err
}

// inspectShared is InspectRef for a Shared entry, which the segment's map may not have yet.
func inspectShared(fs vfs.FS, dir string, e journal.Entry) (intact bool, path string, err error) {
	s := newSegment(fs, dir, Offset(e.Segment))
	defer s.release()
	path = shared.OpenMap(fs, s.mapPath(), nil).PathOf(shared.FileID(e.Place.File))
	f, err := openInspected(fs, path)
	if err != nil {
		return false, path, err
	}
	s.path, s.open.file, e.Position = path, f, int64(e.Place.At)
	intact, err = holdsRef(s, e)
	return intact, path, err
}

// holdsRef reports whether s holds exactly the intact batches that the journal reference e
// describes.
func holdsRef(s *segment, e journal.Entry) (bool, error) {
	sc := &scanner{seg: s, pos: e.Position, size: e.Position + int64(e.Length)}
	sum, next := uint32(0), Offset(e.First)
	for {
		b, err := sc.next()
		if errors.Is(err, io.EOF) {
			return (sum == e.Digest || e.Kind == journal.Shared) && next == Offset(e.End), nil
		}
		if errors.As(err, new(*readError)) {
			return false, err
		}
		if err != nil || batch.CheckStored(b) != nil || b.BaseOffset() < next {
			return false, nil
		}
		sum = crc32.Update(sum, castagnoli, b[:batch.HeaderBytes])
		next = b.LastOffset() + 1
	}
}
