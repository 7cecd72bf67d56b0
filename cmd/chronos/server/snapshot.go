package server

import (
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/metrics"
)

// newExporter returns the Prometheus exporter for the server's components, which must be open.
func newExporter(s *Server) *metrics.Exporter {
	stalls := s.replicas.StallTimer()
	sampler := health.NewSampler(func() metrics.Snapshot {
		replicas := s.replicas.Metrics()
		_, backlog := s.replicas.Backlog()
		return metrics.Snapshot{
			Node:    int32(s.config.NodeID),
			Address: s.advertised(),
			Kafka:   s.kafka.Metrics(), Replicas: replicas, Groups: s.coordinators.Groups.Metrics(),
			Transactions: s.coordinators.Transactions.Metrics(), Memory: s.memory.Metrics(),
			Shares: s.shares.Metrics(), Users: s.userUsage(),
			Offsets: metrics.CountOffsets(metrics.OffsetsOf(s.replicas), s.shares.EachGroup),
			Now:     replicas.Clock.Server, ShareStats: s.coordinators.Groups.ShareStats(),
			Queues: s.shares.Health(), Overdue: backlog.Overdue, Inputs: s.replicas.Inputs(),
			Runs: s.shares.RunStats(),
		}
	}, s.clock, stalls.Stalled)
	return metrics.New(func() metrics.Snapshot {
		all, seen := sampler.Get(), s.watcher.Now()
		all.Levels, all.Limits, all.Disk, all.Stall = seen.Levels, seen.Limits, seen.Disk, stalls.Stall()
		all.Reserve, all.DroppedLines = s.replicas.Disk(), s.o.LogQueue.Check().Dropped
		all.Security = metrics.Security{
			TLS: s.access.TLS.State(), Authentications: s.access.Authenticator.Stats(),
			Denials: s.access.Authorizer.Denials(), FailedHandshakes: s.web.FailedHandshakes(),
		}
		if last, ok := s.replicas.Cuts().Last(); ok {
			all.LastBackup = last.TakenAt
		}
		if s.broker != nil {
			all.Cluster, all.Peers = s.replicas.ClusterReport(), s.peers.Stats()
			all.Certificates, all.Operations = s.peers.Certificates(), s.operationsProgress()
		}
		return all
	})
}
