package intake

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// callTimeout limits the work of another broker. It is shorter than the timeout of an HTTP request.
const callTimeout = 15 * time.Second

// Service passes the requests of a client to the brokers of a partition. A request succeeds if it
// does on all those that are running, and they are a majority. It is safe for concurrent use.
type Service struct {
	disk  *Disk
	peers *cluster.Peers
	image func() *metadata.Image

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		// offers has the batches of the calls of Append that are in progress, by ticket.
		offers map[uint64]cluster.Bulk
	}
}

// request is sent to one broker of a partition.
type request[Q any] struct {
	// Version is that of metadata in which the topic is incoming.
	Version metadata.Version `json:"Version"`
	Body    Q                `json:"Body"`
}

// offer tells a broker where to fetch the batches of a piece. A request would have to encode them
// as text, whereas a response travels as raw bytes.
type offer struct {
	Piece  Piece  `json:"Piece"`
	Broker int32  `json:"Broker"`
	Ticket uint64 `json:"Ticket"` // 0 if there are no batches
}

var wireErrors = []cluster.WireError{
	{Name: "restore unavailable", Err: ErrUnavailable},
	{Name: "restore gone", Err: ErrGone},
	{Name: "restore invalid", Err: ErrInvalid},
	{Name: "restore lacks space", Err: ErrNoSpace},
}

var (
	appendMethod = cluster.Method[request[offer], batch.Offset]{
		Name: "append restored batches", Errors: wireErrors, Timeout: callTimeout,
	}
	fetchMethod = cluster.Method[uint64, cluster.Bulk]{
		Name: "fetch restored batches", Errors: wireErrors, Timeout: callTimeout,
	}
	completeMethod = cluster.Method[request[Completion], Outcome]{
		Name: "complete restored partition", Errors: wireErrors, Timeout: callTimeout,
	}
	filesMethod = cluster.Method[request[metadata.TopicID], topology.RestoredFiles]{
		Name: "list restored partitions", Errors: wireErrors, Timeout: callTimeout,
	}
)

// NewService returns the service of a node. Its broker must be open and not started.
// image returns the metadata that the node has applied.
func NewService(disk *Disk, peers *cluster.Peers, image func() *metadata.Image) *Service {
	s := &Service{disk: disk, peers: peers, image: image}
	s.mu.offers = map[uint64]cluster.Bulk{}
	serve(peers, appendMethod, s.appendOffered)
	serve(peers, completeMethod, disk.Complete)
	serve(peers, filesMethod, s.localFiles)
	fetchMethod.Handle(peers, s.serveOffer)
	return s
}

func serve[Q, A any](
	p *cluster.Peers, m cluster.Method[request[Q], A], handle func(context.Context, *Q) (A, error),
) {
	m.Handle(p, func(ctx context.Context, q *request[Q]) (response A, _ error) {
		if err := p.AwaitApplied(ctx, q.Version); err != nil {
			return response, err
		}
		return handle(ctx, &q.Body)
	})
}

// Incoming returns an incoming topic, or ErrGone.
func (s *Service) Incoming(ctx context.Context, id metadata.TopicID) (*metadata.Topic, error) {
	if s.image().IncomingByID(id) == nil { // Another broker may have just added it.
		if err := s.peers.Sync(ctx); err != nil {
			return nil, AsUnavailable(err)
		}
	}
	if t := s.image().IncomingByID(id); t != nil {
		return t, nil
	}
	return nil, goneError(id)
}

// running returns those of the nodes that can be asked.
func (s *Service) running(nodes []int32) []int32 {
	running, _ := s.peers.Running(cluster.WorkingDisk)
	return slices.DeleteFunc(running, func(node int32) bool { return !slices.Contains(nodes, node) })
}

// brokersOf returns the running brokers of a partition, if they are a majority.
func (s *Service) brokersOf(ctx context.Context, key partitionKey) ([]int32, error) {
	t, err := s.Incoming(ctx, key.topic)
	if err != nil {
		return nil, err
	}
	if key.index < 0 || int(key.index) >= len(t.Partitions) {
		return nil, fmt.Errorf("%w: topic %s has no partition %d", ErrInvalid, t.Name, key.index)
	}
	all := t.Partitions[key.index].Replicas
	nodes := s.running(all)
	if 2*len(nodes) <= len(all) {
		return nil, fmt.Errorf("%w: %d of the brokers %v of partition %d are running; start the others",
			ErrUnavailable, len(nodes), all, key.index)
	}
	return nodes, nil
}

// toAll returns the same request for each of the nodes.
func toAll[Q any](s *Service, nodes []int32, body Q) map[int32]*request[Q] {
	return cluster.ToAll(nodes, &request[Q]{s.image().Version(), body})
}

// AsUnavailable makes every failure that is not an error of this package retriable.
func AsUnavailable(err error) error {
	isOurs := func(kind cluster.WireError) bool { return errors.Is(err, kind.Err) }
	if err == nil || slices.ContainsFunc(wireErrors, isOurs) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}

// Append appends batches on the brokers of a partition, and returns the lowest of their end
// offsets. The client continues from there. Other brokers may retain batches.Buffer for a while.
func (s *Service) Append(ctx context.Context, p Piece, batches cluster.Bulk) (batch.Offset, error) {
	nodes, err := s.brokersOf(ctx, partitionKey{p.Topic, p.Index})
	if err != nil {
		return 0, err
	}
	o := offer{Piece: p, Broker: s.disk.o.Node}
	if len(batches.Data) > 0 {
		// A ticket is random, so that a late request cannot fetch the batches of another process.
		o.Ticket = rand.Uint64() | 1
		s.mu.Lock()
		s.mu.offers[o.Ticket] = batches
		s.mu.Unlock()
		defer s.withdraw(o.Ticket)
	}
	ends, err := appendMethod.Each(s.peers, toAll(s, nodes, o)).Responses(ctx)
	if err != nil {
		return 0, AsUnavailable(err)
	}
	return slices.Min(slices.Collect(maps.Values(ends))), nil
}

func (s *Service) withdraw(ticket uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.offers, ticket)
}

func (s *Service) serveOffer(_ context.Context, ticket *uint64) (cluster.Bulk, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	batches, ok := s.mu.offers[*ticket]
	if !ok {
		return batches, fmt.Errorf("%w: the request with these batches has ended", ErrUnavailable)
	}
	batches.Buffer.Retain()
	return batches, nil
}

func (s *Service) appendOffered(ctx context.Context, o *offer) (batch.Offset, error) {
	var batches cluster.Bulk
	if o.Ticket != 0 {
		var err error
		if batches, err = fetchMethod.At(ctx, s.peers, o.Broker, &o.Ticket); err != nil {
			return 0, err
		}
		defer batches.Buffer.Release()
	}
	return s.disk.Append(ctx, &o.Piece, batches.Data)
}

// NewBatches returns a buffer of the given size for Append. The caller releases it.
func NewBatches(size int) cluster.Bulk {
	data := bufpool.Get(size)
	return cluster.Bulk{Data: data, Buffer: bufpool.NewRef(data)}
}

// Complete completes a partition on its brokers, and returns the least advanced outcome.
func (s *Service) Complete(ctx context.Context, c Completion) (Outcome, error) {
	nodes, err := s.brokersOf(ctx, partitionKey{c.Topic, c.Index})
	if err != nil {
		return "", err
	}
	byNode, err := completeMethod.Each(s.peers, toAll(s, nodes, c)).Responses(ctx)
	outcomes, err := slices.Collect(maps.Values(byNode)), AsUnavailable(err)
	for _, worst := range []Outcome{Behind, Busy} {
		if slices.Contains(outcomes, worst) {
			return worst, err
		}
	}
	return Complete, err
}

// Survey returns the complete partitions of an incoming topic on each of its running brokers.
func (s *Service) Survey(
	ctx context.Context, t *metadata.Topic,
) (map[int32]topology.RestoredFiles, error) {
	var nodes []int32
	for i := range t.Partitions {
		nodes = append(nodes, t.Partitions[i].Replicas...)
	}
	reports, err := filesMethod.Each(s.peers, toAll(s, s.running(nodes), t.ID)).Responses(ctx)
	return reports, AsUnavailable(err)
}

func (s *Service) localFiles(
	_ context.Context, id *metadata.TopicID,
) (files topology.RestoredFiles, err error) {
	if b := s.peers.Broker(); b != nil {
		files.Disk = b.Disk()
	}
	files.Ends, err = s.disk.Completed(*id)
	return files, err
}
