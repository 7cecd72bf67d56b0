package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// ChunkBytesMax limits the size of a chunk, unless it consists of one larger batch.
const ChunkBytesMax = 16 << 20

// ReadChunk returns the batches of a chunk, after it has checked the object's size and SHA-256. It
// overwrites buf, and allocates if buf's capacity is too small. The error is a *ChunkError.
func ReadChunk(ctx context.Context, s objectstore.Store, c Chunk, buf []byte) ([]byte, error) {
	data, err := readChunkObject(ctx, s, c, c.objectBytes(), buf)
	if err == nil && checksum(data) != c.SHA256 {
		err = errWrongChecksum
	}
	if err == nil && c.isPacked() {
		data, err = unpack(c, data, keysOf(s))
	}
	if err != nil {
		return nil, &ChunkError{Chunk: c, Err: err}
	}
	return data, nil
}

// PutCopy stores the result of ReadChunk in a reader's own store, from which ReadCopy reads it
// without a key. The batches of a packed chunk are followed by their own checksum.
func PutCopy(ctx context.Context, s objectstore.Store, c Chunk, data []byte) error {
	if c.isPacked() {
		data = append(data, checksum(data)...)
	}
	return s.Put(ctx, c.Key(), data)
}

// ReadCopy is ReadChunk for an object that PutCopy has written.
func ReadCopy(ctx context.Context, s objectstore.Store, c Chunk, buf []byte) ([]byte, error) {
	if !c.isPacked() {
		return ReadChunk(ctx, s, c, buf)
	}
	data, err := readChunkObject(ctx, s, c, c.Bytes+2*sha256.Size, buf)
	if err == nil && checksum(data[:c.Bytes]) != string(data[c.Bytes:]) {
		err = errWrongChecksum
	}
	if err != nil {
		return nil, &ChunkError{Chunk: c, Err: err}
	}
	return data[:c.Bytes], nil
}

func readChunkObject(
	ctx context.Context, s objectstore.Store, c Chunk, size int64, buf []byte,
) ([]byte, error) {
	if !isChecksum(c.SHA256) {
		return nil, damaged("its name is not a SHA-256 checksum")
	}
	data, err := readObject(ctx, s, c.Key(), func(r io.Reader) ([]byte, error) {
		return readExactly(r, buf[:0], size)
	})
	if errors.Is(err, objectstore.ErrNotFound) {
		return nil, ErrMissing
	}
	return data, err
}

// readExactly grows buf in steps, so that a wrong size in a manifest cannot allocate much.
func readExactly(r io.Reader, buf []byte, size int64) ([]byte, error) {
	for int64(len(buf)) < size {
		step := int(min(size-int64(len(buf)), ChunkBytesMax))
		buf = slices.Grow(buf, step)
		n, err := io.ReadFull(r, buf[len(buf):len(buf)+step])
		if buf = buf[:len(buf)+n]; err != nil {
			return nil, wrongSize(int64(len(buf)), size)
		}
	}
	if extra, err := io.Copy(io.Discard, r); err != nil || extra > 0 {
		return nil, wrongSize(size+extra, size)
	}
	return buf, nil
}

func wrongSize(size, want int64) error {
	if size < want {
		return fmt.Errorf("it is truncated to %d of %d bytes", size, want)
	}
	return fmt.Errorf("it has %d bytes instead of %d", size, want)
}

func checksum(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// CheckBatches checks the CRCs and offsets of the batches in a chunk of a log with the given
// GapsBelow. data is the result of ReadChunk. The error is a *ChunkError.
func CheckBatches(c Chunk, data []byte, gapsBelow batch.Offset) error {
	found, err := scanBatches(data, c.First, gapsBelow)
	if err == nil && found != (Chunk{Bytes: c.Bytes, First: c.First, End: c.End, Last: c.Last}) {
		err = errors.New("its first or last batch is not the one in the manifest")
	}
	if err != nil {
		return &ChunkError{Chunk: c, Err: damaged("%w", err)}
	}
	return nil
}

// scanBatches checks one or more consecutive batches, of which the first contains or follows the
// offset next. It describes them as a chunk without a checksum.
func scanBatches(data []byte, next, gapsBelow batch.Offset) (c Chunk, err error) {
	c.Bytes = int64(len(data))
	for isFirst := true; isFirst || len(data) > 0; isFirst = false {
		var b batch.Batch
		if b, data, err = batch.Next(data); err == nil {
			err = batch.CheckStored(b)
		}
		if err != nil {
			return c, fmt.Errorf("at offset %d: %w", next, err)
		}
		base, end := b.BaseOffset(), b.LastOffset()+1
		if end <= next || !isFirst && base < next || base > max(next, gapsBelow) {
			return c, fmt.Errorf("a batch with offsets %d to %d stands where offset %d belongs",
				base, end-1, next)
		}
		if isFirst {
			c.First = base
		}
		next, c.End, c.Last = end, end, cut.IDOf(b)
	}
	return c, nil
}

// inventory has the size of each chunk's object, by checksum.
type inventory map[string]int64

// distrusted stands for the size of an object that must not be reused.
const distrusted = -1

// chunkList is what a store has below chunkPrefix.
type chunkList struct {
	stored inventory
	// damaged has the checksums for which damage is recorded.
	damaged map[string]bool
}

func newChunkList() chunkList { return chunkList{inventory{}, map[string]bool{}} }

func (l chunkList) add(object objectstore.Object) {
	if sum, ok := sumOfKey(object.Key); ok {
		l.stored[sum] = object.Bytes
	} else if sum, ok := sumOfDamageKey(object.Key); ok {
		l.damaged[sum] = true
	}
}

// trusted returns the stored chunks, of which those with recorded damage are distrusted.
func (l chunkList) trusted() inventory {
	v := maps.Clone(l.stored)
	for sum := range l.damaged {
		v[sum] = distrusted
	}
	return v
}

func listChunks(ctx context.Context, s objectstore.Store) (chunkList, error) {
	listed := newChunkList()
	for object, err := range s.List(ctx, chunkPrefix) {
		if err != nil {
			return listed, fmt.Errorf("list the chunks: %w", err)
		}
		listed.add(object)
	}
	return listed, nil
}

func (v inventory) has(c Chunk) bool { return v[c.SHA256] == c.objectBytes() }

// check returns an error for the chunks that are absent, distrusted or of the wrong size.
func (v inventory) check(partitions []Partition) error {
	var problems []error
	bySum := map[string]*ChunkError{}
	for p, c := range chunksOf(partitions) {
		if v.has(c) {
			continue
		}
		problem := bySum[c.SHA256]
		if problem == nil {
			problem = &ChunkError{Chunk: c, Err: ErrMissing}
			if size, exists := v[c.SHA256]; size == distrusted {
				problem.Err = damaged("an earlier check has found it corrupt")
			} else if exists {
				problem.Err = damaged("%w", wrongSize(size, c.objectBytes()))
			}
			bySum[c.SHA256], problems = problem, append(problems, problem)
		}
		problem.Partitions = append(problem.Partitions, p.Name())
	}
	if more := len(problems) - namesShownMax; more > 0 {
		problems = append(problems[:namesShownMax],
			fmt.Errorf("%d more chunks are missing or damaged; \"chronos backup verify\" names all", more))
	}
	if len(problems) == 0 {
		return nil
	}
	return errorList(problems)
}

// CheckChunks lists the store's chunks, and fails if one that the partitions need is missing or has
// the wrong size. The error then joins a *ChunkError for each of the first 20.
func CheckChunks(ctx context.Context, s objectstore.Store, partitions []Partition) error {
	listed, err := listChunks(ctx, s)
	if err != nil {
		return err
	}
	// Records of damage do not count, because the object may have been repaired from a copy.
	return listed.stored.check(partitions)
}
