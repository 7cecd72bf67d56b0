package tier

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// These are the defaults of Config.
const (
	CacheBytesDefault  = 256 << 20
	DeleteDelayDefault = 24 * time.Hour
)

const (
	// tickInterval is how often each leader looks for work.
	tickInterval = time.Second
	closeWaitMax = 5 * time.Second
	// These limit the partitions of a node that upload and collect at once.
	roundsMax, collectionsMax = 16, 2
	// requestsMax limits the parallel requests of one round or collection.
	requestsMax = 8
)

// Config is what an operator chooses. A zero field means its default.
type Config struct {
	// Open connects to the store. It is first called when the store is needed, and is repeated until
	// it succeeds. It is nil if the server has no remote storage.
	Open func(context.Context) (objectstore.Store, error)
	// CacheBytes limits the downloads in memory. Uploads use up to half as much, or one object.
	CacheBytes int64
	// DeleteDelay is how long an object stays after nothing refers to it.
	DeleteDelay time.Duration
	Sizes       Sizes
}

// Options connect a Service to its node.
type Options struct {
	Config
	Clock  clock.Clock
	Logger *zap.Logger
	// Manual starts no goroutines. Reads call the store directly, and the caller runs Upload, Collect
	// and Purge.
	Manual bool
	// Partitions returns the open partitions that use the store, or have used it.
	Partitions func() []*Partition
	// RetiredAreas returns the areas that this node should purge, and ForgetArea drops an empty one.
	RetiredAreas func() []string
	ForgetArea   func(ctx context.Context, area string) error
}

// Service is the remote storage of one node. It owns the store, the caches and the goroutines.
type Service struct {
	o       Options
	began   int64           // writer.Run
	ctx     context.Context // ends with Close
	tasks   *task.Group
	needed  task.Signal       // see Activate
	store   objectstore.Store // guarded by opening
	opening *semaphore.Weighted

	// Blocks have their own cache, so that they cannot evict the indexes that lead to them.
	indexes, blocks *cache

	rounds, collections *semaphore.Weighted
	buffers             *buffers

	// unstored has at most one *selection for each folder, by prefix. See putSelection.
	unstored sync.Map
	purgeErr atomic.Pointer[error]
	marking  *semaphore.Weighted // see ensureMarker

	counters struct {
		uploadedBytes, uploadErrors, downloadedBytes, downloadErrors, deletedObjects atomic.Int64
	}
}

// New returns a service that does not touch the store yet. The caller must close it.
func New(o Options) *Service {
	o.CacheBytes, o.Sizes = cmp.Or(o.CacheBytes, CacheBytesDefault), cmp.Or(o.Sizes, DefaultSizes)
	o.DeleteDelay, o.Clock = cmp.Or(o.DeleteDelay, DeleteDelayDefault), clock.Unadvanced(o.Clock)
	s := &Service{
		o: o, needed: task.NewSignal(), opening: semaphore.NewWeighted(1),
		rounds: semaphore.NewWeighted(roundsMax), collections: semaphore.NewWeighted(collectionsMax),
		buffers: newBuffers(o.Config), marking: semaphore.NewWeighted(1),
		began: o.Clock.Now().UnixNano(), tasks: task.NewGroup(),
	}
	s.ctx = s.tasks.Context()
	s.indexes, s.blocks = newCache(s, o.CacheBytes/4), newCache(s, o.CacheBytes-o.CacheBytes/4)
	if o.Open != nil {
		s.Activate()
	}
	return s
}

// Activate tells a service without a store that it has tiered partitions or retired areas, whose
// problem it must report. Until then such a service costs nothing. It never blocks.
func (s *Service) Activate() { s.needed.Notify() }

// Start begins the background work.
func (s *Service) Start() {
	if !s.o.Manual {
		s.tasks.Go(s.run)
	}
}

// Close ends the background work, and waits for it. It leaves behind a job that hangs in a network
// file system, because a closed partition accepts no commit.
func (s *Service) Close() {
	s.tasks.Cancel()
	ctx, ended := context.WithTimeout(context.Background(), closeWaitMax)
	defer ended()
	// This goroutine ends with the last job.
	go func() { s.tasks.Stop(); ended() }()
	<-ctx.Done()
}

func (s *Service) run() {
	select {
	case <-s.needed:
	case <-s.ctx.Done():
		return
	}
	s.tasks.Go(s.runPurges)
	for s.pause(tickInterval) {
		s.buffers.shrink()
		for _, p := range s.o.Partitions() {
			s.startJobs(p)
		}
	}
}

// pause returns false if the service closes first.
func (s *Service) pause(d time.Duration) bool {
	return task.Sleep(s.o.Clock, d, s.ctx.Done()) && s.ctx.Err() == nil
}

// startJobs gives a partition at most one goroutine for uploads, and one for a collection. Both
// jobs report their own errors.
func (s *Service) startJobs(p *Partition) {
	if p.uploader.isBusy.CompareAndSwap(false, true) {
		s.tasks.Go(func() {
			defer p.uploader.isBusy.Store(false)
			for hasCommitted := true; hasCommitted && s.ctx.Err() == nil; {
				hasCommitted, _ = p.Upload(s.ctx)
				hasCommitted = hasCommitted && p.hasBacklog()
			}
		})
	}
	if !p.collector.isBusy.Load() && p.isCollectionDue(s.o.Clock.Elapsed()) {
		p.collector.isBusy.Store(true)
		s.tasks.Go(func() {
			defer p.collector.isBusy.Store(false)
			if s.collections.Acquire(s.ctx, 1) == nil {
				defer s.collections.Release(1)
				_ = p.Collect(s.ctx)
			}
		})
	}
}

// hasBacklog reports whether the last round began with more than one object to upload.
func (p *Partition) hasBacklog() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.waitingBytes > int64(p.s.o.Sizes.ObjectBytes)
}

func (s *Service) runPurges() {
	// The first pause is short, so that frequent restarts do not prevent purges.
	interval := min(max(s.collectInterval(), tickInterval), time.Hour)
	for d := min(interval, time.Minute); s.pause(d); {
		d = interval
		if err := s.Purge(s.ctx); err != nil && s.ctx.Err() == nil {
			d = min(interval, collectRetry)
			s.o.Logger.Warn("cannot remove deleted topics from remote storage; will retry", zap.Error(err))
		}
	}
}

// Store returns the store, and connects to it if necessary.
func (s *Service) Store(ctx context.Context) (objectstore.Store, error) {
	if s.o.Open == nil {
		return nil, storeError(errNoStore)
	}
	if err := s.opening.Acquire(ctx, 1); err != nil {
		return nil, storeError(err)
	}
	defer s.opening.Release(1)
	if s.store == nil {
		opened, err := s.o.Open(ctx)
		if err != nil {
			return nil, storeError(err)
		}
		s.store = opened
	}
	return s.store, nil
}

func (s *Service) folder(ctx context.Context, prefix string) (Folder, error) {
	opened, err := s.Store(ctx)
	return Folder{opened, prefix}, err
}

func (s *Service) download(d download) (value any, _ error) {
	ctx, cancel := context.WithTimeout(s.ctx, downloadTimeout)
	defer cancel()
	f, err := s.folder(ctx, d.key.prefix)
	if err == nil {
		value, err = d.load(ctx, f)
	}
	if errors.Is(err, ErrDamaged) {
		err = cmp.Or(checkMarker(ctx, f), err) // A wrong store lacks every object.
	}
	if err != nil {
		s.counters.downloadErrors.Add(1)
		return nil, err
	}
	s.counters.downloadedBytes.Add(d.bytes)
	return value, nil
}

// group runs requests in parallel, or in manual mode on the caller's goroutine. The first error
// ends its context.
type group struct {
	*errgroup.Group
	ctx      context.Context
	isManual bool
}

func (s *Service) newGroup(ctx context.Context) group {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsMax)
	return group{g, ctx, s.o.Manual}
}

func (g group) run(request func() error) {
	if !g.isManual {
		g.Go(request)
	} else if err := request(); err != nil {
		g.Go(func() error { return err })
		<-g.ctx.Done()
	}
}

// Stats counts a node's use of the store since its start. CacheBytes is a current size.
type Stats struct {
	UploadedBytes, UploadErrors     int64
	DownloadedBytes, DownloadErrors int64
	DeletedObjects, CacheBytes      int64
}

// Stats returns the counters.
func (s *Service) Stats() Stats {
	c := &s.counters
	return Stats{
		UploadedBytes: c.uploadedBytes.Load(), UploadErrors: c.uploadErrors.Load(),
		DownloadedBytes: c.downloadedBytes.Load(), DownloadErrors: c.downloadErrors.Load(),
		DeletedObjects: c.deletedObjects.Load(), CacheBytes: s.indexes.size() + s.blocks.size(),
	}
}
