package logtool

import (
	"context"
	"errors"
	"io/fs"
	"math"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// manifest dumps the data objects of one history of a tiered partition, in the order of offsets.
func (d *dumper) manifest(path string) error {
	info, err := d.fs.Stat(path)
	if err != nil {
		return err
	}
	dir := d.fs.PathDir(path)
	folder := tier.Folder{Store: objectstore.NewDir(d.fs, dir)}
	objects, err := folder.InspectManifest(context.Background(), d.fs.PathBase(path), info.Size())
	if err != nil {
		return d.reportCorrupt(path, err)
	}
	err = d.header("manifest", path, kv("objects", len(objects)))
	for i := 0; err == nil && i < len(objects); i++ {
		file := d.fs.PathJoin(dir, objects[i].Name)
		if err = d.objectRange(file, objects[i].Base, objects[i].End); errors.Is(err, fs.ErrNotExist) {
			err = d.report(log.SeverityCorrupt, file, 0, err)
		}
	}
	return err
}

// object dumps a data object of remote storage.
func (d *dumper) object(path string) error { return d.objectRange(path, 0, math.MaxInt64) }

func (d *dumper) objectRange(path string, from, to batch.Offset) error {
	data, err := d.fs.ReadFile(path)
	if err != nil {
		return err
	}
	data, aborted, damage := tier.InspectObject(d.fs.PathBase(path), data)
	if err = d.header("object", path); err == nil && damage != nil {
		err = d.reportCorrupt(path, damage)
	}
	for i := 0; err == nil && i < len(aborted); i++ {
		t := aborted[i]
		err = d.out.line(dumpLine{kind: "aborted", depth: 1, fields: []dumpField{
			kv("producer", t.Producer), kv("first", t.First), kv("marker", t.Marker),
		}})
	}
	from = max(from, batch.Offset(d.o.from))
	for pos, n := 0, 0; pos < len(data) && err == nil; {
		at, b := nextIntact(data, pos)
		if b != nil && b.LastOffset() >= from && b.BaseOffset() < to {
			if err = d.countItem(&n); err == nil {
				err = d.batch(log.BatchAt{File: path, Position: int64(at), Batch: b}, false)
			}
		}
		pos = at + len(b)
	}
	return err
}
