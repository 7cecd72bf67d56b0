package partition

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// lockAndLookUp looks into the other partitions of the topic for what a batch names, and keeps them
// from accepting its names until release is called. It may wait, and read the disk: the caller
// holds no lock and no memory that another batch could wait for.
func (p *Partition) lockAndLookUp(
	ctx context.Context, b batch.Batch, how *produced,
) (release func(), err error) {
	release = func() {}
	all := how.allNames()
	if len(all) == 0 {
		return release, nil
	}
	var abroad []*names.Found
	if p.siblings.all() != nil {
		if abroad, err = p.lockEverywhere(ctx, b, how, all); err != nil {
			return release, err
		}
		release = func() { p.siblings.locks.Unlock(all) }
		// Partitions may have come while it waited for the names.
		err = p.askOthers(ctx, b.ProducerID(), how, p.siblings.all())
	}
	if how.txnStaged {
		p.findNamesInTxn(b, &how.names)
	}
	how.takeFound(abroad)
	if err == nil {
		err = p.findIdle(&how.names)
	}
	if err != nil {
		release()
		return func() {}, err
	}
	return release, nil
}

// allNames returns all names of a batch.
func (how *produced) allNames() []names.Name {
	scheduled := how.names.All()
	n := len(scheduled)
	if how.ids != nil {
		n += len(how.ids.IDs())
	}
	if n == 0 {
		return nil
	}
	all := make([]names.Name, 0, n)
	for _, id := range scheduled {
		all = append(all, names.Name{Kind: names.ScheduleID, ID: id})
	}
	if how.ids != nil {
		for _, id := range how.ids.IDs() {
			all = append(all, names.Name{Kind: names.MessageID, ID: id})
		}
	}
	return all
}

// askOthers finds out what the other partitions of its group have under the names of a batch.
func (p *Partition) askOthers(
	ctx context.Context, producer batch.ProducerID, how *produced, others []*Partition,
) error {
	return p.siblings.ask(ctx, producer, how, others, p)
}

// ask is askOthers for any asker, which is nil if it is of another group.
func (n *Siblings) ask(
	ctx context.Context, producer batch.ProducerID, how *produced, others []*Partition, p *Partition,
) error {
	if err := n.await(); err != nil {
		return err
	}
	scheduled := how.names.All()
	if how.txnStaged {
		scheduled = how.names.Cancelled // for the answer only: nothing ends before the commit
	}
	hashes := names.Hashes(scheduled)
	for i, q := range others {
		if q != nil && q == p || q == nil && n.isAbroad(int32(i)) {
			continue
		}
		if q == nil || q.closed.Load() {
			// To refuse names until an operator has come would take the whole topic offline.
			how.names.Unasked = append(how.names.Unasked, int32(i))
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
func (p *Partition) findNames(ids []string, hashes []uint64, n *names.Batch) error {
	s := p.stage.Load()
	if s == nil {
		return nil
	}
	var before entry.Position
	err := s.schedule.NamesHere(ids, hashes, func(i int) {
		if n.Elsewhere == nil {
			n.Elsewhere = map[string][]staging.Elsewhere{}
		}
		if before == (entry.Position{}) {
			before = entry.Position{Epoch: p.LeaderEpoch(), Offset: s.log.End()}
		}
		here := staging.Elsewhere{Partition: p.index, Before: before}
		n.Elsewhere[ids[i]] = names.WithPlace(n.Elsewhere[ids[i]], here)
	})
	return p.askFailed(err)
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
	return p.awaitTold(ctx, v.Originals[progress.Staging])
}

// claimed is the refusal of a message id that an open transaction has.
func (p *Partition) claimed(id string) error {
	return fmt.Errorf("%w: %q in partition %s; send the batch again, until that has ended",
		ErrMessageIDClaimed, id, p.Name())
}

// awaitOriginals waits until both logs are durable up to there.
func (p *Partition) awaitOriginals(ctx context.Context, ends dedup.Ends) error {
	for i, end := range ends {
		kind := progress.LogKind(i)
		if end == 0 || int64(end) <= p.hw[kind].Load() {
			continue
		}
		durable, err := p.awaitDurable(kind, p.logOf(kind), end, ctx.Done())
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
func (p *Partition) findIdle(n *names.Batch) error {
	if len(n.Cancelled) == 0 {
		return nil
	}
	known := map[string]bool{}
	for _, id := range n.Taken {
		known[id] = true
	}
	if s := p.stage.Load(); s != nil {
		err := s.schedule.NamesHere(n.Cancelled, names.Hashes(n.Cancelled), func(i int) {
			known[n.Cancelled[i]] = true
		})
		if err != nil {
			return p.askFailed(err)
		}
	}
	for _, id := range n.Cancelled {
		if _, isHeld := n.InTxn[id]; !isHeld && !known[id] && len(n.Elsewhere[id]) == 0 {
			n.Idle = append(n.Idle, id)
		}
	}
	return nil
}

// Siblings is what the partitions of a topic share, so that a name means the same in all of them
// whatever partition a client chooses for it. In a cluster each group has one of its own.
type Siblings struct {
	locks *names.Locks
	// parts are the topic's partitions by their index, nil where one could not be opened. It is set
	// before any of them is served; a topic with one partition needs none of this.
	parts atomic.Pointer[[]*Partition]
	// missing is one that will be there as soon as there is space or a file handle for it; nil is the
	// usual. What it has under a name cannot be known yet.
	missing atomic.Pointer[OfflineError]
	solo    *names.Solo
	// abroad are the partitions of other groups, which are nil in parts; nil on a single node.
	abroad atomic.Pointer[Abroad]
	// steady has one while the topic is paused, resumed, or given partitions: those must have it, too.
	// It comes before the node's admin, and its holder may wait for a full disk.
	steady chan struct{}
}

// NewSiblings returns those of a topic whose partitions are still to be opened: Set follows.
func NewSiblings() *Siblings {
	return &Siblings{
		locks: names.NewLocks(), solo: names.NewSolo(), steady: make(chan struct{}, 1),
	}
}

// Set tells who the partitions are, by their index: nil where one could not be opened. missing is
// why one is not there that will come by itself, or nil.
func (n *Siblings) Set(parts []*Partition, missing *OfflineError) {
	n.parts.Store(&parts)
	n.missing.Store(missing)
}

// Hold keeps the topic's pause and its number of partitions as they are, for others than the
// caller.
func (n *Siblings) Hold(ctx context.Context) (release func(), err error) {
	select {
	case n.steady <- struct{}{}:
		return func() { <-n.steady }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for another change of the topic: %w", ctx.Err())
	}
}

// TryHold is Hold for who must not wait.
func (n *Siblings) TryHold() (release func(), ok bool) {
	select {
	case n.steady <- struct{}{}:
		return func() { <-n.steady }, true
	default:
		return nil, false
	}
}

// EndSolo has all batches lock their names from now on, as a second partition is about to come, and
// waits for those that are on their way without. The caller has called Hold.
func (n *Siblings) EndSolo(ctx context.Context) error { return n.solo.End(ctx) }

// begin comes before anybody looks whether there are other partitions, for a batch that may have
// names; end when it is in its log.
func (n *Siblings) begin() (end func()) {
	if n.all() == nil && n.solo.Enter() {
		return n.solo.Leave
	}
	return func() {}
}

// await returns an error that passes while a partition is missing that may have something under a
// name: it comes back by itself, and then delivers what was replaced or cancelled meanwhile.
func (n *Siblings) await() error {
	if missing := n.missing.Load(); missing != nil {
		return fmt.Errorf("%w: partition %s may have one of the names, and is not open yet: %w",
			ErrStorage, missing.Partition, missing.Err)
	}
	return nil
}

// all returns the topic's partitions, or nil while there is only one and nobody else to ask.
func (n *Siblings) all() []*Partition {
	if mutant.On(mutant.NamesByPartition) {
		return nil
	}
	if parts := n.parts.Load(); parts != nil && (len(*parts) > 1 || n.solo.IsOver()) {
		return *parts
	}
	return nil
}
