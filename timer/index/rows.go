package index

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Row is what a partition remembers about the delivered records with one schedule ID. An ID has a
// row only after a cancellation or replacement that may have met a job, or after a job has died.
// A block of offsets with completed jobs has one too. All stored fields only rise.
type Row struct {
	ID string
	entry.Cutoffs
	// Prefixed is the cutoff of a cancellation of all IDs that begin with ID.
	Prefixed entry.Position
	// PinnedAt is the last time at which a job with the ID is known to have had a dead letter, or 0.
	PinnedAt UnixMs
	// The cutoffs up to KeptFor void no record from the partition-log offset KeptTo on.
	KeptFor entry.Position
	KeptTo  Offset
	// Completed is nil unless ID is an entry.BlockID. Its bits are never changed in place.
	Completed *entry.Completions
	// At is the staging offset of the last batch that has changed or repeated the row.
	At Offset

	HasRisen bool // the change raises a cutoff; not stored
	Deleted  bool // the change deletes the row; only ID is used
}

// HasCutoff reports whether the row voids any record.
func (r *Row) HasCutoff() bool {
	return r.Cutoffs != entry.Cutoffs{} || r.Prefixed != entry.Position{}
}

// LastCutoff returns the highest of the row's cutoffs.
func (r *Row) LastCutoff() entry.Position {
	return entry.Later(entry.Later(r.Cancelled, r.Replaced), r.Prefixed)
}

func appendRowKey(dst []byte, p PartitionNumber, id string) []byte {
	var k [spaceKeyBytes]byte
	putSpaceKey(k[:], spaceRows, p)
	return append(append(dst, k[:]...), id...)
}

func appendPosition(dst []byte, p entry.Position) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, uint64(p.Epoch)), uint64(p.Offset))
}

func readPosition(d *varint.Reader) (p entry.Position) {
	p.Epoch = batch.LeaderEpoch(d.Unsigned(math.MaxInt32))
	p.Offset = Offset(d.Unsigned(math.MaxInt64))
	return p
}

// appendRowValue leaves out the fields of feature level 7 unless they are set.
func appendRowValue(dst []byte, r *Row) []byte {
	dst = appendPosition(appendPosition(appendPosition(dst, r.Cancelled), r.Replaced), r.Prefixed)
	dst = binary.AppendUvarint(binary.AppendVarint(dst, int64(r.PinnedAt)), uint64(r.At))
	if r.KeptFor == (entry.Position{}) && r.Completed == nil {
		return dst
	}
	dst = binary.AppendUvarint(appendPosition(dst, r.KeptFor), uint64(r.KeptTo))
	var bits []byte
	if r.Completed != nil {
		bits = r.Completed.Bytes()
	}
	return append(binary.AppendUvarint(dst, uint64(len(bits))), bits...)
}

// rowOf decodes the output of appendRowValue.
func rowOf(id string, v []byte) (Row, error) {
	r, d := Row{ID: id}, varint.NewReader(v)
	r.Cancelled, r.Replaced, r.Prefixed = readPosition(&d), readPosition(&d), readPosition(&d)
	r.PinnedAt, r.At = UnixMs(d.Signed()), Offset(d.Unsigned(math.MaxInt64))
	if d.Len() > 0 {
		r.KeptFor, r.KeptTo = readPosition(&d), Offset(d.Unsigned(math.MaxInt64))
		if bits := d.Text(entry.BlockOffsets / 8); len(bits) > 0 {
			r.Completed = new(entry.Completions)
			copy(r.Completed[:], bits)
		}
	}
	if !d.IsDone() {
		return Row{}, fmt.Errorf("%w: corrupt row of a schedule ID %x", ErrFailed, v)
	}
	return r, nil
}

// Row implements Index.
func (ix *Pebble) Row(p PartitionNumber, id string) (r Row, err error) {
	if err := ix.check(); err != nil {
		return r, err
	}
	var k [spaceKeyBytes + 256]byte
	r.ID = id
	err = ix.find(appendRowKey(k[:0], p, id), func(v []byte) (err error) {
		r, err = rowOf(id, v)
		return err
	})
	return r, err
}

// ListRows implements Index.
func (ix *Pebble) ListRows(p PartitionNumber, from string, limit int) (rows []Row, _ error) {
	var bad error
	err := ix.scanPairs(appendRowKey(nil, p, from), endOfSpace(spaceRows, p), func(k, v []byte) bool {
		var r Row
		r, bad = rowOf(string(k), v)
		rows = append(rows, r)
		return bad == nil && len(rows) < limit
	})
	if err == nil {
		err = ix.handleError("scan rows", bad)
	}
	return rows, err
}

// putRows writes rows into a batch.
func putRows(b *pebble.Batch, p PartitionNumber, rows []Row) (err error) {
	var k, v []byte
	for i := 0; i < len(rows) && err == nil; i++ {
		if k = appendRowKey(k[:0], p, rows[i].ID); rows[i].Deleted {
			err = b.Delete(k, nil)
		} else {
			v = appendRowValue(v[:0], &rows[i])
			err = b.Set(k, v, nil)
		}
	}
	return err
}
