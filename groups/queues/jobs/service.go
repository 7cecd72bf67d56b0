package jobs

import (
	"context"
	"errors"

	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/clock"
)

// ErrBadCursor means that a cursor is not from an earlier result. The other errors of this package
// are those of package queues.
var ErrBadCursor = errors.New(
	"the cursor is not valid; pass the next_cursor of the previous response")

// Service extends a queues.Node with the operations on jobs. It is safe for concurrent use, and has
// no goroutines that outlive a call.
type Service struct {
	*queues.Node
	o       queues.Options
	tallies tallies
	guard   guard
}

// New returns the service of a node, and registers its RPC handlers.
func New(node *queues.Node) *Service {
	n := &Service{Node: node, o: node.Options()}
	changeJobCall.Handle(node, n.handleChangeJob)
	changeJobsCall.Handle(node, n.handleChangeJobs)
	countCall.Handle(node, n.handleCount)
	expireCall.Handle(node, n.handleExpire)
	jobHistoriesCall.Handle(node, n.handleJobHistories)
	jobsCall.Handle(node, n.handleJobs)
	readCall.Handle(node, n.handleRead)
	redrivesCall.Handle(node, n.handleRedrives)
	retriesCall.Handle(node, n.handleRetries)
	storedJobsCall.Handle(node, n.handleStoredJobs)
	tidy := func(ctx context.Context, group, topic string, ids [][]byte) error {
		_, err := n.walkLetters(ctx, group, topic, letterWalk{ids: ids})
		if errors.Is(err, queues.ErrRefused) || errors.Is(err, share.ErrNotShareGroup) {
			return nil // Another attempt would not help.
		}
		return err
	}
	node.SetLetterUpkeep(queues.LetterUpkeep{
		Tidy: tidy, Pin: n.pinLetters, Keys: n.newLetterKeys, Since: n.lettersSince,
	})
	node.SetDeadJobGuard(n.guardDeadJobs)
	return n
}

func (n *Service) now() clock.UnixMs { return clock.ToMs(n.o.Replicas.Clock().Now()) }
