package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// DefaultTimeout is the default of CreateOptions.Timeout.
	DefaultTimeout = 2 * time.Minute
	// defaultWorkers is the default number of logs or chunks that a command works on at once.
	defaultWorkers = 4
	// cutsMax limits the cuts of one Create, in case each is lost before it is copied.
	cutsMax = 100
	// renewEvery lets several renewals fail before a lease expires.
	renewEvery = cut.Lease / 6
)

// CreateOptions configure Create. The zero value is valid.
type CreateOptions struct {
	// Clock is the real clock by default.
	Clock clock.Clock
	// Full reads and stores everything again, so the backup depends on no existing chunk.
	Full bool
	// Compress says whether chunks are compressed. They are encrypted if the store has keys.
	Compress bool
	// ChangeKey allows other keys than those of the previous backup, or none.
	ChangeKey bool
	// Exclude has the patterns of the topics to leave out; see cut.Matches.
	Exclude []string
	// LocalOnly leaves out the records that are only in remote storage.
	LocalOnly bool
	// AllowPartial stores a partial backup if partitions are still unavailable after Timeout.
	AllowPartial bool
	// AcceptRollback allows a cut that is behind the previous backup.
	AcceptRollback bool
	// CheckWithin is the time in which successive backups check all chunks that they reuse.
	CheckWithin time.Duration
	// Rate limits the bytes per second that are read from the server. 0 is unlimited.
	Rate int64
	// Timeout limits how long Create waits for a cut, for the next bytes of a log, or for a prune.
	Timeout time.Duration
	// Workers is the number of logs that are read at once, 4 by default. Each needs memory for two
	// chunks.
	Workers int
	// ChunkBytes lowers the size of chunks from ChunkBytesMax, for tests.
	ChunkBytes int
	Lock       LockOptions
	// OnProgress, if not nil, is called after each read. The calls do not overlap.
	OnProgress func(Progress)
	// OnLocked, if not nil, is called repeatedly while Create waits for a prune. The error names it.
	OnLocked func(error)
	// Wait, if not nil, replaces the clock's timers for pauses, and must let the clock advance. If
	// Workers is 1 as well, Create starts no goroutine and no timer.
	Wait func(context.Context, time.Duration) error
}

// Result describes a backup that Create has completed.
type Result struct {
	Summary
	// ReadBytes is the size of the batches that this call has read from the server, and StoredBytes
	// that of the chunks that it has written.
	ReadBytes, StoredBytes int64
	// CheckedBytes is the size of the reused chunks that this call has checked.
	CheckedBytes int64
	// Missing names the partitions that a partial backup lacks, and Excluded the topics left out.
	Missing, Excluded []string
	// Cuts is the number of cuts that were taken. It exceeds 1 if a cut was lost.
	Cuts int
	// LongestPause is the longest time for which one of the cuts has delayed acknowledgements.
	LongestPause time.Duration
	// Warnings has the problems that do not affect this backup.
	Warnings []error
}

// creation is the state of one Create.
type creation struct {
	src       cut.Source
	s         objectstore.Store
	o         CreateOptions
	pacer     *pacer
	meter     meter
	readBytes int
	ledger    ledger
	packer    packer
	// buffers has the free buffers. Its capacity limits how many are allocated, which bufferCount
	// counts until it passes that limit.
	buffers     chan []byte
	bufferCount atomic.Int64

	// Only the caller's goroutine changes these fields.
	marker   marker
	newestID string // the newest backup that existed before the current cut was taken
	// earlier has the newest intact backup, and then the newest complete one if that is another.
	earlier        []*Manifest
	checkedThrough string
	clusterID      string
	lock           *lock
	// stopChores ends the refreshes of the lock and of the progress. It is nil until they start.
	stopChores func()
	result     Result

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		rate rateLimit
		// stalls has the time that each log has waited in vain since its last successful read.
		stalls map[logKey]time.Duration
	}
}

type logKey struct {
	partitionKey
	kind progress.LogKind
}

// Create stores a backup of a running server. It reads only what earlier backups and interrupted
// calls have not stored. If it fails, all earlier backups are unchanged.
//
// Errors: ErrForeign, ErrNewerFormat, ErrKey and ErrOtherCluster, before anything is changed;
// ErrBehind, ErrLocked, ErrLockLost, and those of the source and the store. A store that is
// certainly too small gives objectstore.ErrFull before anything is changed.
func Create(
	ctx context.Context, src cut.Source, s objectstore.Store, o CreateOptions,
) (*Result, error) {
	if o.Rate < 0 || o.Timeout < 0 || o.Workers < 0 || o.ChunkBytes < 0 {
		return nil, errors.New("the rate, timeout, workers and chunk size must not be negative")
	}
	c := newCreation(src, s, o)
	if err := c.inspect(ctx); err != nil {
		return nil, err
	}
	err := c.run(ctx)
	if c.stopChores != nil {
		c.stopChores()
		c.warn(c.pacer.cleanUp(ctx, func(ctx context.Context) error {
			if err == nil {
				return s.Delete(ctx, progressKey)
			}
			return c.saveProgress(ctx)
		}))
	}
	if c.lock != nil {
		c.warn(c.pacer.cleanUp(ctx, c.lock.release))
	}
	if err != nil {
		return nil, err
	}
	r := &c.result
	r.ReadBytes, r.StoredBytes = c.meter.done(), c.ledger.storedBytes()
	r.Warnings = append(r.Warnings, unmatched(o.Exclude, r.Excluded)...)
	if r.IsPartial() {
		return r, nil // The alert for the age of the last backup must still fire.
	}
	done := cut.Completed{ID: r.ID, TakenAt: r.TakenAt, Bytes: r.Bytes}
	err = c.pacer.cleanUp(ctx, func(ctx context.Context) error { return src.Record(ctx, done) })
	if err != nil {
		c.warn(fmt.Errorf("the server's metrics and console may not show this backup: %w", err))
	}
	return r, nil
}

func newCreation(src cut.Source, s objectstore.Store, o CreateOptions) *creation {
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	o.Timeout, o.Workers = cmp.Or(o.Timeout, DefaultTimeout), cmp.Or(o.Workers, defaultWorkers)
	o.ChunkBytes = min(cmp.Or(o.ChunkBytes, ChunkBytesMax), ChunkBytesMax)
	o.CheckWithin = cmp.Or(max(0, o.CheckWithin), DefaultCheckWithin)
	c := &creation{
		packer: newPacker(keysOf(s), o.Workers),
		src:    src, s: s, o: o, meter: newMeter(o.OnProgress), buffers: make(chan []byte, 2*o.Workers),
		pacer: &pacer{clock: o.Clock, wait: o.Wait, isInline: o.Workers == 1 && o.Wait != nil},
	}
	c.mu.rate = rateLimit{bytesPerSecond: o.Rate, paidUntil: o.Clock.Elapsed()}
	c.mu.stalls = map[logKey]time.Duration{}
	c.readBytes = c.mu.rate.readBytes(cut.ReadBytesMax)
	return c
}

func (c *creation) warn(err error) {
	if err != nil {
		c.result.Warnings = append(c.result.Warnings, err)
	}
}

// inspect reads the store's marker and the earlier backups. It changes nothing.
func (c *creation) inspect(ctx context.Context) (err error) {
	c.marker, err = readMarker(ctx, c.s)
	if err != nil {
		return err
	}
	if !c.marker.exists {
		if err := refuseForeign(ctx, c.s); err != nil {
			return err
		}
	}
	entries, err := listManifests(ctx, c.s)
	if err != nil {
		return err
	}
	for _, e := range slices.Backward(entries) {
		c.newestID = max(c.newestID, e.id)
		if err := c.addEarlier(ctx, e); errors.Is(err, ErrDamaged) {
			c.warn(err)
		} else if err != nil && !errors.Is(err, ErrNoBackup) {
			return err
		}
		if n := len(c.earlier); n > 0 && c.earlier[n-1].isComplete() {
			break
		}
	}
	return c.checkKeys()
}

// addEarlier adds a backup to c.earlier, unless it is a second incomplete one.
func (c *creation) addEarlier(ctx context.Context, e entry) error {
	if len(c.earlier) > 0 {
		if b, err := loadSummary(ctx, c.s, e); err != nil || !b.isComplete() {
			return err
		}
	}
	m, err := loadManifest(ctx, c.s, e.id)
	if err != nil {
		return err
	}
	if m.KeyID == "" { // The manifests of version 0.3 have their milestones only in the metadata.
		image, err := metadata.DecodeImage(m.Metadata)
		if err != nil {
			return err
		}
		m.milestones = milestonesOf(image)
	}
	c.earlier = append(c.earlier, m)
	return nil
}

// previous returns the newest intact backup, or nil.
func (c *creation) previous() *Manifest {
	if len(c.earlier) == 0 {
		return nil
	}
	return c.earlier[0]
}

// reusableCopies returns the newest copy of each partition that is encrypted like this backup.
func (c *creation) reusableCopies() map[partitionKey]Partition {
	usable := slices.DeleteFunc(slices.Clone(c.earlier), func(m *Manifest) bool {
		return c.o.Full || m.KeyID != keysOf(c.s).id()
	})
	copies := newestCopies(usable)
	if len(usable) > 1 && !c.o.LocalOnly {
		for key, whole := range byKey(usable[1].Partitions) {
			if copies[key].IsLocalOnly {
				copies[key] = whole
			}
		}
	}
	return copies
}

// run takes cuts until one is stored completely.
func (c *creation) run(ctx context.Context) error {
	for {
		m, err := c.copyCut(ctx)
		if err == nil {
			err = c.commit(ctx, m)
		}
		if !errors.Is(err, errNeedsCut) {
			return err
		}
		if c.result.Cuts == cutsMax {
			return fmt.Errorf("none of %d cuts lasted until it was copied: %w", cutsMax, err)
		}
		if err := c.pacer.sleep(ctx, c.pauseBeforeCut()); err != nil {
			return err
		}
	}
}

func (c *creation) pauseBeforeCut() time.Duration { return backoff.After(c.result.Cuts - 1) }

// copyCut takes a cut, stores its chunks, and returns its manifest.
func (c *creation) copyCut(ctx context.Context) (m *Manifest, err error) {
	taken, err := c.takeCut(ctx)
	if err != nil {
		return nil, err
	}
	defer c.keepLease(ctx, taken.ID)()
	c.result.Cuts++
	pause := time.Duration(taken.PauseMicros) * time.Microsecond
	c.result.LongestPause = max(c.result.LongestPause, pause)

	if m, err = c.accept(taken); err != nil {
		return nil, err
	}
	if c.stopChores == nil {
		if err := c.open(ctx, taken); err != nil {
			return nil, err
		}
		if err := c.recheck(ctx, taken); err != nil {
			return nil, err
		}
	}
	jobs := c.plan(taken, m.milestones)
	if err := c.copyLogs(ctx, taken.ID, jobs); err != nil {
		return nil, err
	}
	m.checkedThrough = c.checkedThrough
	m.fill(jobs, c.earlier)
	if err := m.validate(m.ID); err != nil {
		return nil, fmt.Errorf("the server's cut cannot be used: %w", err)
	}
	return m, nil
}

// accept checks that a cut belongs into the store, and removes the excluded topics from it. It
// returns the cut's manifest without the logs, and changes nothing in the store.
func (c *creation) accept(taken *cut.Cut) (*Manifest, error) {
	owner := cmp.Or(c.clusterID, c.marker.ClusterID, taken.ClusterID)
	if previous := c.previous(); previous != nil {
		owner = previous.ClusterID
	}
	if err := checkCluster(c.s, owner, taken.ClusterID); err != nil {
		return nil, err
	}
	id := nextID(taken.TakenAt, c.newestID)
	if err := outline(taken, id).validateTopics(); err != nil {
		return nil, fmt.Errorf("the server's cut cannot be used: %w", err)
	}
	image, err := metadata.DecodeImage(taken.Metadata)
	if err != nil {
		return nil, err
	}
	if !c.o.AcceptRollback {
		if err := checkNotBehind(taken, milestonesOf(image), c.earlier); err != nil {
			return nil, err
		}
	}
	excluded, err := exclude(taken, image, c.o.Exclude)
	if err != nil {
		return nil, err
	}
	m := outline(taken, id)
	m.ExcludedTopics, m.milestones = excluded, milestonesOf(image)
	if c.o.LocalOnly {
		omitRemote(taken, m)
	}
	return m, m.seal(keysOf(c.s))
}

// keepLease renews a cut until the returned function releases it.
func (c *creation) keepLease(ctx context.Context, id cut.ID) (release func()) {
	stop := c.pacer.repeat(ctx, renewEvery, func(ctx context.Context) error {
		_, err := c.pacer.within(ctx, renewEvery, func(ctx context.Context) error {
			return c.src.Renew(ctx, id)
		})
		return err
	})
	return func() {
		stop()
		// If this fails, for example because a broker has died, the lease expires by itself.
		_ = c.pacer.cleanUp(ctx, func(ctx context.Context) error { return c.src.Release(ctx, id) })
	}
}

// open claims and locks the store, and then finds out what it has. No prune can change that later.
func (c *creation) open(ctx context.Context, taken *cut.Cut) error {
	clusterID := taken.ClusterID
	if err := c.checkSpace(ctx, taken); err != nil {
		return err
	}
	if err := claim(ctx, c.s, c.marker, clusterID); err != nil {
		return err
	}
	// The lock stays while Create waits, so that no further prune can start.
	c.clusterID, c.lock = clusterID, newLock(c.s, createLock)
	err := c.pacer.retry(ctx, ErrLocked, c.o.Timeout, func() error {
		err := c.lock.acquire(ctx, c.o.Lock)
		if errors.Is(err, ErrLocked) && c.o.OnLocked != nil {
			c.o.OnLocked(err)
		}
		return err
	})
	if err != nil {
		return err
	}
	stopRefreshing := c.pacer.repeat(ctx, lockRefreshEvery, c.lock.refresh)
	if err := c.ledger.open(ctx, c.s, clusterID, c.o.Full); err != nil {
		stopRefreshing()
		return err
	}
	stopSaving := c.pacer.repeat(ctx, progressSaveEvery, c.saveProgress)
	c.stopChores = func() {
		stopSaving()
		stopRefreshing()
	}
	return nil
}

func (c *creation) saveProgress(ctx context.Context) error {
	return c.ledger.save(ctx, c.s, c.clusterID, clock.ToMs(c.o.Clock.Now()))
}

// plan returns two jobs for each partition of the cut, in the order of progress.LogKind.
func (c *creation) plan(taken *cut.Cut, reached milestones) []*job {
	previous, binding := c.reusableCopies(), ancestors(c.earlier, reached)
	stored, copies := c.ledger.snapshot()
	planner := planner{stored, c.o.Compress, int64(c.o.ChunkBytes)}
	var jobs []*job
	var expected int64
	for i := range taken.Partitions {
		for kind, now := range taken.Partitions[i].Logs {
			j := &job{partition: &taken.Partitions[i], kind: progress.LogKind(kind)}
			j.plans = planner.plans(now, earlierLog(copies[j.key()], j.partition, j.kind),
				earlierLog(previous[j.key()], j.partition, j.kind))
			if !c.o.AcceptRollback {
				j.fixed = fixedChunks(binding[j.key()].Logs[kind], now)
			}
			j.nextPlan()
			jobs, expected = append(jobs, j), expected+j.expected
		}
	}
	c.meter.expect(expected)
	return jobs
}

// commit writes the manifest, which makes the backup exist.
func (c *creation) commit(ctx context.Context, m *Manifest) error {
	data, err := encodeManifest(m)
	if err != nil {
		return err
	}
	if err := c.lock.check(ctx); err != nil {
		return err
	}
	if err := c.checkStored(ctx, m); err != nil {
		return err
	}
	if err := c.s.PutIfAbsent(ctx, manifestKey(m.ID), data); errors.Is(err, objectstore.ErrExists) {
		// A concurrent backup has the ID. Its cut may be newer, so a higher ID needs a new cut.
		c.newestID = m.ID
		return fmt.Errorf("%w: %w", errNeedsCut, err)
	} else if err != nil {
		return fmt.Errorf("store the manifest: %w", err)
	}
	c.result.Summary, c.result.Missing, c.result.Excluded = m.Summary, m.Missing(), m.ExcludedTopics
	if err := c.confirm(ctx, m); err != nil {
		return err
	}
	c.warn(c.pacer.cleanUp(ctx, func(ctx context.Context) error {
		return c.s.Put(ctx, receiptKey(m.ID), nil)
	}))
	return nil
}

// checkStored fails if a chunk has been lost, or found damaged, since the backup began.
func (c *creation) checkStored(ctx context.Context, m *Manifest) error {
	listed, err := listChunks(ctx, c.s)
	if err == nil {
		err = listed.trusted().check(m.Partitions)
	}
	if err != nil {
		return fmt.Errorf("check the stored chunks (another run stores bad ones again): %w", err)
	}
	return nil
}

// confirm covers a process that was frozen just before it wrote the manifest. If the lock still
// exists, every later prune sees the manifest. Otherwise a prune may have deleted chunks.
func (c *creation) confirm(ctx context.Context, m *Manifest) error {
	err := c.pacer.cleanUp(ctx, c.lock.check)
	if !errors.Is(err, ErrLockLost) {
		c.warn(err)
		return nil
	}
	// A backup that has all its chunks must stay: a prune may have kept it as the only one.
	if errors.Is(CheckChunks(ctx, c.s, m.Partitions), ErrMissing) {
		return errors.Join(err, c.s.Delete(ctx, manifestKey(m.ID)))
	}
	return fmt.Errorf("backup %s may be incomplete: %w", m.ID, err)
}

// call makes one request to the server. A server that does not respond counts as unavailable.
func (c *creation) call(ctx context.Context, f func(context.Context) error) error {
	limit := c.o.Timeout / 2
	timedOut, err := c.pacer.within(ctx, limit, f)
	if err != nil && timedOut {
		return fmt.Errorf("%w: it has not responded within %v, probably because the cluster has no "+
			"quorum or a partition has no leader", cut.ErrUnavailable, limit)
	}
	return err
}

// charge returns the pause that the rate limit demands after a read.
func (c *creation) charge(bytes int) time.Duration {
	now := c.o.Clock.Elapsed()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.rate.charge(bytes, now)
}

// addStall returns how long a log has waited in vain, in all cuts. The time is kept by log, because
// new records in other logs would otherwise hide for ever that one log cannot be read.
func (c *creation) addStall(j *job, d time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := logKey{j.key(), j.kind}
	c.mu.stalls[key] += d
	return c.mu.stalls[key]
}

func (c *creation) clearStall(j *job) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.stalls, logKey{j.key(), j.kind})
}

// outline returns the manifest of a cut without its logs.
func outline(taken *cut.Cut, id string) *Manifest {
	m := &Manifest{
		Metadata: taken.Metadata, TopicDefaults: taken.TopicDefaults,
		ID: id, ClusterID: taken.ClusterID, TakenAt: taken.TakenAt, PartitionCount: len(taken.Partitions),
	}
	for _, p := range taken.Partitions {
		if p.Index == 0 {
			m.Topics++
		}
		if p.IsMissing {
			m.MissingPartitions++
		}
		m.Partitions = append(m.Partitions, Partition{
			Topic: p.Topic, TopicID: p.TopicID, Index: p.Index, IsMissing: p.IsMissing,
			Producers: p.Producers,
		})
	}
	return m
}

// fill adds the logs of the finished jobs to an outline.
func (m *Manifest) fill(jobs []*job, earlier []*Manifest) {
	for i, j := range jobs {
		l := j.log
		l.Generation = ""
		m.Partitions[i/len(logNames)].Logs[j.kind] = l
	}
	isKnown := map[string]bool{}
	for _, old := range earlier {
		for _, c := range chunksOf(old.Partitions) {
			isKnown[c.SHA256] = true
		}
	}
	for _, c := range chunksOf(m.Partitions) {
		m.ObjectBytes += c.objectBytes()
		m.Bytes += c.Bytes
		if !isKnown[c.SHA256] {
			m.NewBytes += c.Bytes
			isKnown[c.SHA256] = true
		}
	}
	if m.ObjectBytes == m.Bytes {
		m.ObjectBytes = 0
	}
}
