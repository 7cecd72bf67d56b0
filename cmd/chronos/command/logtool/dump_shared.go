package logtool

import (
	"errors"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/shared"
)

// A batch has the byte magicValue at position magicAt.
const magicAt, magicValue = 16, 2

func isSharedName(name string) bool {
	_, ok := shared.ParseName(name)
	return ok
}

// extents dumps a segment's map. A crash can leave invalid entries, so they are only remarks. The
// dump of the segment reports any records that are lost with them.
func (d *dumper) extents(path string) error {
	if err := d.header("extents", path); err != nil {
		return err
	}
	n := 0
	return shared.Inspect(d.fs, path, func(at int64, e shared.Extent, isValid bool) error {
		if err := d.countItem(&n); err != nil {
			return err
		}
		if !isValid {
			return d.report(log.SeverityInfo, path, at,
				errors.New("the server ignores this entry, which is corrupt or was left by a crash"))
		}
		return d.out.line(dumpLine{kind: "extent", depth: 1, fields: []dumpField{
			kv("byte", at), kv("position", e.Pos), kv("bytes", e.Length),
			kv("shared_file", e.File.Name()), kv("shared_byte", e.At), kv("padding", e.Padding),
		}})
	})
}

// sharedFile dumps the batches of a shared file. Only the maps know which bytes are needed, so
// invalid ones are remarks.
func (d *dumper) sharedFile(path string) error {
	p, err := d.fs.ReadFile(path)
	if err == nil {
		err = d.header("shared", path)
	}
	for pos, n := 0, 0; pos < len(p) && err == nil; {
		at, b := nextIntact(p, pos)
		if i := slices.IndexFunc(p[pos:at], func(c byte) bool { return c != 0 }); i >= 0 {
			err = d.report(log.SeverityInfo, path, int64(pos), errors.New(
				"no intact batch begins here; chronos log verify shows whether a partition needs one"))
		}
		if err == nil && b != nil && int64(b.LastOffset()) >= d.o.from {
			if err = d.countItem(&n); err == nil {
				err = d.batch(log.BatchAt{File: path, Position: int64(at), Batch: b}, false)
			}
		}
		pos = at + len(b)
	}
	return err
}

// nextIntact returns the first intact batch from a position on, or nil and the end of p.
func nextIntact(p []byte, pos int) (int, batch.Batch) {
	for ; pos+batch.HeaderBytes <= len(p); pos++ {
		if p[pos+magicAt] != magicValue {
			continue
		}
		if b, _, err := batch.Next(p[pos:]); err == nil && batch.CheckStored(b) == nil {
			return pos, b
		}
	}
	return len(p), nil
}
