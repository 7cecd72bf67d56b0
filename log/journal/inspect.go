package journal

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// Record is a commit record as Inspect finds it.
type Record struct {
	File       string   // File is the path of the file.
	Position   int64    // Position is the byte at which the record begins.
	Bytes      int64    // Bytes is the record's size in the file, including padding.
	Generation uint64   // Generation is the generation of the file.
	Sequence   Sequence // Sequence is the record's sequence number.
	Entries    []Entry  // Entries are valid until the callback returns.
}

// Inspect calls fn for every intact record of a journal, oldest first, without modifying anything.
// It reports corruption as a *CorruptError. If a running server recycles a file meanwhile, records
// may be missing or appear corrupt.
func Inspect(fs vfs.FS, dir string, fn func(Record) error) (err error) {
	o := Options{FS: fs, Dir: dir}
	o.EnsureDefaults()
	m, isClean, err := o.loadClean()
	if err != nil {
		return err
	}
	s := scan{visit: func(f *file, h recordHeader, body []byte) error {
		r := Record{
			File: f.path, Position: h.position, Bytes: recordBytes(h.bodyBytes),
			Generation: h.generation, Sequence: h.sequence,
		}
		err := eachEntry(f, h, body, func(_ int, e Entry) error {
			r.Entries = append(r.Entries, e)
			return nil
		})
		if err != nil {
			return err
		}
		return fn(r)
	}}
	s.files, err = inspectFiles(&o)
	defer func() { err = errors.Join(err, closeAll(s.files)) }()
	if err != nil {
		return err
	}
	for _, f := range s.files {
		isClean = isClean && m.generation >= f.header.generation && m.next >= f.header.minSequence
	}
	if isClean {
		s.clean, s.released = true, m.next-1
	}
	return s.run()
}

// inspectFiles opens the files with an intact header read-only. The caller closes them, also after
// an error.
func inspectFiles(o *Options) (files []*file, _ error) {
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		slot, ok := parseFileName(name)
		if !ok {
			continue
		}
		f := &file{path: o.FS.PathJoin(o.Dir, name), slot: slot}
		raw, err := o.FS.Open(f.path)
		if err != nil {
			return files, err
		}
		f.log = readOnly{raw}
		intact, err := f.loadHeader()
		if err != nil {
			return files, errors.Join(err, raw.Close())
		}
		if intact {
			files = append(files, f)
		} else if err := errors.Join(f.checkIncomplete(), raw.Close()); err != nil {
			return files, err
		}
	}
	return files, nil
}
