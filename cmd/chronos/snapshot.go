package main

import "github.com/chronosdb/chronosdb/cmd/chronos/metrics"

// newExporter returns one over what the server has open.
func newExporter(s *server) *metrics.Exporter {
	return metrics.New(func() metrics.Snapshot {
		replicas, seen := s.replicas.Metrics(), s.watcher.Now()
		all := metrics.Snapshot{
			Node:    int32(s.config.NodeID),
			Address: advertisedFor(s.config.AdvertisedAddr, s.config.KafkaAddr, s.kafka.Addr()),
			Kafka:   s.kafka.Metrics(), Replicas: replicas, Groups: s.groups.Metrics(),
			Transactions: s.transactions.Metrics(), Memory: s.memory.Metrics(), Shares: s.shares.Metrics(),
			Offsets: metrics.CountOffsets(metrics.OffsetsOf(s.replicas), s.groups.EachGroup),
			Levels:  seen.Levels, Limits: seen.Limits, Disk: seen.Disk,
			Now: replicas.Clock.Server, ShareTallies: s.groups.ShareTallies(),
		}
		if s.broker != nil {
			all.Cluster, all.Peers = s.replicas.ClusterReport(), s.peers.Stats()
		}
		return all
	})
}
