package compression

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kgo"
)

// fuzzCodec fuzzes one decoder. The reference decoder must produce the same output for every
// accepted input, because consumers must be able to read it.
func fuzzCodec(f *testing.F, c Codec, reference func([]byte) ([]byte, error)) {
	const limit = 1 << 16
	f.Fuzz(func(t *testing.T, src []byte) {
		got, err := Decompress(nil, c, src, limit)
		if err != nil {
			if !errors.Is(err, ErrBomb) && !errors.Is(err, ErrBadCompression) {
				t.Errorf("an error of no known kind: %v", err)
			}
			return
		}
		if len(got) > limit {
			t.Fatalf("%d bytes with limit %d", len(got), limit)
		}
		want, err := reference(src)
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("reference: %v; %d bytes, ours %d", err, len(want), len(got))
		}
		packed, err := Compress(nil, c, got)
		if err != nil {
			t.Fatal(err)
		}
		if len(got) == 0 {
			return
		}
		back, err := Decompress(nil, c, packed, limit)
		if err != nil || !bytes.Equal(back, got) {
			t.Errorf("round trip: %v", err)
		}
	})
}

func FuzzGzip(f *testing.F) {
	fuzzCodec(f, Gzip, func(src []byte) ([]byte, error) {
		r, err := gzip.NewReader(bytes.NewReader(src))
		if err != nil {
			return nil, err
		}
		return io.ReadAll(r)
	})
}

func FuzzSnappy(f *testing.F) {
	d := kgo.DefaultDecompressor()
	fuzzCodec(f, Snappy, func(src []byte) ([]byte, error) {
		if len(src) == len(xerialHeader) && bytes.HasPrefix(src, []byte(xerialMagic)) {
			return nil, nil // Framing without blocks: franz-go takes it for a raw block.
		}
		return d.Decompress(src, kgo.CodecSnappy)
	})
}

func FuzzLz4(f *testing.F) {
	fuzzCodec(f, Lz4, func(src []byte) ([]byte, error) {
		return io.ReadAll(lz4.NewReader(bytes.NewReader(src)))
	})
}

func FuzzZstd(f *testing.F) {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1),
		zstd.WithDecoderMaxWindow(zstdMaxWindowBytes))
	if err != nil {
		f.Fatal(err)
	}
	fuzzCodec(f, Zstd, func(src []byte) ([]byte, error) { return d.DecodeAll(src, nil) })
}
