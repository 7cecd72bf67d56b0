package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Abroad reaches the partitions of a topic that are in other groups, at their leaders. Each call
// ends within seconds, and may be repeated.
type Abroad interface {
	// Has says whether a partition is one of them, or one that this node has not heard of yet.
	Has(index int32) bool
	// Look is Siblings.Answer in each of those groups.
	Look(ctx context.Context, l *names.Look) ([]*names.Found, error)
	// Obey is Partition.Obey in some of them.
	Obey(ctx context.Context, commands map[int32][]staging.Command) error
	// Release is Partition.ReleaseBefore.
	Release(producer batch.ProducerID, at staging.Elsewhere) error
}

// NewGroupSiblings is NewSiblings for a group. Its batches always lock their names: other groups
// may hear first that the topic has grown.
func NewGroupSiblings() *Siblings {
	n := NewSiblings()
	_ = n.solo.End(context.Background()) // Nobody has entered.
	return n
}

// SetAbroad comes before Set.
func (n *Siblings) SetAbroad(a Abroad) { n.abroad.Store(&a) }

func (n *Siblings) isAbroad(index int32) bool {
	a := n.abroad.Load()
	return a != nil && (*a).Has(index)
}

// lockEverywhere locks the names of a batch, and returns what other groups have under them. With an
// error nothing is locked.
func (p *Partition) lockEverywhere(
	ctx context.Context, b batch.Batch, how *produced, all []names.Name,
) ([]*names.Found, error) {
	for {
		if !p.siblings.locks.Lock(ctx, p.index, all, p.ended) {
			return nil, p.ending(ctx)
		}
		found, err := p.lookAbroad(ctx, b, how, names.Locked)
		if err == nil {
			return found, nil
		}
		p.siblings.locks.Unlock(all)
		if errors.Is(err, names.ErrBusy) {
			_, err = p.lookAbroad(ctx, b, how, names.Waiting)
		}
		if err != nil {
			return nil, err
		}
	}
}

// lookAbroad asks the other groups, if there are any.
func (p *Partition) lookAbroad(
	ctx context.Context, b batch.Batch, how *produced, manner names.Manner,
) ([]*names.Found, error) {
	l := &names.Look{
		Manner: manner, Header: b[:batch.HeaderBytes], IsTxnStaged: how.txnStaged,
		Taken: how.names.Taken, Cancelled: how.names.Cancelled,
	}
	if how.ids != nil {
		l.MessageIDs = how.ids.IDs()
	}
	return p.sendLook(ctx, l)
}

func (p *Partition) sendLook(ctx context.Context, l *names.Look) ([]*names.Found, error) {
	a := p.siblings.abroad.Load()
	if a == nil {
		return nil, nil
	}
	found, err := (*a).Look(ctx, l)
	if err == nil || errors.Is(err, names.ErrBusy) || errors.Is(err, ErrMessageIDClaimed) {
		return found, err
	}
	// Not the other one's error, for which a client would leave this partition.
	return nil, fmt.Errorf("%w: other partitions of topic %s may have one of the names, and do not"+
		" answer now (%v); send the batch again", ErrNotEnoughReplicas, p.topic, err.Error())
}

// takeFound adds what other groups have to what was found at home.
func (how *produced) takeFound(all []*names.Found) {
	if len(all) == 0 {
		return
	}
	n, ids := &how.names, how.names.All()
	for _, f := range all {
		n.Elsewhere = withPlaces(n.Elsewhere, ids, f.Elsewhere)
		n.InTxn = withPlaces(n.InTxn, ids, f.InTxn)
		n.Unasked = append(n.Unasked, f.Unasked...)
		for _, i := range f.Duplicates {
			if how.ids != nil && uint(i) < uint(len(how.ids.IDs())) {
				how.ids.NoteAbroad(i)
			}
		}
	}
}

func withPlaces(
	byID map[string][]staging.Elsewhere, ids []string, more map[int][]staging.Elsewhere,
) map[string][]staging.Elsewhere {
	if byID == nil && len(more) > 0 {
		byID = map[string][]staging.Elsewhere{}
	}
	for i, places := range more {
		if uint(i) < uint(len(ids)) {
			byID[ids[i]] = slices.SortedFunc(slices.Values(slices.Concat(byID[ids[i]], places)),
				func(a, b staging.Elsewhere) int { return cmp.Compare(a.Partition, b.Partition) })
		}
	}
	return byID
}

// Answer answers the look of another group. With mayWait it waits for names that are locked here.
func (n *Siblings) Answer(ctx context.Context, l *names.Look, mayWait bool) (*names.Found, error) {
	parts := n.all()
	i := slices.IndexFunc(parts, func(p *Partition) bool { return p != nil })
	if i < 0 || len(l.Header) != batch.HeaderBytes {
		return nil, fmt.Errorf("%w: none of the topic is open here", ErrUnknownPartition)
	}
	// A leader that was replaced would not know what the next one has accepted.
	first := parts[i].In(parts[i].LeaderEpoch())
	for _, p := range parts {
		if p != nil && p.servesIn(first.epoch) != nil {
			return nil, p.notLeader()
		}
	}
	confirmation := first.p.group.Confirm()
	if l.Declared != nil {
		continued, err := respondToDeclared(ctx, parts, l.Declared)
		if err != nil {
			return nil, err
		}
		return &names.Found{Continued: continued}, first.await(ctx, confirmation)
	}
	how := &produced{cfg: first.p.config.Load(), txnStaged: l.IsTxnStaged}
	how.names.Taken, how.names.Cancelled = l.Taken, l.Cancelled
	if len(l.MessageIDs) > 0 {
		how.ids = dedup.NewQuestion(l.MessageIDs)
	}
	waits := mayWait || l.Manner == names.Waiting
	switch {
	case l.Manner == names.Unlocked, mutant.On(mutant.LookIgnoresLocks):
	case n.locks.Pass(ctx, how.allNames(), waits):
	case waits:
		return nil, ctx.Err()
	default:
		return nil, names.ErrBusy
	}
	if l.Manner == names.Waiting {
		return &names.Found{}, nil
	}
	// Partitions may have come while it waited for the names.
	if err := n.ask(ctx, batch.Batch(l.Header).ProducerID(), how, n.all(), nil); err != nil {
		return nil, err
	}
	if l.IsTxnStaged {
		findInTxn(l.Header, &how.names, n.all(), nil)
	}
	return how.found(), first.await(ctx, confirmation)
}

// found returns what a look has found. An id that the batch has twice stands there once.
func (how *produced) found() *names.Found {
	n := &how.names
	f := &names.Found{
		Elsewhere: map[int][]staging.Elsewhere{}, InTxn: map[int][]staging.Elsewhere{},
		Unasked: n.Unasked,
	}
	for i, id := range n.All() {
		if places, ok := n.Elsewhere[id]; ok {
			f.Elsewhere[i] = places
		}
		if places, ok := n.InTxn[id]; ok {
			f.InTxn[i] = places
		}
		delete(n.Elsewhere, id)
		delete(n.InTxn, id)
	}
	if how.ids != nil {
		f.Duplicates = how.ids.Abroad()
	}
	return f
}

// tellAbroad gives partitions of other groups their commands, and waits until those are committed.
func (p *Partition) tellAbroad(tells []staging.Tell) error {
	by := map[int32][]staging.Command{}
	for _, t := range tells {
		if p.siblings.isAbroad(t.Partition) {
			by[t.Partition] = append(by[t.Partition], t.Command)
		}
	}
	if len(by) == 0 {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if !p.node.Manual {
		// It ends with the leadership, which cannot be left while this one tells; or at the return.
		go func() {
			_, _ = p.await(ctx.Done(), func() bool { return false })
			cancel()
		}()
	}
	epoch := p.LeaderEpoch()
	err := (*p.siblings.abroad.Load()).Obey(ctx, by)
	return cmp.Or(p.leadsIn(epoch), p.unanswered(err))
}

func (p *Partition) releaseAbroad(producer batch.ProducerID, at staging.Elsewhere) error {
	return p.unanswered((*p.siblings.abroad.Load()).Release(producer, at))
}

// unanswered makes an error that passes of whatever another group has said.
func (p *Partition) unanswered(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: another partition of topic %s does not answer now: %v", ErrStorage, p.topic,
		err.Error())
}

// Obey takes commands that a partition of another group has caused, and waits for their commit.
func (p *Partition) Obey(ctx context.Context, commands []staging.Command) error {
	epoch := p.LeaderEpoch()
	for i := range commands {
		if c := &commands[i]; c.Verb < staging.VerbReplacedElsewhere ||
			c.Verb > staging.VerbCancelledElsewhere ||
			len(c.ID) > staging.CommandIDMax {
			return fmt.Errorf("%w: command %d is none that partitions give each other", batch.ErrInvalid, i)
		}
	}
	if p.stage.Load() == nil { // What the other one had seen was cut, or this one's is old.
		return p.In(epoch).Confirm(ctx)
	}
	end, err := p.obey(commands)
	if err == nil {
		err = p.settleStaging(end, ctx.Done())
	}
	return cmp.Or(err, p.leadsIn(epoch))
}

// ReleaseBefore stages what a transaction that commits has here before a position, for a batch of
// another group that follows it; and waits for the commit.
func (p *Partition) ReleaseBefore(
	ctx context.Context, producer batch.ProducerID, at staging.Elsewhere,
) error {
	l := p.In(p.LeaderEpoch())
	if err := p.releaseBefore(producer, at.Before, p.node.Clock.Elapsed(), ctx.Done()); err != nil {
		return err
	}
	return l.Confirm(ctx)
}
