package cutter

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/tier"
)

var readMethod = cluster.Method[cut.ReadRequest, cluster.Bulk]{
	Name: "read cut", Errors: wireErrors, Timeout: 30 * time.Second,
}

// Read implements cut.Source.
func (s *Service) Read(ctx context.Context, dst []byte, r cut.ReadRequest) ([]byte, error) {
	b := s.o.Peers.Broker()
	switch {
	case r.Broker == s.o.Node:
		return s.readLocal(ctx, dst, &r)
	case b == nil || !b.View().IsAlive(r.Broker):
		return dst, fmt.Errorf("%w: broker %d is down", cut.ErrGone, r.Broker)
	}
	bulk, err := readMethod.At(ctx, s.o.Peers, r.Broker, &r)
	if err != nil {
		return dst, asCutError(err)
	}
	defer bulk.Buffer.Release()
	return append(dst, bulk.Data...), nil
}

func (s *Service) serveRead(ctx context.Context, r *cut.ReadRequest) (cluster.Bulk, error) {
	buf := bufpool.Get(readBytes(r))
	buffer := bufpool.NewRef(buf)
	data, err := s.readLocal(ctx, buf[:0], r)
	if err != nil {
		buffer.Release()
		return cluster.Bulk{}, err
	}
	return cluster.Bulk{Data: data, Buffer: buffer}, nil
}

func readBytes(r *cut.ReadRequest) int { return min(max(r.MaxBytes, 1), cut.ReadBytesMax) }

func (s *Service) readLocal(ctx context.Context, dst []byte, r *cut.ReadRequest) ([]byte, error) {
	c := s.local.use(r.Cut)
	if c == nil {
		return dst, goneError(s.o.Node)
	}
	p := (*c.readable.Load())[partitionKey{r.TopicID, r.Index}]
	if p == nil || r.Log > progress.Staging || p.Logs[r.Log] == nil {
		return dst, fmt.Errorf("%w: node %d has no log %d of partition %d of topic ID %s in this cut",
			cut.ErrInvalid, s.o.Node, r.Log, r.Index, r.TopicID)
	}
	l := wholeLog{p, p.Logs[r.Log]}
	if r.From < l.start() || r.From >= l.local.End || r.After != nil && r.From == l.start() {
		return dst, fmt.Errorf("%w: cannot read partition %s from offset %d; the cut has %d up to %d",
			cut.ErrInvalid, p.Partition.Name(), r.From, l.start(), l.local.End)
	}
	err := checkContinues(ctx, l, r)
	if err == nil {
		dst, err = l.read(ctx, dst, r.From, readBytes(r))
	}
	switch {
	case err == nil || errors.Is(err, cut.ErrDiverged):
		return dst, err
	case errors.Is(err, tier.ErrUnavailable):
		return dst, remoteError(p, err)
	case errors.Is(err, log.ErrFrozenLost) || errors.Is(err, log.ErrCorrupt):
		// After corruption, a new cut can use another replica.
		return dst, fmt.Errorf("%w: %w", cut.ErrGone, p.ReadError(err))
	}
	return dst, asCutError(p.ReadError(err))
}

// checkContinues returns ErrDiverged unless the batch that ends at r.From is the expected one.
func checkContinues(ctx context.Context, l wholeLog, r *cut.ReadRequest) error {
	if r.After == nil {
		return nil
	}
	header, err := l.header(ctx, r.From-1)
	if err == nil && (header.LastOffset() != r.From-1 || cut.IDOf(header) != *r.After) {
		return fmt.Errorf("%w: it has another batch at offset %d", cut.ErrDiverged, r.From-1)
	}
	return err
}
