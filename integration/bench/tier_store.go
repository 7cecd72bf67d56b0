package main

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/seaweed"
)

const (
	storeBucket = "bench"
	storeDelay  = 50 * time.Millisecond
	// storeIdleAfter is longer than the pauses between the steps of an upload or a collection.
	storeIdleAfter = 2500 * time.Millisecond
	storeCopyBytes = 256 << 10
	partialPrefix  = "partial-"
)

// slowStore has as much of S3 as tiered storage uses. A real server would need a CPU of its own.
type slowStore struct {
	server   *httptest.Server
	dir      string // has a file for each object, named by the escaped key
	requests atomic.Int64
	isDown   atomic.Bool
}

type storedObject struct {
	Key  string
	Size int64
}

func startSlowStore(parent string) (*slowStore, error) {
	dir, err := os.MkdirTemp(parent, "store-")
	if err != nil {
		return nil, err
	}
	s := &slowStore{dir: dir}
	s.server = httptest.NewServer(s)
	return s, nil
}

func (s *slowStore) close() error {
	s.server.Close()
	return os.RemoveAll(s.dir)
}

func (s *slowStore) configure(l *harness.Launch) {
	l.Args = append(l.Args, "--remote-storage", "s3://"+storeBucket, "--s3-endpoint", s.server.URL)
	endpoint := seaweed.Server{Endpoint: s.server.URL}
	l.Env = append(l.Env, endpoint.Env(seaweed.Keys{ID: "unchecked", Secret: "unchecked"})...)
}

// ServeHTTP implements http.Handler.
func (s *slowStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.Add(1)
	key := strings.TrimPrefix(r.URL.Path, "/"+storeBucket+"/")
	path := filepath.Join(s.dir, url.PathEscape(key))
	err := wait(r.Context(), storeDelay)
	switch {
	case err != nil || s.isDown.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	case key == "":
		type ListBucketResult struct{ Contents []storedObject }
		var result ListBucketResult
		result.Contents, err = s.list(r.FormValue("prefix"))
		if err == nil {
			err = xml.NewEncoder(w).Encode(result)
		}
	case r.Method == http.MethodPut:
		err = s.put(path, r.Body)
	case r.Method == http.MethodDelete:
		err = os.RemoveAll(path)
	default:
		w.Header().Set("Content-Type", "application/octet-stream")
		http.ServeFile(w, r, path)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// copyInBulk hides the writer's ReadFrom, whose small buffer costs many system calls.
func copyInBulk(w io.Writer, r io.Reader) (int64, error) {
	return io.CopyBuffer(struct{ io.Writer }{w}, r, make([]byte, storeCopyBytes))
}

func (s *slowStore) put(path string, body io.Reader) error {
	f, err := os.CreateTemp(s.dir, partialPrefix)
	if err != nil {
		return err
	}
	_, err = copyInBulk(f, body)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

func (s *slowStore) list(prefix string) (all []storedObject, _ error) {
	files, err := os.ReadDir(s.dir)
	for _, f := range files {
		key, _ := url.PathUnescape(f.Name()) // ServeHTTP has escaped it.
		if !strings.HasPrefix(key, prefix) || strings.HasPrefix(key, partialPrefix) {
			continue
		}
		if info, err := f.Info(); err == nil { // Otherwise it has just been deleted.
			all = append(all, storedObject{key, info.Size()})
		}
	}
	return all, err
}

// awaitIdle waits until the requests have stopped, and returns their number.
func (s *slowStore) awaitIdle(ctx context.Context) (requests int64, _ error) {
	changed := time.Now()
	err := poll(ctx, func() (bool, error) {
		if n := s.requests.Load(); n != requests {
			requests, changed = n, time.Now()
		}
		return time.Since(changed) > storeIdleAfter, nil
	})
	return requests, err
}

// downloadRate returns the bytes per second of parallel downloads of all data objects.
func (s *slowStore) downloadRate(parallel int) (float64, error) {
	objects, err := s.list("")
	client := http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: parallel}}
	defer client.CloseIdleConnections()
	var all errgroup.Group
	all.SetLimit(parallel)
	bytes, began := int64(0), time.Now()
	for _, o := range objects {
		if !strings.HasSuffix(o.Key, ".data") {
			continue
		}
		bytes += o.Size
		all.Go(func() error {
			resp, err := client.Get(s.server.URL + "/" + storeBucket + "/" + o.Key)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			n, err := copyInBulk(io.Discard, resp.Body)
			if err == nil && n != o.Size {
				err = fmt.Errorf("download %s: %s with %d of %d bytes", o.Key, resp.Status, n, o.Size)
			}
			return err
		})
	}
	err = errors.Join(err, all.Wait())
	return float64(bytes) / time.Since(began).Seconds(), err
}
