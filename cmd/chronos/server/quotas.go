package server

import (
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/metrics"
	"github.com/chronosdb/chronosdb/kafkaproto/quota"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file connects the quotas and limits of users with the components that have no access to
// them.

// deadLettersClientID is the client ID that quotas see for dead letters.
const deadLettersClientID = "dead-letters"

// chargeLetters implements queues.Options.ChargeLetters.
func (s *Server) chargeLetters(principal string, bytes int) time.Duration {
	return s.quotas.ChargeProduced(s.replicas.Image().Quotas(),
		quota.ClientOf(principal, deadLettersClientID), bytes)
}

func (s *Server) memoryLimitOf(principal string) int64 {
	return s.replicas.LimitOf(metadata.QuotaCoordinatorMemory, principal)
}

// userUsage returns what each user holds of the resources that can be limited.
func (s *Server) userUsage() (all []metrics.UserUsage) {
	add := func(key string, byUser map[string]int64) {
		for principal, used := range byUser {
			all = append(all, metrics.UserUsage{
				Quota: key, Principal: principal, Used: used, Limit: s.replicas.LimitOf(key, principal),
			})
		}
	}
	bytes := map[string]int64{}
	for principal, usage := range s.memory.Users() {
		bytes[principal] = usage.Total()
	}
	add(metadata.QuotaCoordinatorMemory, bytes)
	add(metadata.QuotaPartitions, s.replicas.Image().PartitionsByCreator())
	add(metadata.QuotaShareSessions, s.shares.SessionsByUser())
	return all
}
