package timer

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
)

// deliveryReadBytesMax limits one read of adjacent delivery batches.
const deliveryReadBytesMax = 1 << 20

// eachDeliveryBatch calls fn for every delivery batch in [from, to) of a partition log. It reads
// only the headers of other batches.
func eachDeliveryBatch(partitionLog *log.Log, from, to Offset, fn func(b batch.Batch) error) error {
	from = max(from, partitionLog.Start())
	if from >= to {
		return nil
	}
	var runFrom, runTo Offset // range of delivery batches found but not yet read
	var runBytes int
	read := func() error {
		if runFrom == runTo {
			return nil
		}
		r := log.ReadRequest{From: runFrom, Bound: runTo, MaxBytes: runBytes, MinOne: true}
		runFrom, runBytes = runTo, 0
		return readDeliveryBatches(partitionLog, r, fn)
	}
	err := partitionLog.Headers(from, to, func(h batch.Batch, bodyLen int) error {
		base, end := h.BaseOffset(), h.LastOffset()+1
		if base < from || end > to {
			return nil
		}
		if !h.IsDelivery() {
			return read()
		}
		if runBytes+batch.HeaderBytes+bodyLen > deliveryReadBytesMax || runTo != base {
			if err := read(); err != nil {
				return err
			}
			runFrom = base
		}
		runTo = end
		runBytes += batch.HeaderBytes + bodyLen
		return nil
	})
	if err != nil {
		return err
	}
	return read()
}

// readDeliveryBatches reads a range that holds only delivery batches, and calls fn for each.
func readDeliveryBatches(
	partitionLog *log.Log, r log.ReadRequest, fn func(b batch.Batch) error,
) error {
	p, err := partitionLog.Read(nil, r)
	if err != nil {
		return fmt.Errorf("read deliveries at offset %d: %w", r.From, err)
	}
	for len(p) > 0 {
		b, rest, err := batch.Next(p)
		if err != nil {
			return fmt.Errorf("read deliveries at offset %d: %w", r.From, err)
		}
		if err := fn(b); err != nil {
			return err
		}
		p = rest
	}
	return nil
}
