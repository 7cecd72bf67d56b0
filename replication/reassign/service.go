package reassign

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// A request that fails with one of these errors has changed nothing.
var (
	// ErrRefused means that the cluster cannot do what the request asks for.
	ErrRefused = errors.New("refused")
	// ErrOverlap means that a running operation moves some of the same replicas.
	ErrOverlap = errors.New("another operation is running")
	// ErrNothingRunning means that there is nothing to cancel.
	ErrNothingRunning = errors.New("nothing to cancel")
)

// Host gives access to the broker's local partitions.
type Host interface {
	Partition(id metadata.TopicID, index int32) (*partition.Partition, error)
}

// Service accepts requests on one broker, and steers all operations while that broker is the
// controller. It is safe for concurrent use.
type Service struct {
	broker *cluster.Broker
	host   Host
	clock  clock.Clock
	logger *zap.Logger
	// startedAt is when the counters of written bytes were zero.
	startedAt clock.UnixMs
	layouts   layoutCache
	speeds    speeds
}

// New returns the service of a broker that is open and has not been started.
func New(b *cluster.Broker, host Host, c clock.Clock, logger *zap.Logger) *Service {
	s := &Service{broker: b, host: host, clock: c, logger: logger, startedAt: clock.ToMs(c.Now())}
	sizesMethod.Serve(b, s.localSizes)
	b.SetSteering(func(image *metadata.Image, v *topology.View) []metadata.Command {
		return s.steer(image, v).commands
	})
	return s
}

func (s *Service) now() clock.UnixMs { return clock.ToMs(s.clock.Now()) }

// change commits the commands that plan returns for the latest image, and waits until the brokers
// have applied them, so that a client can ask any broker about its operation.
func (s *Service) change(
	ctx context.Context, plan func(image *metadata.Image) ([]metadata.Command, error),
) error {
	image, err := s.broker.Change(ctx, plan)
	if err != nil {
		return err
	}
	return s.broker.AwaitPropagation(ctx, image, image)
}

func setOperation(o metadata.Operation) metadata.Command {
	return metadata.Command{SetOperation: &metadata.SetOperation{Operation: o}}
}

func running(image *metadata.Image) []*metadata.Operation {
	return slices.DeleteFunc(slices.Clone(image.Operations()), func(o *metadata.Operation) bool {
		return !o.IsRunning()
	})
}

func overlapError(o *metadata.Operation, what string) error {
	return fmt.Errorf("%w: operation %d (%s) %s; wait for it with chronos cluster operations "+
		"--watch, or stop it with chronos cluster cancel %d", ErrOverlap, o.ID, o.Kind, what, o.ID)
}

// ended returns a copy of o that has ended. The copy keeps only the sizes of its unfinished moves.
func ended(o metadata.Operation, now clock.UnixMs, isCancelled bool) metadata.Operation {
	moves := make([]metadata.Move, len(o.Moves))
	for i, m := range o.Moves {
		moves[i] = metadata.Move{To: m.To, Bytes: m.Bytes}
	}
	o.Moves, o.EndedAt, o.IsCancelled = moves, max(now, o.StartedAt, 1), isCancelled
	return o
}

// Cancel ends a running operation, or all of them if id is 0. Finished moves stay as they are. The
// controller discards the replicas that were still being copied.
func (s *Service) Cancel(
	ctx context.Context, id metadata.OperationID,
) (cancelled []metadata.OperationID, _ error) {
	err := s.change(ctx, func(image *metadata.Image) (commands []metadata.Command, _ error) {
		cancelled = nil
		for _, o := range running(image) {
			if id == 0 || o.ID == id {
				cancelled = append(cancelled, o.ID)
				commands = append(commands, setOperation(ended(*o, s.now(), true)))
			}
		}
		switch {
		case len(commands) > 0:
			return commands, nil
		case id == 0:
			return nil, fmt.Errorf("%w: no operation is running", ErrNothingRunning)
		}
		return nil, fmt.Errorf("%w: operation %d is not running; chronos cluster operations lists the "+
			"operations", ErrNothingRunning, id)
	})
	if err != nil {
		return nil, err
	}
	return cancelled, nil
}
