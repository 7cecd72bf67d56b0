package backup

import (
	"fmt"
	"sync"

	"github.com/chronosdb/chronosdb/log/compression"
)

const (
	// zstdLevel is the fastest level.
	zstdLevel = 1
	// compressedBytesMin is the size below which a chunk is not worth compressing.
	compressedBytesMin = 512
	// savingShare is the inverse of the least share of a chunk that compression must save.
	savingShare = 10
	// A chunk is compressed only if sampleCount pieces of sampleBytes shrink. Records that producers
	// have compressed thus cost about a hundredth of the work.
	sampleCount, sampleBytes = 8, 16 << 10
)

// packer turns batches into the object of a chunk. It is safe for concurrent use.
type packer struct {
	keys *Keys
	// scratch has one buffer for each chunk that may be packed at once.
	scratch chan []byte
}

func newPacker(keys *Keys, workers int) packer {
	p := packer{keys, make(chan []byte, workers)}
	for range workers {
		p.scratch <- nil
	}
	return p
}

// pack overwrites the batches in data with their object, and describes the object in c.
func (p packer) pack(c *Chunk, data []byte, compresses bool) (object []byte, err error) {
	scratch := <-p.scratch
	defer func() { p.scratch <- scratch }()
	c.Bytes = int64(len(data))
	if compresses && len(data) >= compressedBytesMin && seemsCompressible(data) {
		if scratch, err = compress(scratch[:0], data); err != nil {
			return nil, err
		}
		if saves(len(data), len(scratch)) {
			data, c.IsCompressed = append(data[:0], scratch...), true
		}
	}
	if p.keys != nil {
		if scratch, err = p.keys.encrypt(scratch[:0], data); err != nil {
			return nil, err
		}
		data, c.IsEncrypted = append(data[:0], scratch...), true
	}
	if c.isPacked() {
		c.PackedBytes = int64(len(data))
	}
	return data, nil
}

func compress(dst, data []byte) ([]byte, error) {
	return compression.CompressLevel(dst, compression.Zstd, zstdLevel, data)
}

func saves(before, after int) bool { return after <= before-before/savingShare }

// seemsCompressible compresses evenly spaced samples of a large chunk.
func seemsCompressible(data []byte) bool {
	if len(data) < 2*sampleCount*sampleBytes {
		return true
	}
	out := make([]byte, 0, (sampleCount+1)*sampleBytes)
	for i := range sampleCount {
		var err error
		if out, err = compress(out, data[i*(len(data)/sampleCount):][:sampleBytes]); err != nil {
			return true // The caller then gets the same error.
		}
	}
	return saves(sampleCount*sampleBytes, len(out))
}

// unpackBuffers holds the *[]byte of unpack.
var unpackBuffers = sync.Pool{New: func() any { return new([]byte) }}

// unpack overwrites the object of a packed chunk with its batches.
func unpack(c Chunk, object []byte, keys *Keys) (data []byte, err error) {
	scratch := unpackBuffers.Get().(*[]byte)
	defer unpackBuffers.Put(scratch)
	if c.IsEncrypted {
		*scratch, err = keys.decrypt((*scratch)[:0], object)
		if err != nil {
			return nil, err
		}
	} else {
		*scratch = append((*scratch)[:0], object...)
	}
	if c.IsCompressed {
		data, err = compression.Decompress(object[:0], compression.Zstd, *scratch, int(c.Bytes))
	} else {
		data = append(object[:0], *scratch...)
	}
	if err == nil && int64(len(data)) != c.Bytes {
		err = fmt.Errorf("it has %d bytes of batches instead of %d", len(data), c.Bytes)
	}
	if err != nil {
		return nil, damaged("%w", err)
	}
	return data, nil
}
