package integration

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// packFolder writes a folder as one compressed file.
func packFolder(t *testing.T, file, dir string) {
	t.Helper()
	var out bytes.Buffer
	z, err := zstd.NewWriter(&out, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	if err != nil {
		t.Fatal(err)
	}
	archive := tar.NewWriter(z)
	err = errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close(), z.Close())
	if err := errors.Join(err, os.WriteFile(file, out.Bytes(), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// unpackFolder returns a temporary folder with what was packed.
func unpackFolder(t *testing.T, file string) string {
	t.Helper()
	packed, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	z, err := zstd.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	for dir, archive := t.TempDir(), tar.NewReader(z); ; {
		header, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF):
			return dir
		case err != nil:
		case header.FileInfo().IsDir():
			err = os.MkdirAll(filepath.Join(dir, header.Name), 0o755)
		default:
			err = writeSparse(filepath.Join(dir, header.Name), archive, header.Size)
		}
		if err != nil {
			t.Fatalf("unpack %s: %v", file, err)
		}
	}
}

// writeSparse leaves a hole for the zeros at a file's end: a commit journal is 64 MiB of them.
func writeSparse(path string, from io.Reader, size int64) error {
	data := make([]byte, size)
	if _, err := io.ReadFull(from, data); err != nil {
		return err
	}
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755),
		os.WriteFile(path, bytes.TrimRight(data, "\x00"), 0o644), os.Truncate(path, size))
}
