package server

import (
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// clusterConditions lists the health conditions that describe the cluster, and not the broker that
// reports them.
var clusterConditions = []string{
	leaderlessCondition, unwritableCondition, inSyncCondition, metadataCondition, restoreCondition,
	"brokers", "broker_disks", "addresses", "security_settings", "partitions", racksCondition,
	"share_dropped_jobs", "share_dead_letters", "share_unfinished_jobs", "share_retention",
	"share_progress", "share_key_order", "share_old_jobs", "share_workers", "share_repeated_jobs",
	topicRestoreCondition, slowDisksCondition, linksCondition,
}

// openOverview starts to record the traffic, and to serve this broker's part of the overview. It
// needs the health watcher.
func (s *Server) openOverview() {
	s.overview = overview.Open(overview.Options{
		Replicas: s.replicas, Clock: s.clock, Version: s.o.Version,
		KafkaAddr: s.advertised, KafkaProtocol: s.endpoints[0].Protocol.String(),
		Health: s.watcher.Latest, Unready: s.unready, Certificates: s.certificates,
		Check:       func() { s.watcher.Now() },
		IsOfCluster: func(name string) bool { return slices.Contains(clusterConditions, name) },
	})
}

// certificates returns, for each use of TLS, the certificate that expires first.
func (s *Server) certificates() (all []overview.Certificate) {
	add := func(use string, c *certs.State) {
		if c != nil {
			all = append(all,
				overview.Certificate{Use: use, Subject: c.Subject, ExpiresMs: c.Expires.UnixMilli()})
		}
	}
	add("Client connections", s.access.TLS.State())
	if s.peers != nil {
		add("Connections between brokers", s.peers.Certificates())
	}
	return all
}
