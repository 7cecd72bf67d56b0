package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

var errInjected = errors.New("injected failure")

// memStore is a store in memory, whose clock and failures a test controls.
type memStore struct {
	clock clock.Clock
	// before and after run around each operation, and may make it fail.
	before, after func(op, key string) error

	mu      sync.Mutex
	objects map[string]memObject
}

type memObject struct {
	data     []byte
	modified time.Time
}

func (s *memStore) do(ctx context.Context, op, key string, f func() error) error {
	err := ctx.Err()
	if err == nil && s.before != nil {
		err = s.before(op, key)
	}
	if err == nil {
		s.mu.Lock()
		err = f()
		s.mu.Unlock()
	}
	if err == nil && s.after != nil {
		err = s.after(op, key)
	}
	return err
}

func (s *memStore) Put(ctx context.Context, key string, data []byte) error {
	return s.do(ctx, "put", key, func() error {
		s.set(key, data)
		return nil
	})
}

func (s *memStore) GetRange(context.Context, string, int64, int) ([]byte, error) {
	panic("backups read whole objects")
}

func (s *memStore) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	return s.do(ctx, "put", key, func() error {
		if _, ok := s.objects[key]; ok {
			return objectstore.ErrExists
		}
		s.set(key, data)
		return nil
	})
}

func (s *memStore) set(key string, data []byte) {
	s.objects[key] = memObject{bytes.Clone(data), s.clock.Now()}
}

func (s *memStore) Get(ctx context.Context, key string) (r io.ReadCloser, err error) {
	err = s.do(ctx, "get", key, func() error {
		o, ok := s.objects[key]
		if !ok {
			return objectstore.ErrNotFound
		}
		r = io.NopCloser(bytes.NewReader(o.data))
		return nil
	})
	return r, err
}

func (s *memStore) List(ctx context.Context, prefix string) iter.Seq2[objectstore.Object, error] {
	return func(yield func(objectstore.Object, error) bool) {
		var found []objectstore.Object
		err := s.do(ctx, "list", prefix, func() error {
			for _, key := range slices.Backward(s.keys(prefix)) {
				o := s.objects[key]
				found = append(found, objectstore.Object{Key: key, Bytes: int64(len(o.data)), Modified: o.modified})
			}
			return nil
		})
		if err != nil {
			yield(objectstore.Object{}, err)
			return
		}
		for _, o := range found {
			if !yield(o, nil) {
				return
			}
		}
	}
}

func (s *memStore) keys(prefix string) []string {
	keys := slices.Sorted(maps.Keys(s.objects))
	return slices.DeleteFunc(keys, func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

func (s *memStore) Delete(ctx context.Context, key string) error {
	return s.do(ctx, "delete", key, func() error {
		delete(s.objects, key)
		return nil
	})
}

func (s *memStore) String() string { return "memory" }

// modelBatch is a batch of the model. All its records have one key.
type modelBatch struct {
	batch.Batch
	key         int
	isTombstone bool
}

func (b modelBatch) end() batch.Offset { return b.LastOffset() + 1 }

// modelLog is a log as one replica has it. Its slices are never changed, so a copy is a cut.
type modelLog struct {
	history          []modelBatch // everything that was appended
	live             []modelBatch // what compaction has left
	start, gapsBelow batch.Offset
	highestStart     batch.Offset // of all replicas
	epoch            batch.LeaderEpoch
	compactions      int
}

func (l *modelLog) end() batch.Offset {
	if len(l.history) == 0 {
		return 0
	}
	return l.history[len(l.history)-1].end()
}

func (l *modelLog) append(key, records, size int) {
	builder := batch.NewBuilder(batch.BuilderOptions{BaseOffset: l.end(), LeaderEpoch: l.epoch}.NoProducer())
	for range records {
		f := batch.RecordFields{Key: fmt.Append(nil, key)}
		if size > 0 {
			f.Value = bytes.Repeat([]byte{byte(len(l.history))}, size)
		}
		if err := builder.Append(f); err != nil {
			panic(err)
		}
	}
	built, err := builder.Build(nil)
	if err != nil {
		panic(err)
	}
	b := modelBatch{built, key, size == 0}
	l.history, l.live = append(slices.Clip(l.history), b), append(slices.Clip(l.live), b)
}

// fill appends batches of about 250 bytes with keys that no other batch has.
func (l *modelLog) fill(batches int) {
	for range batches {
		l.append(1000+len(l.history), 1, 180)
	}
}

func (l *modelLog) deleteBelow(o batch.Offset) {
	l.start = max(l.start, o)
	l.highestStart = max(l.highestStart, l.start)
}

// compact removes superseded records and tombstones from the first n batches, except their last.
func (l *modelLog) compact(n int) {
	var kept []modelBatch
	for i, b := range l.live[:n] {
		isSuperseded := slices.ContainsFunc(l.live[i+1:n], func(o modelBatch) bool { return o.key == b.key })
		if i == n-1 || !isSuperseded && !b.isTombstone {
			kept = append(kept, b)
		}
	}
	l.gapsBelow = max(l.gapsBelow, l.live[n-1].end())
	l.live = append(kept, l.live[n:]...)
	l.compactions++
}

// failOver changes to a replica that has the first n batches, and has not deleted or compacted any.
func (l *modelLog) failOver(n int) {
	l.history = l.history[:n]
	l.live, l.start, l.gapsBelow = l.history, 0, 0
	l.epoch++
}

func (l *modelLog) describe() cut.Log {
	d := cut.Log{Start: l.start, End: l.end(), GapsBelow: l.gapsBelow}
	if l.gapsBelow > l.start {
		d.Generation = fmt.Sprint(l.epoch, "-", l.compactions)
	}
	for _, b := range l.live {
		if b.end() > l.start {
			d.Bytes, d.Last = d.Bytes+int64(len(b.Batch)), cut.IDOf(b.Batch)
		}
	}
	return d
}

// world is a server, a store and the backups that it should have.
type world struct {
	t     testing.TB
	clock *clock.Manual
	store *memStore
	// onCall runs before each request to the server, and may make it fail.
	onCall func(op string) error
	// offline names the partitions without a leader.
	offline []string
	// keys has the secret keys of all backups, and is nil if none is encrypted.
	keys *Keys

	mu         sync.Mutex
	image      *metadata.Image
	logs       map[logKey]*modelLog
	cuts       []map[logKey]modelLog // all that were taken; the ID is the index
	leases     map[cut.ID]time.Duration
	recorded   []cut.Completed
	topicCount byte
}

func newWorld(t testing.TB) *world {
	c := clock.NewManual(time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC))
	w := &world{t: t, clock: c, store: &memStore{clock: c, objects: map[string]memObject{}}}
	w.leases = map[cut.ID]time.Duration{}
	w.format("one")
	return w
}

// format replaces the server by an empty one with the topic "orders".
func (w *world) format(clusterID string) {
	text := fmt.Appendf(nil, `{"cluster_id":%q,"node":1,"next_partition":1}`, clusterID)
	sum := crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli))
	image, err := metadata.DecodeImage(fmt.Appendf(text, "\n%08x\n", sum))
	w.must(err)
	w.image, w.logs = image, map[logKey]*modelLog{}
	w.createTopic("orders", 2)
}

func (w *world) apply(c metadata.Command) {
	var err error
	w.image, _, err = metadata.Apply(w.image, c)
	w.must(err)
}

// createTopic replaces a topic of the same name.
func (w *world) createTopic(name string, partitions int) {
	if old := w.image.Topic(name); old != nil {
		w.apply(metadata.Command{DeleteTopic: &metadata.DeleteTopic{ID: old.ID}})
	}
	w.topicCount++
	w.apply(metadata.Command{CreateTopic: &metadata.CreateTopic{
		Name: name, ID: metadata.TopicID{w.topicCount}, Assignment: slices.Repeat([][]int32{{1}}, partitions),
	}})
}

func (w *world) logAt(key logKey) *modelLog {
	if w.logs[key] == nil {
		w.logs[key] = &modelLog{epoch: batch.LeaderEpoch(1000 * len(w.logs))} // Logs share no chunks.
	}
	return w.logs[key]
}

// orders returns the partition log of a partition of "orders".
func (w *world) orders(index int32) *modelLog {
	return w.logAt(logKey{partitionKey{w.image.Topic("orders").ID, index}, 0})
}

func (w *world) begin(ctx context.Context, op string) error {
	if w.onCall != nil {
		if err := w.onCall(op); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (w *world) Take(ctx context.Context, mayLack ...string) (*cut.Cut, error) {
	if err := w.begin(ctx, "take"); err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	encoded, err := w.image.Encode()
	c := &cut.Cut{
		ID: cut.ID(fmt.Sprint(len(w.cuts))), ClusterID: w.image.ClusterID(), TakenAt: clock.ToMs(w.clock.Now()),
		Metadata: encoded, PauseMicros: int64(1000 - len(w.cuts)),
	}
	frozen := map[logKey]modelLog{}
	for _, t := range w.image.Topics() {
		for i := range t.Partitions {
			// The producer snapshot tells from which cut a partition of a manifest is.
			p := cut.Partition{Topic: t.Name, TopicID: t.ID, Index: int32(i), Broker: 1, Producers: []byte(c.ID)}
			if slices.Contains(w.offline, fmt.Sprint(t.Name, "-", i)) {
				if !cut.Matches(mayLack, t) {
					return nil, fmt.Errorf("%w: %s-%d has no leader", cut.ErrUnavailable, t.Name, i)
				}
				c.Partitions = append(c.Partitions, cut.Partition{Topic: t.Name, TopicID: t.ID, Index: p.Index, IsMissing: true})
				continue
			}
			for _, key := range []logKey{{partitionKey{t.ID, p.Index}, 0}, {partitionKey{t.ID, p.Index}, 1}} {
				frozen[key], p.Logs[key.kind] = *w.logAt(key), w.logAt(key).describe()
			}
			c.Partitions = append(c.Partitions, p)
		}
	}
	w.cuts, w.leases[c.ID] = append(w.cuts, frozen), w.clock.Elapsed()+cut.Lease
	return c, err
}

func (w *world) cutOf(id string) map[logKey]modelLog {
	var i int
	_, err := fmt.Sscan(id, &i)
	w.must(err)
	return w.cuts[i]
}

func (w *world) Read(ctx context.Context, dst []byte, r cut.ReadRequest) ([]byte, error) {
	if err := w.begin(ctx, "read"); err != nil {
		return append(dst, "garbage"...), err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.leases[r.Cut] <= w.clock.Elapsed() {
		return dst, cut.ErrGone
	}
	l := w.cutOf(string(r.Cut))[logKey{partitionKey{r.TopicID, r.Index}, r.Log}]
	if r.From < l.start || r.From >= l.end() || r.After != nil && r.From == l.start ||
		r.MaxBytes < 1 || r.MaxBytes > cut.ReadBytesMax {
		w.t.Errorf("invalid request %+v", r)
		return dst, cut.ErrInvalid
	}
	i := slices.IndexFunc(l.live, func(b modelBatch) bool { return b.end() > r.From })
	if r.After != nil && (i == 0 || l.live[i-1].end() != r.From || cut.IDOf(l.live[i-1].Batch) != *r.After) {
		return dst, cut.ErrDiverged
	}
	limit := len(dst) + r.MaxBytes
	dst = append(dst, l.live[i].Batch...)
	for _, b := range l.live[i+1:] {
		if len(dst)+len(b.Batch) > limit {
			break
		}
		dst = append(dst, b.Batch...)
	}
	return dst, nil
}

func (w *world) change(ctx context.Context, op string, f func()) error {
	err := w.begin(ctx, op)
	if err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		f()
	}
	return err
}

func (w *world) Renew(ctx context.Context, id cut.ID) error {
	return w.change(ctx, "renew", func() {
		if w.leases[id] > w.clock.Elapsed() {
			w.leases[id] = w.clock.Elapsed() + cut.Lease
		}
	})
}

func (w *world) Release(ctx context.Context, id cut.ID) error {
	return w.change(ctx, "release", func() { delete(w.leases, id) })
}

func (w *world) Record(ctx context.Context, b cut.Completed) error {
	return w.change(ctx, "record", func() { w.recorded = append(w.recorded, b) })
}

const testChunkBytes = 1024

// options runs Create on the caller's goroutine, with small chunks.
func (w *world) options() CreateOptions {
	return CreateOptions{
		Clock: w.clock, Workers: 1, ChunkBytes: testChunkBytes, Lock: LockOptions{Owner: Owner{"here", 1}},
		Wait: func(_ context.Context, d time.Duration) error {
			w.clock.Advance(d)
			return nil
		},
	}
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) keyed() objectstore.Store { return WithKeys(w.store, w.keys) }

func (w *world) try(o CreateOptions) (*Result, error) { return Create(w.t.Context(), w, w.keyed(), o) }

func (w *world) create() *Result {
	w.t.Helper()
	return w.createWith(w.options())
}

func (w *world) createWith(o CreateOptions) *Result {
	w.t.Helper()
	r, err := w.try(o)
	w.must(err)
	w.checkBackup(r.ID)
	return r
}

func (w *world) prune(keep int) (*Pruned, error) {
	return Prune(w.t.Context(), w.store, PruneOptions{Clock: w.clock, Keep: keep})
}

func (w *world) load(id string) *Manifest {
	w.t.Helper()
	m, err := Load(w.t.Context(), w.keyed(), id)
	w.must(err)
	return m
}

func (w *world) ids() (ids []string) {
	w.t.Helper()
	all, err := List(w.t.Context(), w.store)
	w.must(err)
	for _, b := range all {
		ids = append(ids, b.ID)
	}
	return ids
}

func (w *world) heal() { w.store.before, w.store.after, w.onCall = nil, nil, nil }

// checkAll checks that every backup verifies, and equals its cut.
func (w *world) checkAll() {
	w.t.Helper()
	ids := w.ids()
	for _, id := range ids {
		w.checkBackup(id)
	}
	if len(ids) > 0 {
		r, err := Verify(w.t.Context(), w.keyed(), VerifyOptions{All: true, Workers: 1})
		w.must(err)
		w.must(r.Err())
	}
}

func (w *world) checkBackup(id string) {
	w.t.Helper()
	m := w.load(id)
	cutID := cutIDOf(m)
	frozen := w.cutOf(cutID)
	if len(frozen) != 2*(len(m.Partitions)-m.MissingPartitions) {
		w.t.Fatalf("backup %s has %d partitions, its cut %d logs", id, len(m.Partitions), len(frozen))
	}
	for key, want := range frozen {
		p := byKey(m.Partitions)[key.partitionKey]
		if string(p.Producers) != cutID {
			w.t.Fatalf("backup %s mixes cuts", id)
		}
		if err := w.compare(p.Logs[key.kind], want); err != nil {
			w.t.Fatalf("backup %s, %s of %s: %v", id, logNames[key.kind], p.Name(), err)
		}
	}
}

func cutIDOf(m *Manifest) string {
	return string(m.Partitions[slices.IndexFunc(m.Partitions, func(p Partition) bool { return !p.IsMissing })].Producers)
}

// compare allows a backup to be compacted more or less than the cut, as another replica could be.
func (w *world) compare(got Log, want modelLog) error {
	if got.End != want.end() || got.Start < want.start || got.Start > want.highestStart {
		return fmt.Errorf("it has %d up to %d, want %d up to %d", got.Start, got.End, want.start, want.end())
	}
	var data []byte
	for _, c := range got.Chunks {
		part, err := ReadChunk(w.t.Context(), WithKeys(&memStore{objects: w.store.objects}, w.keys), c, nil)
		if err != nil {
			return err
		}
		if err := CheckBatches(c, part, got.GapsBelow); err != nil {
			return err
		}
		data = append(data, part...)
	}
	values, wantValues := map[int]batch.Offset{}, map[int]batch.Offset{}
	note := func(values map[int]batch.Offset, b modelBatch) {
		delete(values, b.key)
		if !b.isTombstone && b.end() > got.Start {
			values[b.key] = b.end()
		}
	}
	for _, b := range want.history {
		note(wantValues, b)
		if rest, ok := bytes.CutPrefix(data, b.Batch); ok {
			data = rest
			note(values, b)
		} else if b.end() > max(got.Start, got.GapsBelow) {
			return fmt.Errorf("it lacks the batch at %d", b.BaseOffset())
		}
	}
	if len(data) > 0 || !maps.Equal(values, wantValues) {
		return fmt.Errorf("it has %d foreign bytes and the keys %v, want %v", len(data), values, wantValues)
	}
	return nil
}

// failAt makes the n-th operation on the store or the server fail, before or after its effect. After
// a crash all later ones fail too. The result reports whether that operation was reached.
func (w *world) failAt(n int, afterEffect, isCrash bool) (wasReached func() bool) {
	var mu sync.Mutex
	count, reached := 0, false
	hook := func(counts bool) func(string, string) error {
		return func(string, string) error {
			mu.Lock()
			defer mu.Unlock()
			if counts {
				count++
			}
			if counts && count == n || reached && isCrash {
				reached = true
				return errInjected
			}
			return nil
		}
	}
	w.store.before, w.store.after = hook(!afterEffect), hook(afterEffect)
	w.onCall = func(op string) error { return hook(true)(op, "") }
	return func() bool { return reached }
}

// forbidChanges fails the test if anything is written to the store.
func (w *world) forbidChanges() {
	w.store.before = func(op, key string) error {
		if op == "put" || op == "delete" {
			w.t.Errorf("unexpected %s of %s", op, key)
			return objectstore.ErrDenied
		}
		return nil
	}
}

// once runs f just before the first store operation of a kind on a key with the prefix.
func (w *world) once(op, prefix string, f func()) {
	w.store.before = func(o, key string) error {
		if o == op && strings.HasPrefix(key, prefix) {
			w.store.before = nil
			f()
		}
		return nil
	}
}

func wantError(t testing.TB, err, kind error, parts ...string) {
	t.Helper()
	if err == nil || kind != nil && !errors.Is(err, kind) {
		t.Fatalf("got error %v, want %v", err, kind)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("error %q lacks %q", err, part)
		}
	}
}

func equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}
