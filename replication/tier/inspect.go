package tier

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

// This file lets offline tools read objects without a data directory.

// IsDataName reports whether a name is that of a data object.
func IsDataName(name string) bool { return parseName(name).isData() }

// IsManifestName reports whether a name is that of a manifest, or of its second copy.
func IsManifestName(name string) bool {
	n := parseName(name)
	return n.kind == kindManifest && !n.isPartial
}

// InspectManifest returns a manifest's data objects in order. The first begins at the log start.
func (f Folder) InspectManifest(ctx context.Context, name string, size int64) ([]Entry, error) {
	m, err := f.readList(ctx, Entry{Name: name, IndexBytes: size})
	if err != nil {
		return nil, err
	}
	objects, err := f.objectsOf(ctx, m, m.Start, math.MaxInt64)
	if len(objects) > 0 {
		objects[0].Base = max(objects[0].Base, m.Start)
	}
	return objects, err
}

// InspectObject splits a data object. After an error, batches may still have intact ones.
func InspectObject(name string, data []byte) (batches []byte, _ []Aborted, _ error) {
	index := footerIn(name, data)
	if index == nil {
		return data, nil, errors.New("the footer is missing, or does not match the object's name")
	}
	end := int64(0)
	for _, b := range index.Blocks {
		isInside := b.At == end && b.Bytes >= 0 && b.Bytes <= int64(len(data))-end
		end += b.Bytes
		if !isInside || crc32.ChecksumIEEE(data[b.At:end]) != b.CRC {
			return data, index.Aborted, fmt.Errorf("the %d bytes from byte %d do not match their checksum",
				b.Bytes, b.At)
		}
	}
	return data[:end], index.Aborted, nil
}
