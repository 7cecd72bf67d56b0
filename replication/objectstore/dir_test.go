package objectstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// The checks that all stores share are in integration/support/seaweed.

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// contents returns everything that List yields, including temporary files.
func contents(t *testing.T, s Store) map[string]string {
	t.Helper()
	all := map[string]string{}
	for o, err := range s.List(t.Context(), "") {
		must(t, err)
		r, err := s.Get(t.Context(), o.Key)
		must(t, err)
		data, err := io.ReadAll(r)
		must(t, errors.Join(err, r.Close()))
		all[o.Key] = string(data)
	}
	return all
}

// TestPowerFailures cuts the power before every file operation of a random history, and after every
// call. The store must be as it was before or after the call, and after it once it has returned.
func TestPowerFailures(t *testing.T) {
	const root = "/mnt/backups/site"
	leftovers := 0
	for seed := range uint64(10) {
		rng, disk := rand.New(rand.NewPCG(seed, 0)), vfs.NewCrash(seed)
		before, after := map[string]string{}, map[string]string{}
		cut := func(string) {
			for _, keep := range []float64{0, 0.5, 1} {
				s := NewDir(disk.CrashClone(keep, rng), root)
				for key := range contents(t, s) {
					if strings.HasSuffix(key, TempSuffix) {
						leftovers++
						must(t, s.Delete(t.Context(), key))
					}
				}
				if got := contents(t, s); !maps.Equal(got, before) && !maps.Equal(got, after) {
					t.Fatalf("seed %d, keep %v: the store has %q, want %q or %q", seed, keep, got, before, after)
				}
			}
		}
		if seed%2 == 1 { // A killed process has created the directories without syncing them.
			must(t, disk.MkdirAll(root+"/a/b", dirPerm))
		}
		s := NewDir(vfs.NewFaulty(disk, vfs.Fault{Before: cut}), root)
		for step := range 25 {
			key := []string{"x", "a/x", "a/y", "a/b/x", "c/x"}[rng.IntN(5)]
			value := fmt.Sprint("the value of step ", step)
			switch _, exists := before[key]; {
			case rng.IntN(3) == 0:
				delete(after, key)
				must(t, s.Delete(t.Context(), key))
			case rng.IntN(2) == 0:
				after[key] = value
				must(t, s.Put(t.Context(), key, []byte(value)))
			case !exists:
				after[key] = value
				must(t, s.PutIfAbsent(t.Context(), key, []byte(value)))
			default:
				if err := s.PutIfAbsent(t.Context(), key, []byte(value)); !errors.Is(err, ErrExists) {
					t.Fatalf("seed %d: PutIfAbsent of an existing object: %v", seed, err)
				}
			}
			before = maps.Clone(after)
			cut("")
		}
	}
	if leftovers == 0 {
		t.Error("no power failure has left a temporary file in the list")
	}
}

func TestFailedPutChangesNothing(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpMkdir, vfs.OpCreate, vfs.OpWrite, vfs.OpSync, vfs.OpRename, vfs.OpLink} {
		for cause, want := range map[error]error{
			syscall.ENOSPC: ErrFull, syscall.EDQUOT: ErrFull, syscall.EACCES: ErrDenied, syscall.EROFS: ErrDenied,
			syscall.EIO: syscall.EIO,
		} {
			disk := vfs.NewCrash(1)
			must(t, NewDir(disk, "/b").Put(t.Context(), "old", []byte("kept")))
			s := NewDir(vfs.NewFaulty(disk, vfs.Fault{Op: op, Err: cause, Written: 2}), "/b")
			put, key := s.Put, "old"
			if op == vfs.OpLink {
				put, key = s.PutIfAbsent, "new"
			}
			if err := put(t.Context(), key, []byte("lost")); !errors.Is(err, want) || !strings.Contains(err.Error(), key) {
				t.Errorf("%v at %v: got the error %v, want %v", cause, op, err, want)
			}
			if got := contents(t, s); !maps.Equal(got, map[string]string{"old": "kept"}) {
				t.Errorf("%v at %v has left %q", cause, op, got)
			}
		}
	}
}

func TestOnlyPutCreatesFilesAndOnlyTheOwnerReadsThem(t *testing.T) {
	disk, parent := vfs.OS(), t.TempDir()
	s := NewDir(disk, filepath.Join(parent, "new/site"))
	if _, err := s.Get(t.Context(), "a/b"); !errors.Is(err, ErrNotFound) {
		t.Errorf("Get: %v", err)
	}
	must(t, s.Delete(t.Context(), "a/b"))
	contents(t, s)
	if names, err := disk.List(parent); err != nil || len(names) > 0 {
		t.Fatalf("reading has created %q (%v)", names, err)
	}
	must(t, s.Put(t.Context(), "a/b", nil))
	must(t, s.PutIfAbsent(t.Context(), "lock", nil))
	for name, want := range map[string]fs.FileMode{
		"new": 0o700, "new/site": 0o700, "new/site/a": 0o700, "new/site/a/b": 0o600, "new/site/lock": 0o600,
	} {
		info, err := disk.Stat(filepath.Join(parent, name))
		must(t, err)
		if got := info.Mode().Perm(); got != want {
			t.Errorf("%s has the mode %v, want %v", name, got, want)
		}
	}
}

// lostReply is like an NFS mount on which each link request is sent twice.
type lostReply struct{ vfs.FS }

func (l lostReply) Link(from, to string) error {
	_ = l.FS.Link(from, to)
	return l.FS.Link(from, to)
}

func TestPutIfAbsentRecognizesItsOwnLink(t *testing.T) {
	s := NewDir(lostReply{vfs.OS()}, t.TempDir())
	must(t, s.PutIfAbsent(t.Context(), "lock", []byte("first")))
	if err := s.PutIfAbsent(t.Context(), "lock", []byte("second")); !errors.Is(err, ErrExists) {
		t.Errorf("the second call returned %v", err)
	}
	if got := contents(t, s); !maps.Equal(got, map[string]string{"lock": "first"}) {
		t.Errorf("the store has %q", got)
	}
}

// TestListReportsUnreadableDirectories checks that a list never silently lacks objects, because a
// prune would then delete chunks that a backup needs.
func TestListReportsUnreadableDirectories(t *testing.T) {
	disk := vfs.NewFaulty(vfs.NewCrash(1))
	s := NewDir(disk, "/b")
	must(t, s.Put(t.Context(), "a/b", nil))
	must(t, disk.MkdirAll("/b/lost+found", dirPerm))
	disk.Add(vfs.Fault{Op: vfs.OpList, Glob: "lost+found", Err: os.ErrPermission})
	contents(t, s)
	disk.Add(vfs.Fault{Op: vfs.OpList, Glob: "a", Err: os.ErrPermission})
	var last error
	for _, last = range s.List(t.Context(), "") {
	}
	if !errors.Is(last, ErrDenied) {
		t.Errorf("the list ended with %v", last)
	}
}
