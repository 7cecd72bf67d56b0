package tier

import (
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file lets a restore fill a folder before the partition has a leader. Equal arguments give
// equal objects and an equal State, so the brokers of one restore agree without communicating.

// importStamp is below that of every leader of a restored partition.
var importStamp = Stamp{Serial: 1}

// Imported is a data object that a restore has stored.
type Imported struct {
	Entry
	Epochs []epochStart `json:"epochs"`
}

// IsImported reports whether an object in the folder of a restored partition is from the restore.
func IsImported(name string) bool { return parseName(name).Stamp == importStamp }

// ImportObject stores batches as a data object. It appends to the slice.
func (f Folder) ImportObject(
	ctx context.Context, batches []byte, base batch.Offset, aborted []Aborted,
) (Imported, error) {
	o, err := NewObject(batches, base, DefaultSizes)
	if err != nil {
		return Imported{}, err
	}
	err = o.Put(ctx, f, importStamp, aborted, 0)
	return Imported{o.Entry, o.epochs}, err
}

// ImportManifest adds consecutive objects to a State without records, as if they were uploaded at
// the given time. It also returns the names of all objects that the result refers to.
func (f Folder) ImportManifest(
	ctx context.Context, s State, topic string, objects []Imported, at clock.UnixMs,
) (_ State, names []string, _ error) {
	if len(objects) == 0 {
		return s, nil, nil
	}
	e := &Edit{Folder: f, Stamp: importStamp, state: s, sizes: DefaultSizes}
	for _, o := range objects {
		o.UploadedAt = at
		if o.MaxTime < 0 {
			o.AgesFrom = at
		}
		if err := e.Append(&Object{Entry: o.Entry, epochs: o.Epochs}); err != nil {
			return s, nil, err
		}
		names = append(names, o.Name)
	}
	s, err := e.Save(ctx, topic)
	for _, list := range append(slices.Clip(e.next.Pages), rootOf(s)) {
		names = append(names, list.Name, list.Name+copySuffix)
	}
	return s, names, err
}
