package backup

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// onRead calls f with the number of each read, from 1.
func (w *world) onRead(f func(n int) error) {
	n := 0
	w.onCall = func(op string) error {
		if op != "read" {
			return nil
		}
		n++
		return f(n)
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(w *world)
		want    error
		text    string
	}{
		"foreign files": {func(w *world) {
			clear(w.store.objects)
			w.store.set("photos/cat.jpg", nil)
		}, ErrForeign, "photos/cat.jpg"},
		"newer marker": {
			func(w *world) { w.store.set(markerKey, []byte(`{"format":3,"cluster_id":[]}`)) },
			ErrNewerFormat, "newer release",
		},
		"newer manifest": {func(w *world) {
			data, _ := gzipLines(map[string]any{"format": 3, "id": 7})
			w.store.set(manifestKey("20400101-000000"), data)
		}, ErrNewerFormat, "20400101-000000"},
		"other cluster": {func(w *world) { w.format("two") }, ErrOtherCluster, `"two"`},
		"other cluster without a marker": {func(w *world) {
			w.format("two")
			delete(w.store.objects, markerKey)
		}, ErrOtherCluster, `"one"`},
		"other cluster with only a marker": {func(w *world) {
			delete(w.store.objects, manifestKey(w.load("").ID))
			w.format("two")
		}, ErrOtherCluster, "new location"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.create()
			c.prepare(w)
			w.forbidChanges()
			_, err := w.try(w.options())
			wantError(t, err, c.want, c.text)
			equal(t, "unreleased cuts", len(w.leases), 0)
		})
	}
}

func TestALostOrDamagedMarkerIsWrittenAgain(t *testing.T) {
	w := newWorld(t)
	w.create()
	want := string(w.store.objects[markerKey].data)
	w.store.set(markerKey+".X.tmp", nil)
	for _, damage := range []func(){
		func() { delete(w.store.objects, markerKey) }, func() { w.store.set(markerKey, []byte("{")) },
	} {
		damage()
		w.checkAll()
		w.create()
		equal(t, "marker", string(w.store.objects[markerKey].data), want)
	}
}

func TestIDsRiseWhenTheClockGoesBack(t *testing.T) {
	w := newWorld(t)
	equal(t, "first ID", w.create().ID, "20300102-030405")
	w.clock.Set(w.clock.Now().Add(-time.Hour))
	equal(t, "second ID", w.create().ID, "20300102-030406")
}

func TestOfConcurrentBackupsTheNewestHasTheNewestCut(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(5)
	w.once("put", chunkPrefix, func() {
		w.orders(0).fill(5)
		w.create()
	})
	equal(t, "cuts", w.create().Cuts, 2)
	equal(t, "end", w.load("").Partitions[0].Logs[0].End, 10)
	equal(t, "backups", len(w.ids()), 2)
}

func TestALostCutIsContinued(t *testing.T) {
	for _, failure := range []error{cut.ErrGone, cut.ErrUnavailable} {
		w := newWorld(t)
		w.orders(0).fill(20)
		w.onRead(func(n int) error {
			if n > 3 && len(w.cuts) == 1 {
				w.orders(1).fill(1)
				return failure
			}
			return nil
		})
		r := w.create()
		equal(t, "cuts", r.Cuts, 2)
		equal(t, "bytes read", r.ReadBytes, r.Bytes)
		equal(t, "longest pause", r.LongestPause, time.Millisecond)
		equal(t, "unreleased cuts", len(w.leases), 0)
	}
}

func TestAPartialCopyIsContinuedAfterADivergence(t *testing.T) {
	w := newWorld(t)
	l := w.orders(0)
	l.fill(20)
	w.create()
	l.failOver(0)
	l.fill(24)
	w.onRead(func(n int) error { return map[int]error{4: cut.ErrGone}[n] })
	o := w.options()
	o.AcceptRollback = true
	equal(t, "bytes read", w.createWith(o).ReadBytes, l.describe().Bytes)
}

func TestTheTimeoutKeepsTheReason(t *testing.T) {
	for _, c := range []struct {
		op   string
		kind error
	}{{"take", cut.ErrUnavailable}, {"read", cut.ErrUnavailable}, {"read", cut.ErrGone}} {
		w := newWorld(t)
		w.orders(0).fill(1)
		w.onCall = func(op string) error {
			if op == c.op {
				return fmt.Errorf("%w: no leader", c.kind)
			}
			return nil
		}
		_, err := w.try(w.options())
		wantError(t, err, c.kind, "no progress for 2m0s", "no leader")
		if d := w.clock.Elapsed(); d < DefaultTimeout-5*time.Second || d > DefaultTimeout+10*time.Second {
			t.Errorf("%v: gave up after %v", c, d)
		}
		equal(t, "backups and cuts", len(w.ids())+len(w.leases)+len(w.store.keys(lockPrefix)), 0)
	}
}

func TestAnInterruptedBackupResumes(t *testing.T) {
	for _, isKilled := range []bool{false, true} {
		w := newWorld(t)
		w.orders(0).fill(40)
		ctx, cancel := context.WithCancel(t.Context())
		w.onRead(func(n int) error {
			if isKilled {
				w.clock.Advance(progressSaveEvery)
			}
			if n == 7 {
				cancel()
				if isKilled {
					w.store.before = func(string, string) error { return errInjected }
				}
			}
			return nil
		})
		_, err := Create(ctx, w, w.store, w.options())
		cancel()
		wantError(t, err, context.Canceled)
		w.heal()
		if !isKilled {
			equal(t, "cuts and locks", len(w.leases)+len(w.store.keys(lockPrefix)), 0)
			_, err = w.prune(1)
			w.must(err)
		}
		r := w.create()
		equal(t, "bytes read", r.ReadBytes, r.Bytes*4/10)
		equal(t, "progress objects", len(w.store.keys(progressKey)), 0)
	}
}

func TestTheRateIsSmoothAndKeepsTheLease(t *testing.T) {
	w := newWorld(t)
	for range 100 {
		w.orders(0).append(1, 1, 10_000)
	}
	for _, rate := range []int64{100, 1 << 20} {
		o, began := w.options(), w.clock.Elapsed()
		o.Rate, o.ChunkBytes, o.Full = rate, 0, true
		o.OnProgress = func(p Progress) {
			if ahead := p.Done - int64((w.clock.Elapsed()-began).Seconds()*float64(rate)); ahead > 32<<10 {
				t.Fatalf("%d bytes ahead of the rate %d", ahead, rate)
			}
		}
		r := w.createWith(o)
		equal(t, "cuts", r.Cuts, 1)
		equal(t, "duration", (w.clock.Elapsed() - began).Round(10*time.Millisecond),
			(time.Duration(r.Bytes) * time.Second / time.Duration(rate)).Round(10*time.Millisecond))
	}
}

func TestASlowStoreKeepsTheLeaseAndBoundsTheReads(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(100)
	o := w.options()
	o.Wait, o.Workers = nil, 2
	blocked, resume, renewed := make(chan bool, 100), make(chan bool), make(chan bool, 100)
	w.store.before = func(op, key string) error {
		if _, isChunk := sumOfKey(key); isChunk {
			blocked <- true
			<-resume
		}
		return nil
	}
	w.onCall = func(op string) error {
		if op == "renew" {
			renewed <- true
		}
		return nil
	}
	var running sync.WaitGroup
	var err error
	running.Go(func() { _, err = w.try(o) })
	for range 2 * o.Workers {
		<-blocked
	}
	w.clock.Advance(renewEvery)
	<-renewed
	equal(t, "chunks beyond the buffers", len(blocked), 0)
	close(resume)
	running.Wait()
	w.must(err)
	w.checkAll()
}

// alteredSource changes the responses of a server.
type alteredSource struct {
	*world
	alter func(ctx context.Context, data []byte) ([]byte, error)
}

func (s alteredSource) Read(ctx context.Context, dst []byte, r cut.ReadRequest) ([]byte, error) {
	data, err := s.world.Read(ctx, nil, r)
	if err == nil {
		data, err = s.alter(ctx, data)
	}
	return append(dst, data...), err
}

func TestAServerThatDoesNotAnswerGetsANewCut(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(2)
	o := w.options()
	o.Workers = 2
	r, err := Create(t.Context(), alteredSource{w, func(ctx context.Context, data []byte) ([]byte, error) {
		if len(w.cuts) == 1 {
			w.clock.Advance(DefaultTimeout / 2)
			<-ctx.Done()
		}
		return data, ctx.Err()
	}}, w.store, o)
	w.must(err)
	equal(t, "cuts", r.Cuts, 2)
}

func TestInvalidResponsesAreNotStored(t *testing.T) {
	for name, alter := range map[string]func(b []byte) []byte{
		"empty":     func([]byte) []byte { return nil },
		"truncated": func(b []byte) []byte { return b[:len(b)-1] },
		"flipped":   func(b []byte) []byte { b[100]++; return b },
		"repeated":  func(b []byte) []byte { return append(b, b...) },
		"gap":       func(b []byte) []byte { return b[batch.Batch(b).Length():] },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.orders(0).fill(2)
			source := alteredSource{w, func(_ context.Context, b []byte) ([]byte, error) { return alter(b), nil }}
			_, err := Create(t.Context(), source, w.store, w.options())
			wantError(t, err, nil, "orders-0", "invalid data")
			equal(t, "chunks", len(w.store.keys(chunkPrefix)), 0)
		})
	}
}

func TestAFailedRecordIsAWarning(t *testing.T) {
	w := newWorld(t)
	w.onCall = func(op string) error { return map[string]error{"record": errInjected}[op] }
	r := w.create()
	equal(t, "warnings", len(r.Warnings), 1)
	wantError(t, r.Warnings[0], errInjected)
}

// BenchmarkCreate measures the client and a directory. The source only copies from memory.
func BenchmarkCreate(b *testing.B) {
	w := newWorld(b)
	for range 256 {
		w.orders(0).append(1, 1, 1_000_000)
	}
	b.SetBytes(w.orders(0).describe().Bytes)
	s := objectstore.NewDir(vfs.OS(), b.TempDir())
	for b.Loop() {
		_, err := Create(b.Context(), w, s, CreateOptions{Full: true})
		w.must(err)
	}
}
