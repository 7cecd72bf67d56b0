package pending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
)

const (
	// leaderPatience is how long a leader is waited for: an election takes less.
	leaderPatience = 4 * time.Second
	// workPatience is how long a leader may work on a question.
	workPatience = 15 * time.Second
)

var (
	// errAgain means that the broker that was asked is not the one to answer, or not yet.
	errAgain = errors.New("ask the leader again")
	// errFault is what nobody expects. Without a kind it would count as a call that was lost.
	errFault = errors.New("a broker has failed")

	// toldErrors keep their kind and their sentence on the way back from a leader.
	toldErrors = []cluster.WireError{
		{Name: "not pending", Err: ErrNotPending},
		{Name: "not a cursor of this server", Err: ErrBadCursor},
		{Name: "invalid filter of pending records", Err: ErrBadFilter},
		{Name: "due time is out of the topic's range", Err: ErrInvalidDue},
		{Name: "not served now", Err: ErrUnavailable},
		{Name: "ask the leader again", Err: errAgain},
		{Name: "a broker has failed", Err: errFault},
		{Name: "unknown topic", Err: metadata.ErrUnknownTopic},
		{Name: "unknown partition", Err: partition.ErrUnknownPartition},
		{Name: "not enough in-sync replicas", Err: partition.ErrNotEnoughReplicas},
		{Name: "context deadline exceeded", Err: context.DeadlineExceeded},
	}
)

// scope says which partitions a question is about.
type scope struct {
	Topic     string `json:"Topic"`     // empty: all
	Partition int32  `json:"Partition"` // -1: all
	From      int32  `json:"From"`      // the first index that counts
}

// each calls visit for those that an image has.
func (s scope) each(image *metadata.Image, visit func(t *metadata.Topic, index int32)) error {
	topics, err := topicsIn(image, s.Topic, s.Partition)
	for _, t := range topics {
		for i := max(s.From, 0); int(i) < len(t.Partitions); i++ {
			if s.Partition < 0 || i == s.Partition {
				visit(t, i)
			}
		}
	}
	return err
}

// question is for the leader of some groups, about their partitions in a scope.
type question[Q any] struct {
	Scope   scope                     `json:"Scope"`
	Version metadata.Version          `json:"Version"` // of the image by which the groups were chosen
	Groups  []metadata.ReplicaGroupID `json:"Groups"`
	What    Q                         `json:"What"`
}

// errand is something that each leader does with its own partitions.
type errand[Q, A any] struct {
	name string
	do   func(ctx context.Context, n *led, what Q) (A, error)
}

// effect is the answer to an errand that cannot be done twice.
type effect interface{ isDone() bool }

func (e errand[Q, A]) verb() cluster.Verb[question[Q], A] {
	return cluster.Verb[question[Q], A]{Name: e.name, Errors: toldErrors, Patience: workPatience}
}

// gather asks the leaders of all partitions in a scope. Each partition is in one answer. With an
// error, the answers are those that have come all the same.
func (e errand[Q, A]) gather(ctx context.Context, c *Cluster, s scope, what Q) ([]A, error) {
	g := gathering[Q, A]{errand: e, b: c.broker, question: question[Q]{Scope: s, What: what}}
	if g.plan(c.node.Image()) != nil { // Another broker may just have made it.
		if err := c.sync(ctx); err != nil {
			return nil, err
		}
		if err := g.plan(c.node.Image()); err != nil {
			return nil, err
		}
	}
	if err := c.broker.Retry(ctx, leaderPatience, func() bool { return g.round(ctx) }); err != nil {
		return g.answers, err
	}
	if g.err == nil && len(g.left) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(g.left)))
		g.err = fmt.Errorf("%w: partition %s has no leader that answers; chronos cluster status says"+
			" which brokers are missing", ErrUnavailable, g.left[first])
	}
	return g.answers, g.err
}

// gathering is one errand on its way.
type gathering[Q, A any] struct {
	errand[Q, A]
	b        *cluster.Broker
	question question[Q]
	left     map[metadata.ReplicaGroupID]string // without an answer; each with one of its partitions
	answers  []A
	err      error // the first that is final
	wasCut   bool  // a leader was asked, and what it has done is not known
}

func (g *gathering[Q, A]) plan(image *metadata.Image) error {
	g.question.Version, g.left = image.Version(), map[metadata.ReplicaGroupID]string{}
	return g.question.Scope.each(image, func(t *metadata.Topic, index int32) {
		if id := t.Partitions[index].Group; g.left[id] == "" {
			g.left[id] = fmt.Sprintf("%s-%d", t.Name, index)
		}
	})
}

// round asks for all that is left, and says whether another one would be in vain.
func (g *gathering[Q, A]) round(ctx context.Context) (isOver bool) {
	view, groups := g.b.View(), map[int32][]metadata.ReplicaGroupID{}
	for _, id := range slices.Sorted(maps.Keys(g.left)) {
		node := view.Leadership(id).Node
		groups[node] = append(groups[node], id)
	}
	nodes := slices.Sorted(maps.Keys(groups))
	calls := make([]*cluster.Call[A], len(nodes))
	for i, node := range nodes {
		q := g.question
		q.Groups = groups[node]
		calls[i] = g.verb().Begin(g.b, node, &q)
	}
	isOver = true
	for i, call := range calls {
		answer, err := call.Wait(ctx)
		asked := groups[nodes[i]]
		switch e, isEffect := any(answer).(effect); {
		case err == nil && isEffect && !e.isDone() && g.wasCut:
			g.err = fmt.Errorf("%w: the leader changed meanwhile, and the one before may have done it",
				ErrUnavailable)
		case err == nil:
			g.answers = append(g.answers, answer)
			for _, id := range asked {
				delete(g.left, id)
			}
		case errors.Is(err, errAgain), errors.Is(err, cluster.ErrUnanswered):
			g.wasCut = g.wasCut || nodes[i] != cluster.NoNode
			for _, id := range asked {
				isOver = isOver && view.IsStranded(id)
			}
		default:
			g.err = cmp.Or(g.err, err)
		}
	}
	return isOver || g.err != nil
}

// serve makes a broker do the errand for others, and for itself.
func (e errand[Q, A]) serve(c *Cluster) {
	e.verb().Serve(c.broker, func(ctx context.Context, q *question[Q]) (answer A, err error) {
		n, err := c.lead(ctx, q.Scope, q.Version, q.Groups)
		if err != nil {
			return answer, c.told(err)
		}
		answer, err = e.do(ctx, n, q.What)
		if !n.isDone && n.hasResigned() { // What it has read may be of another leader's time.
			err = errAgain
		}
		return answer, c.told(err)
	})
}

// told gives an error a kind that travels. Only that of errFault may name files.
func (c *Cluster) told(err error) error {
	is := func(kind error) bool { return errors.Is(err, kind) }
	matches := func(kind cluster.WireError) bool { return is(kind.Err) }
	switch {
	case err == nil, slices.ContainsFunc(toldErrors, matches):
		return err
	case is(partition.ErrNotLeader), is(partition.ErrOffline), is(partition.ErrClosed),
		is(timer.ErrClosed), is(context.Canceled):
		return errAgain
	case is(partition.ErrStorage), log.IsTransient(err):
		return fmt.Errorf("%w: broker %d has run out of disk space or file handles; its /health says"+
			" which", ErrUnavailable, c.broker.Node())
	default:
		return fmt.Errorf("%w: broker %d: %w", errFault, c.broker.Node(), err)
	}
}

// led is a Node that has only the partitions of one question, all of which it leads.
type led struct {
	Node
	image  *metadata.Image
	parts  map[metadata.PartitionNumber]*partition.Partition
	epochs map[*partition.Partition]batch.LeaderEpoch // of one partition of each group
	isDone bool                                       // an order is committed, whoever leads now
	atOnce int                                        // of them are paused together
}

// lead finds those partitions, and has each group confirm that this broker leads: one that was cut
// off would say of a record that it is not pending, which its successor has taken.
func (c *Cluster) lead(
	ctx context.Context, s scope, version metadata.Version, groups []metadata.ReplicaGroupID,
) (*led, error) {
	n := &led{
		Node: c.node, image: c.node.Image(), atOnce: c.pausesAtOnce,
		parts:  map[metadata.PartitionNumber]*partition.Partition{},
		epochs: map[*partition.Partition]batch.LeaderEpoch{},
	}
	if n.image.Version() < version {
		return nil, errAgain
	}
	var firsts []*partition.Partition
	isMissing, isSeen := false, map[metadata.ReplicaGroupID]bool{}
	err := s.each(n.image, func(t *metadata.Topic, index int32) {
		meta := &t.Partitions[index]
		if _, isAsked := slices.BinarySearch(groups, meta.Group); !isAsked {
			return
		}
		p, err := c.broker.Leading(t.ID, index)
		if isMissing = isMissing || err != nil; isMissing {
			return
		}
		if n.parts[meta.Number] = p; !isSeen[meta.Group] {
			isSeen[meta.Group], n.epochs[p], firsts = true, p.LeaderEpoch(), append(firsts, p)
		}
	})
	if isMissing {
		return nil, errAgain
	}
	for _, p := range firsts {
		if err == nil {
			err = p.In(n.epochs[p]).Confirm(ctx)
		}
	}
	return n, err
}

func (n *led) hasResigned() bool {
	for p, epoch := range n.epochs {
		if !p.Leads() || p.LeaderEpoch() != epoch {
			return true
		}
	}
	return false
}

// Image implements Node.
func (n *led) Image() *metadata.Image { return n.image }

// Partition implements Node.
func (n *led) Partition(id metadata.TopicID, index int32) (*partition.Partition, error) {
	if p := n.parts[n.image.TopicByID(id).Partitions[index].Number]; p != nil {
		return p, nil
	}
	return nil, partition.ErrNotLeader
}
