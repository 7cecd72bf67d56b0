package tier

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Sizes shape the objects. Tests use small ones.
type Sizes struct {
	// ObjectBytes and BlockBytes limit the batches of a data object and of a block, unless a single
	// batch is larger. A block is the unit of checksums and downloads.
	ObjectBytes, BlockBytes int
	// PageObjects is the number of data objects in a full page.
	PageObjects int
}

// DefaultSizes need no multipart uploads, and let one block fill a default fetch.
var DefaultSizes = Sizes{ObjectBytes: 16 << 20, BlockBytes: 1 << 20, PageObjects: 256}

// Aborted is an aborted transaction, from its first record to its marker.
type Aborted struct {
	Producer batch.ProducerID `json:"producer"`
	First    batch.Offset     `json:"first"`
	Marker   batch.Offset     `json:"marker"`
}

// footer follows the batches of a data object.
type footer struct {
	Blocks []block `json:"blocks"`
	// Aborted has every aborted transaction that overlaps the object, wherever its marker is.
	Aborted []Aborted `json:"aborted,omitempty"`
	// Run is writer.Run, or 0 if a restore has written the object.
	Run int64 `json:"run,string,omitempty"`
}

type block struct {
	At      int64        `json:"at"`
	Bytes   int64        `json:"bytes"`
	End     batch.Offset `json:"end"`
	MaxTime clock.UnixMs `json:"max_time"`
	// CRC also covers the base offsets and epochs, which the batches' own CRCs omit.
	CRC uint32 `json:"crc"`
}

// Object is a data object that is being prepared.
type Object struct {
	Entry
	batches []byte
	blocks  []block
	epochs  []epochStart
	run     int64
}

// NewObject describes whole batches with verified CRCs, which cover the offsets from base. It keeps
// the slice until Put returns, and appends to it.
func NewObject(batches []byte, base batch.Offset, sizes Sizes) (*Object, error) {
	o := &Object{batches: batches, Base: base, End: base, MaxTime: batch.NoTimestamp}
	for rest := batches; len(rest) > 0; {
		b, after, err := batch.Next(rest)
		if err != nil {
			return nil, fmt.Errorf("upload the batch at offset %d: %w", o.End, err)
		}
		if b.LastOffset() < o.End {
			return nil, fmt.Errorf("upload offset %d: the next batch ends at %d", o.End, b.LastOffset())
		}
		o.add(b, int64(sizes.BlockBytes))
		rest = after
	}
	return o, nil
}

func (o *Object) add(b batch.Batch, blockBytes int64) {
	if n := len(o.epochs); n == 0 || o.epochs[n-1].Epoch < b.LeaderEpoch() {
		o.epochs = append(o.epochs, epochStart{b.LeaderEpoch(), max(o.End, b.BaseOffset())})
	}
	size := int64(len(b))
	if n := len(o.blocks); n == 0 || o.blocks[n-1].Bytes+size > blockBytes {
		o.blocks = append(o.blocks, block{At: o.Bytes, MaxTime: batch.NoTimestamp})
	}
	o.End, o.Bytes = b.LastOffset()+1, o.Bytes+size
	last := &o.blocks[len(o.blocks)-1]
	last.End, last.Bytes = o.End, last.Bytes+size
	// The polynomial differs from that of the batches, so the two checks are independent.
	last.CRC = crc32.Update(last.CRC, crc32.IEEETable, b)
	if b.Count() > 0 {
		last.MaxTime, o.MaxTime = max(last.MaxTime, b.MaxTimestamp()), max(o.MaxTime, b.MaxTimestamp())
	}
}

// Put stores the object, and completes its Entry. Equal arguments give an equal object and name.
func (o *Object) Put(
	ctx context.Context, f Folder, s Stamp, aborted []Aborted, now clock.UnixMs,
) error {
	index, err := json.Marshal(footer{o.blocks, aborted, o.run})
	if err != nil {
		return err
	}
	o.Name, o.IndexBytes, o.UploadedAt = s.name(kindData, index), int64(len(index)), now
	o.AgesFrom = o.MaxTime
	if o.MaxTime < 0 {
		o.AgesFrom = now
	}
	data := append(o.batches, index...)
	o.batches = nil
	return storeError(f.Store.Put(ctx, f.Prefix+o.Name, data))
}

func (f Folder) readFooter(ctx context.Context, e Entry) (*footer, error) {
	index := &footer{}
	_, err := f.readIndex(ctx, e.Name, e.Bytes, e.IndexBytes, index)
	return index, err
}

func (f Folder) readBlock(ctx context.Context, e Entry, b block) ([]byte, error) {
	data, err := f.Store.GetRange(ctx, f.Prefix+e.Name, b.At, int(b.Bytes))
	if err != nil {
		return nil, storeError(err)
	}
	if int64(len(data)) != b.Bytes || crc32.ChecksumIEEE(data) != b.CRC {
		return nil, f.corrupt(e.Name, b.At, b.Bytes)
	}
	return data, nil
}
