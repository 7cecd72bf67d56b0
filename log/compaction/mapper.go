package compaction

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

// InflatedBytesMax bounds the decompressed size of one batch during compaction.
const InflatedBytesMax = 256 << 20

// Mapper fills an OffsetMap from the batches that were not compacted yet.
type Mapper struct {
	m      *OffsetMap
	from   batch.Offset
	txns   *Transactions
	reader batch.Reader
}

// NewMapper returns a Mapper for the records from an offset on; the first batch may begin below it.
// aborted are the aborted transactions among them.
func NewMapper(m *OffsetMap, from batch.Offset, aborted []AbortedTxn) *Mapper {
	m.latest = from - 1
	return &Mapper{m: m, from: from, txns: NewTransactions(aborted)}
}

// Add puts the keys of the next batch into the map. full reports that a key did not fit. The map
// then covers only the records before it, and no more batches may be added.
//
// Three kinds of records are skipped, so that they replace no older record:
//
//   - Aborted records, which must not remove a committed value.
//   - Records of an unreadable batch. It was produced that way, and clients cannot read it either.
//   - Records redriven for one share group, because other groups would then get neither record.
func (p *Mapper) Add(b batch.Batch) (full bool, err error) {
	if b.IsControl() {
		_, err = p.txns.Control(b)
	} else if !p.txns.Data(b) && b.Count() > 0 && !b.IsForOneShareGroup() {
		full, err = p.records(b)
	}
	if err != nil && !Unreadable(err) {
		return false, err
	}
	if !full {
		p.Reached(b.LastOffset())
	}
	return full, nil
}

// Unreadable reports whether err means that a batch is stored intact but cannot be decoded:
// decompression fails or a record is malformed.
func Unreadable(err error) bool {
	return errors.Is(err, batch.ErrInvalid) || errors.Is(err, compression.ErrBadCompression) ||
		errors.Is(err, compression.ErrBomb)
}

func (p *Mapper) records(b batch.Batch) (full bool, err error) {
	if err := p.reader.Reset(b, InflatedBytesMax); err != nil {
		return false, err
	}
	defer p.reader.Close()
	if err := readToEnd(&p.reader); err != nil {
		return false, err
	}
	for {
		rec, ok, err := p.reader.Next()
		if err != nil || !ok {
			return false, err
		}
		o := b.BaseOffset() + batch.Offset(rec.OffsetDelta)
		if o < p.from {
			continue
		}
		if rec.Key != nil && !p.m.Put(rec.Key, o) {
			return true, nil
		}
		p.Reached(o)
	}
}

// readToEnd makes sure that all records can be read, and goes back to the first.
func readToEnd(r *batch.Reader) error {
	for {
		_, ok, err := r.Next()
		if err != nil {
			return err
		}
		if !ok {
			r.Rewind()
			return nil
		}
	}
}

// Reached records that the map covers every record up to and including offset o.
func (p *Mapper) Reached(o batch.Offset) { p.m.latest = max(p.m.latest, o) }
