package cutter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// Options gives a Service access to its node.
type Options struct {
	Node    int32
	FS      vfs.FS
	DataDir string
	Clock   clock.Clock
	Logger  *zap.Logger
	Peers   *cluster.Peers // Its broker must be open and not started.
	Hold    *partition.CommitHold
	// Image returns the metadata whose partitions are open.
	Image func() *metadata.Image
	// TopicDefaults returns the startup defaults of topic configs.
	TopicDefaults func() map[string]string
	// Partition returns a local partition.
	Partition func(id metadata.TopicID, index int32) (*partition.Partition, error)
}

// Service serves the backups of one node. It is safe for concurrent use.
type Service struct {
	o     Options
	local *localCuts
	last  *lastBackup
}

var _ cut.Source = (*Service)(nil)

// New returns the service of a node. The caller must close it before it closes the partitions.
func New(o Options) *Service {
	s := &Service{o: o}
	s.local, s.last = &localCuts{o: &s.o}, openLastBackup(&s.o)
	holdMethod.Handle(o.Peers, s.local.hold)
	resumeMethod.Handle(o.Peers, s.local.resume)
	readMethod.Handle(o.Peers, s.serveRead)
	renewMethod.Handle(o.Peers, s.local.renew)
	releaseMethod.Handle(o.Peers, s.local.release)
	recordMethod.Handle(o.Peers, s.last.record)
	lastMethod.Handle(o.Peers, s.last.get)
	return s
}

// Close ends a hold, and releases all cuts of this node.
func (s *Service) Close() { s.local.close() }

var wireErrors = []cluster.WireError{
	{Name: "cut unavailable", Err: cut.ErrUnavailable},
	{Name: "cut gone", Err: cut.ErrGone},
	{Name: "cut diverged", Err: cut.ErrDiverged},
	{Name: "cut invalid", Err: cut.ErrInvalid},
}

// cutRequest names a cut.
type cutRequest struct {
	Cut cut.ID `json:"Cut"`
}

var (
	renewMethod   = cluster.Method[cutRequest, bool]{Name: "renew cut"}
	releaseMethod = cluster.Method[cutRequest, struct{}]{Name: "release cut"}
)

// Renew implements cut.Source. A broker that has lost the cut reports that to its readers.
func (s *Service) Renew(ctx context.Context, id cut.ID) error {
	calls := renewMethod.Each(s.o.Peers, toRunning(s, &cutRequest{id}))
	for _, r := range calls.WaitFor(ctx, optionalWait) {
		if mayHaveCut := r.Response || r.Err != nil; mayHaveCut {
			return ctx.Err()
		}
	}
	return goneError(s.o.Node)
}

// Release implements cut.Source. A broker that does not respond waits for the end of the lease.
func (s *Service) Release(ctx context.Context, id cut.ID) error {
	releaseMethod.Each(s.o.Peers, toRunning(s, &cutRequest{id})).WaitFor(ctx, optionalWait)
	return ctx.Err()
}

// optionalWait limits the wait for brokers whose responses are optional.
const optionalWait = time.Second

func toRunning[Q any](s *Service, req *Q) map[int32]*Q {
	nodes, _ := s.o.Peers.Running(cluster.Alive)
	return cluster.ToAll(nodes, req)
}

func (s *Service) running() time.Duration {
	_, running := s.o.Clock.Read()
	return running
}

func goneError(node int32) error {
	return fmt.Errorf("%w: node %d has restarted, or has released the cut", cut.ErrGone, node)
}

// asCutError makes every failure that is not an error of package cut retriable.
func asCutError(err error) error {
	if err == nil || slices.ContainsFunc(wireErrors, func(kind cluster.WireError) bool {
		return errors.Is(err, kind.Err)
	}) {
		return err
	}
	return fmt.Errorf("%w: %w", cut.ErrUnavailable, err)
}
