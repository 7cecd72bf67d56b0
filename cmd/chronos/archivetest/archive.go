package archivetest

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// holeBytes is the size of the all-zero blocks that Unpack leaves as holes in a sparse file. The 64
// MiB commit journal consists mostly of such blocks.
const holeBytes = 64 << 10

// Pack writes dir to file as a zstd-compressed tar archive.
func Pack(t *testing.T, file, dir string) {
	t.Helper()
	var out bytes.Buffer
	z, err := zstd.NewWriter(&out, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	if err != nil {
		t.Fatal(err)
	}
	archive := tar.NewWriter(z)
	if err := errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close(), z.Close()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, out.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s has %d bytes", file, out.Len())
}

// Unpack extracts an archive written by Pack into a temporary directory, and returns that
// directory.
func Unpack(t *testing.T, file string) string {
	t.Helper()
	dir := t.TempDir()
	in, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	z, err := zstd.NewReader(in)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	archive := tar.NewReader(z)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, filepath.FromSlash(header.Name))
		if header.FileInfo().IsDir() {
			err = os.MkdirAll(path, 0o755)
		} else {
			err = unpackFile(path, archive, header.FileInfo().Mode())
		}
		if err != nil {
			t.Fatalf("unpack %s: %v", header.Name, err)
		}
	}
}

// unpackFile writes one file, with holes for zeros.
func unpackFile(path string, from io.Reader, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	zeros, block, size := make([]byte, holeBytes), make([]byte, holeBytes), int64(0)
	for err == nil {
		var n int
		n, err = io.ReadFull(from, block)
		if !bytes.Equal(block[:n], zeros[:n]) {
			if _, err := f.WriteAt(block[:n], size); err != nil {
				return errors.Join(err, f.Close())
			}
		}
		size += int64(n)
	}
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.Join(err, f.Close())
	}
	return errors.Join(f.Truncate(size), f.Close())
}
