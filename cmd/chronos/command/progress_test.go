package command

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestBytesOf checks that the input size is known only for regular files.
func TestBytesOf(t *testing.T) {
	dir := t.TempDir()
	ten, empty := filepath.Join(dir, "ten"), filepath.Join(dir, "empty")
	for name, text := range map[string]string{ten: "0123456789", empty: ""} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	redirected, err := os.Open(ten)
	if err != nil {
		t.Fatal(err)
	}
	defer redirected.Close()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	for _, c := range []struct {
		name  string
		in    io.Reader
		files []string
		want  int64
	}{
		{"files", r, []string{ten, empty, ten}, 20},
		{"a file that is missing", r, []string{ten, filepath.Join(dir, "none")}, 0},
		{"a device", r, []string{ten, os.DevNull}, 0},
		{"standard input from a file", redirected, nil, 10},
		{"standard input from a pipe", r, nil, 0},
		{"no file at all", strings.NewReader("x"), nil, 0},
	} {
		if got := bytesOf(c.in, c.files); got != c.want {
			t.Errorf("%s: %d bytes, want %d", c.name, got, c.want)
		}
	}
}
