package seaweed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/objectstore/s3"
)

func TestMain(m *testing.M) { harness.Main(m) }

// conform runs the checks that every store must pass. open returns a new handle of the named store,
// as another process would get it. The names are such that one store's is a prefix of another's.
func conform(t *testing.T, open func(name string) objectstore.Store) {
	for _, c := range []struct {
		name  string
		check func(*testing.T, func() objectstore.Store)
	}{
		{"objects and lists", checkLists},
		{"objects", checkObjects},
		{"ranges", checkRanges},
		{"bad keys", checkBadKeys},
		{"one winner", checkOneWinner},
		{"canceled", checkCanceled},
	} {
		t.Run(c.name, func(t *testing.T) { c.check(t, func() objectstore.Store { return open(c.name) }) })
	}
}

func TestDirectory(t *testing.T) {
	root := t.TempDir()
	for name, fs := range map[string]vfs.FS{
		"real":               vfs.OS(),
		"simulated":          vfs.NewCrash(1),
		"without hard links": vfs.NewFaulty(vfs.OS(), vfs.Fault{Op: vfs.OpLink, Err: syscall.EPERM}),
	} {
		t.Run(name, func(t *testing.T) {
			conform(t, func(dir string) objectstore.Store { return objectstore.NewDir(fs, filepath.Join(root, name, dir)) })
		})
	}
}

func TestBucket(t *testing.T) {
	server := Start(t)
	server.Setenv(t, server.Admin)
	open := func(o s3.Options) (objectstore.Store, error) {
		o.FS, o.Clock = vfs.OS(), clock.Real()
		return s3.Open(t.Context(), o)
	}
	mustOpen := func(prefix string) objectstore.Store {
		s, err := open(s3.Options{Bucket: Bucket, Prefix: prefix})
		must(t, err)
		return s
	}
	conform(t, func(name string) objectstore.Store { return mustOpen("site+1/" + name) })

	t.Run("more than a page", func(t *testing.T) {
		s, want := mustOpen("pages"), map[string]int64{}
		var puts errgroup.Group
		puts.SetLimit(8)
		for i := range 1050 {
			key := fmt.Sprintf("chunks/%02x/%d", i%7, i)
			want[key] = 0
			puts.Go(func() error { return s.Put(t.Context(), key, nil) })
		}
		must(t, puts.Wait())
		wantList(t, s, "chunks/", want)
	})

	t.Run("read-only user", func(t *testing.T) {
		must(t, mustOpen("reader").Put(t.Context(), "a", []byte("kept")))
		server.Setenv(t, server.Reader)
		s := mustOpen("reader")
		wantError(t, s.Put(t.Context(), "a", nil), objectstore.ErrDenied, "s3:PutObject")
		wantError(t, s.PutIfAbsent(t.Context(), "b", nil), objectstore.ErrDenied, "s3:PutObject")
		wantError(t, s.Delete(t.Context(), "a"), objectstore.ErrDenied, "s3:DeleteObject")
		wantObject(t, s, "a", []byte("kept"))
	})

	t.Run("wrong settings", func(t *testing.T) {
		unused, err := harness.FreeAddr() // The port is reserved for this test.
		must(t, err)
		good := s3.Options{Bucket: Bucket}
		for _, c := range []struct {
			user Keys
			o    s3.Options
			is   error
			text string
		}{
			{Keys{"unknown", server.Admin.Secret}, good, objectstore.ErrDenied, "does not know the access key"},
			{Keys{server.Admin.ID, "mistyped"}, good, objectstore.ErrDenied, "secret key does not match"},
			{Keys{}, good, objectstore.ErrDenied, "found no credentials"},
			{server.Admin, s3.Options{Bucket: "missing"}, nil, `has no bucket "missing"`},
			{server.Admin, s3.Options{Bucket: Bucket, Endpoint: "http://" + unused}, syscall.ECONNREFUSED, "cannot reach"},
			{
				server.Admin,
				s3.Options{Bucket: Bucket, Endpoint: strings.TrimPrefix(server.Endpoint, "http://")},
				nil, "use the endpoint " + server.Endpoint,
			},
		} {
			server.Setenv(t, c.user)
			_, err := open(c.o)
			wantError(t, err, c.is, c.text)
			if c.user.Secret != "" && strings.Contains(err.Error(), c.user.Secret) {
				t.Errorf("the error has the secret key: %v", err)
			}
		}
	})
}

func checkRanges(t *testing.T, open func() objectstore.Store) {
	s, ctx := open(), t.Context()
	_, err := s.GetRange(ctx, "a/b", 0, 1)
	wantError(t, err, objectstore.ErrNotFound, "a/b")
	for _, size := range []int{0, 10, 5 << 20} {
		data := make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{}).Read(data)
		must(t, s.Put(ctx, "a/b", data))
		for _, at := range []int{0, 1, size * 3 / 4, size, size + 1} {
			for _, n := range []int{0, 1, 1 << 20} {
				got, err := s.GetRange(ctx, "a/b", int64(at), n)
				if err != nil || !bytes.Equal(got, data[min(at, size):min(at+n, size)]) {
					t.Errorf("a read of %d bytes from byte %d of %d returns %d bytes and %v", n, at, size, len(got), err)
				}
			}
		}
	}
}

func checkObjects(t *testing.T, open func() objectstore.Store) {
	s, ctx := open(), t.Context()
	wantList(t, s, "", nil)
	_, err := s.Get(ctx, "a/b")
	wantError(t, err, objectstore.ErrNotFound, "a/b")
	must(t, s.Delete(ctx, "a/b"))
	for _, size := range []int{1, 16<<20 + 1, 0, 70_000} {
		data := make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(data)
		buffer := bytes.Clone(data)
		must(t, s.Put(ctx, "a/b", buffer))
		clear(buffer)
		wantError(t, s.PutIfAbsent(ctx, "a/b", data), objectstore.ErrExists, "a/b")
		wantObject(t, open(), "a/b", data)
		wantList(t, s, "", map[string]int64{"a/b": int64(size)})
	}
	must(t, s.Delete(ctx, "a/b"))
	_, err = s.Get(ctx, "a/b")
	wantError(t, err, objectstore.ErrNotFound, "a/b")
	wantList(t, s, "", nil)
	must(t, s.PutIfAbsent(ctx, "a/b", []byte("again")))
	wantObject(t, s, "a/b", []byte("again"))
}

func checkLists(t *testing.T, open func() objectstore.Store) {
	s := open()
	all := map[string]int64{"top": 1, "a/1": 2, "a/b/2": 3, "ab/3": 4, "odd/ü +%41&<?#.json": 5}
	for key, size := range all {
		must(t, s.Put(t.Context(), key, make([]byte, size)))
		wantObject(t, s, key, make([]byte, size))
	}
	wantList(t, s, "", all)
	wantList(t, s, "a/", map[string]int64{"a/1": 2, "a/b/2": 3})
	wantList(t, s, "none/", nil)
	for range s.List(t.Context(), "") {
		break // The runtime panics if the store goes on.
	}
}

func checkBadKeys(t *testing.T, open func() objectstore.Store) {
	s, ctx := open(), t.Context()
	for _, key := range []string{"", ".", "..", "../x", "a/../../x", "/x", "a//b", "a/", `..\x`, "a\x00", "\xff"} {
		_, err := s.Get(ctx, key)
		_, listErr := list(ctx, s, key+"/")
		for _, err := range []error{err, listErr, s.Put(ctx, key, nil), s.PutIfAbsent(ctx, key, nil), s.Delete(ctx, key)} {
			wantError(t, err, nil, "invalid object key")
		}
	}
	_, err := list(ctx, s, "a")
	wantError(t, err, nil, "must end with a slash")
	wantList(t, s, "", nil)
}

// checkOneWinner runs all its races at once, because SeaweedFS makes each loser wait for a second.
func checkOneWinner(t *testing.T, open func() objectstore.Store) {
	handles := [...]objectstore.Store{open(), open(), open()}
	var errs [20][len(handles)]error
	var writers sync.WaitGroup
	for race := range errs {
		for i, s := range handles {
			writers.Go(func() { errs[race][i] = s.PutIfAbsent(t.Context(), fmt.Sprint("locks/", race), []byte{byte(i)}) })
		}
	}
	writers.Wait()
	for race := range errs {
		key := fmt.Sprint("locks/", race)
		var winners []byte
		for i, err := range errs[race] {
			if err == nil {
				winners = append(winners, byte(i))
			} else {
				wantError(t, err, objectstore.ErrExists, key)
			}
		}
		wantObject(t, handles[0], key, winners)
		must(t, handles[0].Delete(t.Context(), key))
	}
	wantList(t, handles[0], "", nil)
}

func checkCanceled(t *testing.T, open func() objectstore.Store) {
	s := open()
	must(t, s.Put(t.Context(), "a", nil))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := s.Get(ctx, "a")
	_, listErr := list(ctx, s, "")
	for _, err := range []error{err, listErr, s.Put(ctx, "b", nil), s.PutIfAbsent(ctx, "b", nil), s.Delete(ctx, "a")} {
		wantError(t, err, context.Canceled, s.String())
	}
	wantList(t, s, "", map[string]int64{"a": 0})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err, is error, text string) {
	t.Helper()
	if err == nil || is != nil && !errors.Is(err, is) || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want %v with %q", err, is, text)
	}
}

func wantObject(t *testing.T, s objectstore.Store, key string, want []byte) {
	t.Helper()
	r, err := s.Get(t.Context(), key)
	must(t, err)
	got, err := io.ReadAll(r)
	must(t, errors.Join(err, r.Close()))
	if !bytes.Equal(got, want) {
		t.Fatalf("%s has %d bytes, %.16x, want %d, %.16x", key, len(got), got, len(want), want)
	}
}

func list(ctx context.Context, s objectstore.Store, prefix string) (map[string]int64, error) {
	sizes := map[string]int64{}
	for o, err := range s.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		if _, twice := sizes[o.Key]; twice || o.Modified.IsZero() {
			return nil, fmt.Errorf("%+v is listed twice or without a time", o)
		}
		sizes[o.Key] = o.Bytes
	}
	return sizes, nil
}

func wantList(t *testing.T, s objectstore.Store, prefix string, want map[string]int64) {
	t.Helper()
	got, err := list(t.Context(), s, prefix)
	must(t, err)
	if !maps.Equal(got, want) {
		t.Fatalf("the list of %q has %d objects, want %d:\n%v\n%v", prefix, len(got), len(want), got, want)
	}
}
