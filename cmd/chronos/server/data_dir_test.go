package server

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

func TestAForbiddenDirectoryNamesTheUserAndChown(t *testing.T) {
	disk := vfs.NewFaulty(vfs.OS())
	disk.Add(vfs.Fault{Op: vfs.OpAny, Err: syscall.EACCES})
	_, err := Start(t.Context(), Options{Config: configOf(t, ""), FS: disk})
	want := fmt.Sprintf("chown -R %d:%d ", os.Geteuid(), os.Getegid())
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestReadinessEndsWithTheServer(t *testing.T) {
	s, _, _ := startWith(t, "")
	before := s.IsReady()
	if err := s.Close(); err != nil || !before || s.IsReady() {
		t.Errorf("ready before the stop: %t, and after it: %t; %v", before, s.IsReady(), err)
	}
}
