package api

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A broker's metadata image can briefly lag the metadata that a client got from another broker.
// Clients expect that from a partition leader and retry. Many of them, however, treat an
// unknown-topic error from a coordinator or controller as fatal, so those APIs catch up with the
// metadata first.

// catchUp waits until the local image has every metadata change that any broker has acknowledged.
func (s *Service) catchUp(ctx context.Context) error {
	if s.o.Cluster == nil {
		return nil
	}
	return explainTimeout(ctx, s.o.Cluster.Sync(ctx))
}

// recentViewWaitMax limits the wait of recentView for a metadata leader that does not respond.
const recentViewWaitMax = 2 * time.Second

// recentView is for requests that should see every acknowledged metadata change, but must also work
// without a quorum. It tries to catch up, and returns the current view, or nil on a single node.
func (s *Service) recentView(ctx context.Context) *topology.View {
	if v := s.view(); v == nil || v.Controller() == topology.NoNode {
		return v
	}
	ctx, cancel := context.WithTimeout(ctx, recentViewWaitMax)
	defer cancel()
	if s.catchUp(ctx) == nil {
		version := s.o.Replicas.Image().Version()
		// After a timeout, an older view has to do.
		_ = s.awaitView(ctx, func(v *topology.View) bool { return v.Image.Version() >= version })
	}
	return s.view()
}

// awaitView waits until the view of the cluster satisfies isDone, or ctx ends.
func (s *Service) awaitView(ctx context.Context, isDone func(*topology.View) bool) error {
	for changed := s.o.Cluster.Changed(); !isDone(s.view()); changed = s.o.Cluster.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

var errAdminTimeout = refuse(kerr.RequestTimedOut, "other brokers did not respond within the "+
	"request's timeout; the change may still take effect. Start the brokers that are down, or "+
	"increase the timeout")

// withAdminTimeout applies the timeout of an admin request to ctx. A single node ignores the
// timeout and always completes the operation, because it waits for no other broker. A non-positive
// timeout is also ignored, because such clients still expect a result.
func (s *Service) withAdminTimeout(
	ctx context.Context, ms int32,
) (context.Context, context.CancelFunc) {
	if s.o.Cluster == nil || ms <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, time.Duration(ms)*time.Millisecond, errAdminTimeout)
}

// explainTimeout replaces err with errAdminTimeout if the request's timeout caused it.
func explainTimeout(ctx context.Context, err error) error {
	if errors.Is(err, context.DeadlineExceeded) && errors.Is(context.Cause(ctx), errAdminTimeout) {
		return errAdminTimeout
	}
	return err
}

// topicFinder looks up the topics of one request. Before it reports a topic as unknown, it catches
// up with the metadata, at most once per request.
type topicFinder struct {
	s        *Service
	ctx      context.Context
	image    Image
	hasTried bool
	syncErr  error
}

func (s *Service) newFinder(ctx context.Context) topicFinder {
	return topicFinder{s: s, ctx: ctx, image: s.o.Replicas.Image(), hasTried: s.o.Cluster == nil}
}

// find is like findTopic, but catches up if the topic or its partition with index last is unknown.
// The returned topic may still lack that partition.
func (f *topicFinder) find(
	byID bool, name string, id [16]byte, last int32,
) (*metadata.Topic, error) {
	topic, err := findTopic(f.image, byID, name, id)
	if err == nil && int(last) < len(topic.Partitions) {
		return topic, nil
	}
	if !f.hasTried {
		f.hasTried, f.syncErr = true, f.s.catchUp(f.ctx)
		f.image = f.s.o.Replicas.Image()
		topic, err = findTopic(f.image, byID, name, id)
	}
	if f.syncErr != nil {
		return nil, f.syncErr
	}
	return topic, err
}

// findAtCoordinator is like find, but reports a failure to catch up as a retriable coordinator
// error.
func (f *topicFinder) findAtCoordinator(
	byID bool, name string, id [16]byte, last int32,
) (*metadata.Topic, error) {
	if !f.hasTried && f.s.view().Controller() == topology.NoNode {
		// Do not wait for a metadata leader, because that would block heartbeats on this connection.
		f.hasTried, f.syncErr = true, cluster.ErrNoMetadataQuorum
	}
	topic, err := f.find(byID, name, id, last)
	if err != nil && errors.Is(err, f.syncErr) {
		return nil, coordinatorLoading(err)
	}
	return topic, err
}

// coordinatorLoading returns the retriable error for a coordinator that needs the metadata quorum
// and cannot reach it.
func coordinatorLoading(cause error) error {
	return fmt.Errorf("%w: %v", groups.ErrCoordinatorLoading, cause.Error())
}

// checkShards fails a list request while coordinator partitions may be moving to this broker.
// Clients merge the lists of all live brokers and could not detect the missing entries.
func (s *Service) checkShards(ofTransactions bool) error {
	if s.o.Cluster != nil && s.o.Cluster.AwaitsShards(ofTransactions) {
		return fmt.Errorf("%w: coordinator partitions are changing leaders", groups.ErrCoordinatorLoading)
	}
	return nil
}

// lastIndex returns the highest partition index, or -1 if partitions is empty.
func lastIndex[P any](partitions []P, index func(*P) int32) int32 {
	last := int32(-1)
	for i := range partitions {
		last = max(last, index(&partitions[i]))
	}
	return last
}

// findEach returns a topic and a lookup error, or nil, for each of the given partitions.
func (f *topicFinder) findEach(name string, indexes []int32) (*metadata.Topic, []error) {
	topic, err := f.find(false, name, [16]byte{}, lastIndex(indexes, identity))
	errs := make([]error, len(indexes))
	for i, index := range indexes {
		errs[i] = err
		if err == nil || errors.Is(err, errUnknownTopic) {
			errs[i] = findPartition(topic, name, index)
		}
	}
	return topic, errs
}
