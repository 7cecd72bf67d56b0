package logtool

import (
	"os"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

func TestCopyHasNoHolder(t *testing.T) {
	used, copied := t.TempDir(), t.TempDir()
	lock, err := vfs.LockDir(vfs.OS(), used, vfs.Holder{Pid: os.Getpid()})
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if err := os.CopyFS(copied, os.DirFS(used)); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]bool{used: true, copied: false} {
		var note strings.Builder
		WarnIfInUse(vfs.OS(), dir, &note)
		if got := note.Len() > 0; got != want {
			t.Errorf("locked: %v, and the note is %q", want, note.String())
		}
	}
}
