package logtool

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestDumpDuringDeletion deletes a directory at several points of a dump, as a running server may.
// The dump must print the other directories and name the one that it skipped.
func TestDumpDuringDeletion(t *testing.T) {
	for _, at := range []vfs.Fault{
		{Op: vfs.OpList, Glob: "a-0"},
		{Op: vfs.OpStat, Glob: "leader-epochs"},
		{Op: vfs.OpOpen, Glob: "leader-epochs"},
	} {
		for _, whole := range []bool{true, false} {
			topics := filepath.Join(t.TempDir(), "topics")
			for _, name := range []string{"a-0", "b-0"} {
				if err := os.MkdirAll(filepath.Join(topics, name), 0o755); err != nil {
					t.Fatal(err)
				}
				note := filepath.Join(topics, name, "leader-epochs")
				if err := os.WriteFile(note, []byte("chronosdb leader-epochs 1\n"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			dir := filepath.Join(topics, "a-0")
			at.Times, at.Before = 1, func(string) {
				if err := os.RemoveAll(dir); err != nil {
					t.Error(err)
				}
			}
			var out, notes bytes.Buffer
			d := &dumper{
				fs: vfs.NewFaulty(vfs.OS(), at), out: &dumpWriter{out: &out}, notes: &notes,
				shown: map[string]bool{},
			}
			want := dir + " was removed while it was read"
			if whole {
				err := d.directory(topics)
				if err != nil || !strings.Contains(out.String(), "b-0") || notes.String() != "note: "+want+"\n" {
					t.Errorf("%v: %v, notes %q\n%s", at.Op, err, notes.String(), out.String())
				}
				continue
			}
			if err := d.dump(dir); err == nil || err.Error() != want {
				t.Errorf("%v: %v", at.Op, err)
			}
		}
	}
}
