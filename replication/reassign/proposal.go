package reassign

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// ErrStale means that a Proposal no longer fits the cluster. Nothing was changed.
var ErrStale = errors.New("the brokers or the partitions have changed since the plan was shown")

// Proposal has the moves of a dry run, for Confirm. Planning again would not do: a plan depends on
// sizes and traffic, so a busy cluster rarely gets the same one twice.
type Proposal struct {
	Basis uint64         `json:"Basis"` // see basisOf
	Moves []ProposedMove `json:"Moves"`
}

// ProposedMove has the fields of a placement.Move that the cluster does not determine.
type ProposedMove struct {
	Group      uint32   `json:"Group"`
	Partitions []uint64 `json:"Partitions"`
	To         []int32  `json:"To"`
}

// Confirm is like Remove, or without brokers like Balance, but starts the moves of its dry run.
func (s *Service) Confirm(ctx context.Context, brokers []int32, shown *Proposal) (*Plan, error) {
	r := balance()
	if len(brokers) > 0 {
		r = s.removal(brokers)
	}
	planAgain := r.plan
	r.plan = func(d *draft) ([]placement.Move, *metadata.Operation, error) {
		if _, same, err := planAgain(d); same != nil || err != nil {
			return nil, same, err
		}
		moves, err := shown.movesIn(d)
		return moves, nil, err
	}
	return s.start(ctx, r)
}

func propose(c placement.Cluster, moves []placement.Move) *Proposal {
	p := new(Proposal)
	for _, m := range moves {
		p.Moves = append(p.Moves, ProposedMove{m.Group, m.Partitions, m.To})
	}
	p.Basis = basisOf(c, p.Moves)
	return p
}

// basisOf hashes moves, and the planner's picture without its measurements.
func basisOf(c placement.Cluster, moves []ProposedMove) uint64 {
	h := fnv.New64a()
	fmt.Fprint(h, moves, c.Brokers, c.Others, c.NoLeaders)
	for _, g := range c.Groups {
		fmt.Fprintln(h, g.ID, g.Members, g.ReplicationFactor)
		for _, p := range g.Partitions {
			fmt.Fprintln(h, p.Number)
		}
	}
	return h.Sum64()
}

// movesIn returns the moves with today's sizes. They come from a client, so it checks them.
func (p *Proposal) movesIn(d *draft) (moves []placement.Move, _ error) {
	if p.Basis != basisOf(d.cluster, p.Moves) {
		return nil, ErrStale
	}
	for _, m := range p.Moves {
		id := metadata.ReplicaGroupID(m.Group)
		g := d.image.ReplicaGroup(id)
		if g == nil || id == metadata.MetadataGroup || checkBrokers(d.image, m.To, ErrStale) != nil {
			return nil, ErrStale
		}
		moves = append(moves, placement.Move{
			Group: m.Group, Partitions: m.Partitions, From: g.Nodes(), To: m.To,
			ReplicationFactor: g.ReplicationFactor,
		})
	}
	isMoved := map[metadata.PartitionNumber]bool{}
	for i, numbers := range d.partitionsOf(moves) {
		m := &moves[i]
		for _, number := range numbers {
			_, isInGroup := slices.BinarySearch(d.partitions[metadata.ReplicaGroupID(m.Group)], number)
			if !isInGroup || isMoved[number] {
				return nil, ErrStale
			}
			isMoved[number] = true
			m.Bytes += d.sizes[number].Bytes
		}
		m.Bytes *= int64(len(without(m.To, m.From)))
	}
	return moves, nil
}
