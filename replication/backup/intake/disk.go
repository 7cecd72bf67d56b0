package intake

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// writersMax bounds the partitions with open files. At the bound, an idle one is closed.
	writersMax = 128
	// completionWait is how long a request waits for a completion, which may read a whole log.
	completionWait = 2 * time.Second
)

// DiskOptions gives a Disk access to its node.
type DiskOptions struct {
	Node    int32
	FS      vfs.FS
	DataDir string
	Clock   clock.Clock
	// Config returns a topic's effective config.
	Config func(*metadata.Topic) metadata.TopicConfig
	// Room returns the bytes that the disk may still take.
	Room func() int64
	// OnFailure receives a failed write or sync, after which the files cannot be trusted.
	OnFailure func(error)
}

// Disk owns the directories of the incoming partitions of one node. It is safe for concurrent use.
type Disk struct {
	o DiskOptions

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		incoming []*metadata.Topic // as of the last call of Follow
		writers  map[partitionKey]*writer
	}
	completions sync.WaitGroup
}

type partitionKey struct {
	topic metadata.TopicID
	index int32
}

// NewDisk returns a Disk that accepts no topic before the first call of Follow.
func NewDisk(o DiskOptions) *Disk {
	d := &Disk{o: o}
	d.mu.writers = map[partitionKey]*writer{}
	return d
}

// Follow sets the incoming topics. When it returns, the Disk has closed the files of all other
// topics, and will not touch them again. The node must call it before it opens the partitions of a
// published topic, or removes those of an aborted one. Calls must not overlap.
func (d *Disk) Follow(incoming []*metadata.Topic) {
	var ended []*writer
	d.mu.Lock()
	d.mu.incoming = incoming
	for key, w := range d.mu.writers {
		if d.topicLocked(key.topic) == nil {
			ended = append(ended, w)
		}
	}
	d.mu.Unlock()
	for _, w := range ended {
		w.cancel()
		w.turn <- struct{}{}
		d.retire(w)
	}
}

// Close closes all files, and waits for the work in progress.
func (d *Disk) Close() {
	d.Follow(nil)
	d.completions.Wait()
}

func (d *Disk) topicLocked(id metadata.TopicID) *metadata.Topic {
	at := slices.IndexFunc(d.mu.incoming, func(t *metadata.Topic) bool { return t.ID == id })
	if at < 0 {
		return nil
	}
	return d.mu.incoming[at]
}

// acquire returns the writer of a partition, and takes its turn.
func (d *Disk) acquire(ctx context.Context, key partitionKey) (*writer, error) {
	for { // It repeats only if another request has retired the writer.
		w, idle, err := d.writerOf(key)
		if idle != nil {
			d.retire(idle)
			continue
		}
		if err != nil {
			return nil, err
		}
		select {
		case w.turn <- struct{}{}:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: an earlier request is still writing partition %d", errBusy, key.index)
		}
		if !w.isRetired {
			return w, nil
		}
		<-w.turn
	}
}

var errBusy = fmt.Errorf("%w: the disk is busy", ErrUnavailable)

// writerOf finds or creates a writer. If there are too many, it returns an idle one instead, whose
// turn it has taken.
func (d *Disk) writerOf(key partitionKey) (w, idle *writer, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := d.topicLocked(key.topic)
	switch {
	case t == nil:
		return nil, nil, goneError(key.topic)
	case key.index < 0 || int(key.index) >= len(t.Partitions) ||
		!slices.Contains(t.Partitions[key.index].Replicas, d.o.Node):
		return nil, nil, fmt.Errorf("%w: node %d gets no partition %d of topic %s", ErrInvalid, d.o.Node,
			key.index, t.Name)
	case d.mu.writers[key] != nil:
		return d.mu.writers[key], nil, nil
	case len(d.mu.writers) < writersMax:
		w = &writer{o: &d.o, key: key, topic: t, dir: d.dirOf(key), turn: make(chan struct{}, 1)}
		w.ctx, w.cancel = context.WithCancel(context.Background())
		d.mu.writers[key] = w
		return w, nil, nil
	}
	for _, other := range d.mu.writers {
		select {
		case other.turn <- struct{}{}:
			return nil, other, nil
		default:
		}
	}
	return nil, nil, errBusy
}

func goneError(id metadata.TopicID) error {
	return fmt.Errorf("%w: another command has completed or aborted the restore with the topic ID %s",
		ErrGone, id)
}

func (d *Disk) dirOf(key partitionKey) string {
	return d.o.FS.PathJoin(d.o.DataDir, datadir.Topics, datadir.PartitionDir(key.topic, key.index))
}

// retire closes a writer whose turn the caller has, and ends that turn. The writer stays in the map
// until its files are closed, so that no other opens them.
func (d *Disk) retire(w *writer) {
	if !w.isRetired {
		_ = d.classify(w.closeLogs()) // The next writer recovers the logs.
		w.cancel()
		w.isRetired = true
		d.mu.Lock()
		delete(d.mu.writers, w.key)
		d.mu.Unlock()
	}
	<-w.turn
}

// release ends the turn of a request. A writer stays only while it has intact open logs.
func (d *Disk) release(w *writer, err error) {
	if err != nil || w.logs == [2]*log.Log{} {
		d.retire(w)
	} else {
		<-w.turn
	}
}

// Append appends those of the batches that the log lacks, and returns its end offset. That is below
// p.From if earlier batches are missing. The batches are durable only after Complete.
func (d *Disk) Append(ctx context.Context, p *Piece, batches []byte) (batch.Offset, error) {
	if p.Log > progress.Staging || min(p.First, p.GapsBelow) < 0 || p.From < p.First {
		return 0, fmt.Errorf("%w: log %d cannot begin at offset %d and continue at %d", ErrInvalid, p.Log,
			p.First, p.From)
	}
	w, err := d.acquire(ctx, partitionKey{p.Topic, p.Index})
	if err != nil {
		return 0, err
	}
	end, err := w.append(p, batches)
	d.release(w, err)
	return end, d.classify(err)
}

// Complete makes a partition's files durable and final. The work continues after Busy.
func (d *Disk) Complete(ctx context.Context, c *Completion) (Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, completionWait)
	defer cancel()
	w, err := d.acquire(ctx, partitionKey{c.Topic, c.Index})
	if errors.Is(err, errBusy) {
		return Busy, nil
	} else if err != nil {
		return "", err
	}
	if err := w.unreported; err != nil {
		d.retire(w)
		return "", err
	}
	done := make(chan result)
	// Follow cancels the work through the writer, and Close waits for the goroutine.
	d.completions.Go(func() {
		outcome, err := w.complete(c)
		r := result{outcome, d.classify(err)}
		select {
		case done <- r:
			d.release(w, err)
		case <-ctx.Done():
			w.unreported = r.err
			if err == nil {
				d.release(w, nil)
			} else {
				<-w.turn // The writer stays, so that the next request gets the error.
			}
		}
	})
	select {
	case r := <-done:
		return r.outcome, r.err
	case <-ctx.Done():
		return Busy, nil
	}
}

type result struct {
	outcome Outcome
	err     error
}

// Completed returns the end offsets of the complete partitions of an incoming topic, by index.
func (d *Disk) Completed(id metadata.TopicID) (map[int32][2]batch.Offset, error) {
	d.mu.Lock()
	t := d.topicLocked(id)
	d.mu.Unlock()
	if t == nil {
		return nil, goneError(id)
	}
	all := map[int32][2]batch.Offset{}
	for i := range int32(len(t.Partitions)) {
		if !slices.Contains(t.Partitions[i].Replicas, d.o.Node) {
			continue
		}
		ends, isComplete, err := completedEnds(d.o.FS, d.dirOf(partitionKey{id, i}))
		if err != nil {
			return nil, d.classify(err)
		}
		if isComplete {
			all[i] = ends
		}
	}
	return all, nil
}

// classify converts an error of the files to one of this package's.
func (d *Disk) classify(err error) error {
	switch {
	case err == nil, errors.Is(err, ErrInvalid), errors.Is(err, ErrNoSpace):
		return err
	case errors.Is(err, log.ErrFailed):
		// After a failed sync, the page cache may have batches that the disk lacks.
		d.o.OnFailure(err)
	case errors.Is(err, log.ErrBadBatch):
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	case errors.Is(err, log.ErrNoSpace), vfs.IsNoSpace(err):
		return noSpaceError(d.o.Node)
	case errors.Is(err, log.ErrCorrupt):
		return fmt.Errorf("%w: node %d: %w; check its disk, abort the restore, and begin again",
			ErrInvalid, d.o.Node, err)
	}
	return fmt.Errorf("%w: node %d: %w", ErrUnavailable, d.o.Node, err)
}

func noSpaceError(node int32) error {
	return fmt.Errorf("%w: the disk of node %d has filled up during the restore; free some space and "+
		"repeat the command, or abort the restore", ErrNoSpace, node)
}
