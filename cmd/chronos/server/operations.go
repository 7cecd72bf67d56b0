package server

import (
	"context"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
)

// progressTimeout limits how long a scrape waits for the sizes of other brokers' new replicas.
const progressTimeout = 500 * time.Millisecond

// operations returns the backend for drains, removals and moves. The server must be a broker.
func (s *Server) operations() *operations.Node {
	return &operations.Node{
		Broker: s.broker, Reassigner: s.replicas.Reassigner(), MinInSync: s.replicas.MinInSync,
	}
}

// operationsProgress returns the operations for the metrics.
func (s *Server) operationsProgress() []operations.Progress {
	ctx, cancel := context.WithTimeout(context.Background(), progressTimeout)
	defer cancel()
	list, _ := s.operations().List(ctx) // After a timeout, only the bytes of some copies are missing.
	return list.Operations
}
