package api

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A broker's image may be a moment older than what another broker has told the client. Where the
// leader of a partition is asked, clients expect that and ask again. Of a coordinator or a
// controller many take "no such topic" for final.

// catchUp waits until the image has all changes that any broker has answered.
func (s *Service) catchUp(ctx context.Context) error {
	if s.o.Cluster == nil {
		return nil
	}
	return orOverdue(ctx, s.o.Cluster.Sync(ctx))
}

var errOverdue = refuse(kerr.RequestTimedOut, "the brokers have not answered within the request's"+
	" timeout; a change may be made all the same. Start those that are down, or allow more time")

// within returns a context that ends with the timeout of an admin request. A single node waits for
// nobody, so it finishes what it has begun; and clients that send no timeout still want an answer.
func (s *Service) within(ctx context.Context, ms int32) (context.Context, context.CancelFunc) {
	if s.o.Cluster == nil || ms <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, time.Duration(ms)*time.Millisecond, errOverdue)
}

// orOverdue gives a sentence to the error of a wait that the request's timeout has ended.
func orOverdue(ctx context.Context, err error) error {
	if errors.Is(err, context.DeadlineExceeded) && errors.Is(context.Cause(ctx), errOverdue) {
		return errOverdue
	}
	return err
}

// finder looks up the topics of one request. It catches up, once, before it says that one is
// missing.
type finder struct {
	s        *Service
	ctx      context.Context
	image    Image
	hasTried bool
	failed   error
}

func (s *Service) newFinder(ctx context.Context) finder {
	return finder{s: s, ctx: ctx, image: s.o.Replicas.Image(), hasTried: s.o.Cluster == nil}
}

// find is findTopic for who needs the partitions up to an index. The topic may still have fewer.
func (f *finder) find(byID bool, name string, id [16]byte, last int32) (*metadata.Topic, error) {
	topic, err := findTopic(f.image, byID, name, id)
	if err == nil && int(last) < len(topic.Partitions) {
		return topic, nil
	}
	if !f.hasTried {
		f.hasTried, f.failed = true, f.s.catchUp(f.ctx)
		f.image = f.s.o.Replicas.Image()
		topic, err = findTopic(f.image, byID, name, id)
	}
	if f.failed != nil {
		return nil, f.failed
	}
	return topic, err
}

// findAtCoordinator is find with errors that the clients of a coordinator repeat.
func (f *finder) findAtCoordinator(
	byID bool, name string, id [16]byte, last int32,
) (*metadata.Topic, error) {
	if !f.hasTried && f.s.view().Controller() == cluster.NoNode {
		// Heartbeats on the same connection would wait, too.
		f.hasTried, f.failed = true, cluster.ErrNoMajority
	}
	topic, err := f.find(byID, name, id, last)
	if err != nil && errors.Is(err, f.failed) {
		return nil, notYet(err)
	}
	return topic, err
}

// notYet is the refusal of a coordinator that needs the metadata's majority, and has none.
func notYet(cause error) error {
	return fmt.Errorf("%w: %v", groups.ErrCoordinatorLoading, cause.Error())
}

// checkShards refuses a list that would lack what is on its way here. Clients add up the lists of
// all brokers that run, and cannot tell that a part is in none.
func (s *Service) checkShards(ofTransactions bool) error {
	if s.o.Cluster != nil && s.o.Cluster.AwaitsShards(ofTransactions) {
		return fmt.Errorf("%w: partitions are changing their leader", groups.ErrCoordinatorLoading)
	}
	return nil
}

// lastIndex returns the highest index of some partitions; -1 of none.
func lastIndex[P any](partitions []P, index func(*P) int32) int32 {
	last := int32(-1)
	for i := range partitions {
		last = max(last, index(&partitions[i]))
	}
	return last
}

// findEach returns a topic, and for each of some partitions why it is not there.
func (f *finder) findEach(name string, indexes []int32) (*metadata.Topic, []error) {
	topic, err := f.find(false, name, [16]byte{}, lastIndex(indexes, itself))
	errs := make([]error, len(indexes))
	for i, index := range indexes {
		if errs[i] = err; err == nil || errors.Is(err, errUnknownTopic) {
			errs[i] = findPartition(topic, name, index)
		}
	}
	return topic, errs
}
