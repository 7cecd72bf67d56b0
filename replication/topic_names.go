package replication

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// topicNames is what the partitions of a topic share, so that a name means the same in all of them
// whatever partition a client chooses for it.
type topicNames struct {
	locks *nameLocks
	// parts are the topic's partitions by their index, nil where one could not be opened. It is set
	// before any of them is served; a topic with one partition needs none of this.
	parts atomic.Pointer[[]*Partition]
	// missing is one that will be there as soon as there is space or a file handle for it; nil is the
	// usual. What it has under a name cannot be known yet.
	missing atomic.Pointer[OfflineError]
	solo    solo
	// steady has one while the topic is paused, resumed, or given partitions: those must have it, too.
	// It comes before admin, and its holder may wait for a full disk.
	steady chan struct{}
}

func newTopicNames() *topicNames {
	return &topicNames{
		locks: newNameLocks(), solo: solo{done: make(chan struct{})}, steady: make(chan struct{}, 1),
	}
}

// hold keeps the topic's pause and its number of partitions as they are, for others than the
// caller.
func (n *topicNames) hold(ctx context.Context) (release func(), err error) {
	select {
	case n.steady <- struct{}{}:
		return func() { <-n.steady }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for another change of the topic: %w", ctx.Err())
	}
}

// tryHold is Hold for who must not wait.
func (n *topicNames) tryHold() (release func(), ok bool) {
	select {
	case n.steady <- struct{}{}:
		return func() { <-n.steady }, true
	default:
		return nil, false
	}
}

// begin comes before anybody looks whether there are other partitions, for a batch that may have
// names; end when it is in its log.
func (n *topicNames) begin() (end func()) {
	if n.others() == nil && n.solo.enter() {
		return n.solo.leave
	}
	return func() {}
}

// set tells who the partitions are, by their index: nil where one could not be opened. missing is
// why one is not there that will come by itself, or nil.
func (n *topicNames) set(parts []*Partition, missing *OfflineError) {
	n.parts.Store(&parts)
	n.missing.Store(missing)
}

// endSolo has all batches lock their names from now on, as a second partition is about to come, and
// waits for those that are on their way without. The caller has called Hold.
func (n *topicNames) endSolo(ctx context.Context) error { return n.solo.end(ctx) }

// await returns an error that passes while a partition is missing that may have something under a
// name: it comes back by itself, and then delivers what was replaced or cancelled meanwhile.
func (n *topicNames) await() error {
	if missing := n.missing.Load(); missing != nil {
		return fmt.Errorf("%w: partition %s may have one of the names, and is not open yet: %w",
			ErrStorage, missing.Partition, missing.Err)
	}
	return nil
}

// others returns the partitions beside one; it is among them.
func (n *topicNames) others() []*Partition {
	if mutant.On(mutant.NamesByPartition) {
		return nil
	}
	if parts := n.parts.Load(); parts != nil && (len(*parts) > 1 || n.solo.isOver()) {
		return *parts
	}
	return nil
}

// batchNames are the names of a batch on its way to a log.
type batchNames struct {
	taken     []string // ids under which its records will wait
	cancelled []string
	// elsewhere says in which other partitions a record may wait under an id.
	elsewhere map[string][]timer.Elsewhere
	// held has the ids that its transaction has named before, with the other partitions in which.
	held    map[string][]timer.Elsewhere
	idle    []string // cancelled ids under which nothing waits
	unasked []int32  // partitions that are offline
}

// hashesOf returns what schedules know ids by.
func hashesOf(ids []string) []uint64 {
	hashes := make([]uint64, len(ids))
	for i, id := range ids {
		hashes[i] = timer.HashName(id)
	}
	return hashes
}

// all returns the ids that are taken or cancelled.
func (n *batchNames) all() []string {
	if len(n.cancelled) == 0 {
		return n.taken
	}
	return append(n.taken[:len(n.taken):len(n.taken)], n.cancelled...)
}

// placesOf is for timer.StagePlan.
func placesOf(byID map[string][]timer.Elsewhere) func(id string) []timer.Elsewhere {
	if len(byID) == 0 {
		return nil
	}
	return func(id string) []timer.Elsewhere { return byID[id] }
}

// withPlace adds a partition to the places of an id, once: a batch may have the id twice.
func withPlace(places []timer.Elsewhere, e timer.Elsewhere) []timer.Elsewhere {
	if len(places) > 0 && places[len(places)-1].Partition == e.Partition {
		return places
	}
	return append(places, e)
}

// scheduleNames reads which ids the records of a batch take and cancel.
func scheduleNames(r *batch.Reader, cfg *metadata.TopicConfig) (n batchNames, err error) {
	for {
		rec, ok, err := r.Next()
		if err != nil || !ok {
			return n, err
		}
		control, _, err := batch.ParseControl(rec, controlNames(cfg))
		if err != nil {
			return n, &batch.RecordError{Index: r.Index(), Err: err}
		}
		if control.ID != nil {
			n.taken = append(n.taken, string(control.ID))
		}
		if control.Cancel != nil {
			n.cancelled = append(n.cancelled, string(control.Cancel))
		}
	}
}

// stagedNames reads them from a staged batch.
func stagedNames(b batch.Batch) (n batchNames, err error) {
	err = timer.EachName(b, func(id []byte, cancels bool) {
		if cancels {
			n.cancelled = append(n.cancelled, string(id))
		} else {
			n.taken = append(n.taken, string(id))
		}
	})
	return n, err
}

// lockNames looks into the other partitions of the topic for what a batch names, and keeps them
// from accepting its names until release is called. It may wait, and read the disk: the caller
// holds no lock and no memory that another batch could wait for.
func (p *Partition) lockNames(
	ctx context.Context, b batch.Batch, how *produced,
) (release func(), err error) {
	release = func() {}
	names := how.topicNames()
	if len(names) == 0 {
		return release, nil
	}
	if p.names.others() != nil {
		if !p.names.locks.lock(ctx, p.index, names, p.ended) {
			return release, p.ending(ctx)
		}
		release = func() { p.names.locks.unlock(names) }
		// Partitions may have come while it waited for the names.
		err = p.askOthers(ctx, b.ProducerID(), how, p.names.others())
	}
	if how.held {
		p.findHeld(b, &how.names)
	}
	if err == nil {
		err = p.findIdle(&how.names)
	}
	if err != nil {
		release()
		return func() {}, err
	}
	return release, nil
}

// ending returns why a wait has ended.
func (p *Partition) ending(ctx context.Context) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return p.inService()
}

// topicNames returns all names of a batch.
func (how *produced) topicNames() []topicName {
	scheduled := how.names.all()
	n := len(scheduled)
	if how.ids != nil {
		n += len(how.ids.IDs())
	}
	if n == 0 {
		return nil
	}
	names := make([]topicName, 0, n)
	for _, id := range scheduled {
		names = append(names, topicName{scheduleName, id})
	}
	if how.ids != nil {
		for _, id := range how.ids.IDs() {
			names = append(names, topicName{messageName, id})
		}
	}
	return names
}

// askOthers finds out what the other partitions have under the names of a batch.
func (p *Partition) askOthers(
	ctx context.Context, producer batch.ProducerID, how *produced, others []*Partition,
) error {
	if err := p.names.await(); err != nil {
		return err
	}
	scheduled := how.names.all()
	if how.held {
		scheduled = how.names.cancelled // for the answer only: nothing ends before the commit
	}
	hashes := hashesOf(scheduled)
	for i, q := range others {
		if q == p {
			continue
		}
		if q == nil || q.closed.Load() {
			// To refuse names until an operator has come would take the whole topic offline.
			how.names.unasked = append(how.names.unasked, int32(i))
			continue
		}
		if len(scheduled) > 0 {
			if err := q.findNames(scheduled, hashes, &how.names); err != nil {
				return err
			}
		}
		if how.ids != nil {
			if err := q.findIDs(ctx, producer, how); err != nil {
				return err
			}
		}
	}
	return nil
}

// findNames notes under which ids records may wait in this partition, for a batch of another one.
func (p *Partition) findNames(ids []string, hashes []uint64, n *batchNames) error {
	s := p.stage.Load()
	if s == nil {
		return nil
	}
	var before timer.Position
	err := s.schedule.NamesHere(ids, hashes, func(i int) {
		if n.elsewhere == nil {
			n.elsewhere = map[string][]timer.Elsewhere{}
		}
		if before == (timer.Position{}) {
			before = timer.Position{Epoch: p.epoch, Offset: s.log.End()}
		}
		here := timer.Elsewhere{Partition: p.index, Before: before}
		n.elsewhere[ids[i]] = withPlace(n.elsewhere[ids[i]], here)
	})
	return p.askFailed(err)
}

// askFailed sorts the error of a look into the index.
func (p *Partition) askFailed(err error) error {
	if err == nil {
		return nil
	}
	if !p.closed.Load() {
		p.scheduleFailed(err)
	}
	return p.scheduleError(err)
}

// findIDs finds out which message ids of another partition's batch count here. An original must be
// durable, and have had its effect on names, before a duplicate may be dropped.
func (p *Partition) findIDs(ctx context.Context, producer batch.ProducerID, how *produced) error {
	ttlMs := how.cfg.DedupTTLMs
	v, err := p.ids.AskAbroad(how.ids, producer, p.node.Clock.NowFor(delay(ttlMs)), ttlMs)
	if err != nil {
		return p.askFailed(err)
	}
	if v.Claimed != "" {
		return p.claimed(v.Claimed)
	}
	if err := p.awaitOriginals(ctx, v.Originals); err != nil {
		return err
	}
	return p.awaitTold(ctx, v.Originals[staging])
}

// claimed is the refusal of a message id that an open transaction has.
func (p *Partition) claimed(id string) error {
	return fmt.Errorf("%w: %q in partition %s; send the batch again, until that has ended",
		ErrMessageIDClaimed, id, p.Name())
}

// awaitOriginals waits until both logs are durable up to there.
func (p *Partition) awaitOriginals(ctx context.Context, ends dedup.Ends) error {
	for kind, end := range ends {
		if end == 0 || int64(end) <= p.hw[kind].Load() {
			continue
		}
		durable, err := p.awaitDurable(logKind(kind), p.logOf(logKind(kind)), end, ctx.Done())
		if err != nil {
			return err
		}
		if !durable {
			return p.ending(ctx)
		}
	}
	return nil
}

// findIdle notes which of the cancelled ids mean nothing in any partition.
func (p *Partition) findIdle(n *batchNames) error {
	if len(n.cancelled) == 0 {
		return nil
	}
	known := map[string]bool{}
	for _, id := range n.taken {
		known[id] = true
	}
	if s := p.stage.Load(); s != nil {
		err := s.schedule.NamesHere(n.cancelled, hashesOf(n.cancelled), func(i int) {
			known[n.cancelled[i]] = true
		})
		if err != nil {
			return p.askFailed(err)
		}
	}
	for _, id := range n.cancelled {
		if _, isHeld := n.held[id]; !isHeld && !known[id] && len(n.elsewhere[id]) == 0 {
			n.idle = append(n.idle, id)
		}
	}
	return nil
}
