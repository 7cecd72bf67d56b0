package server

import (
	"math"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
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

// quotaOf lets HTTP requests fill the same buckets as Kafka's.
func (s *Server) quotaOf(name string) httpapi.Quota {
	return func(principal, clientID string, amount int) time.Duration {
		all := s.replicas.Image().Quotas()
		if len(all) == 0 {
			return 0
		}
		client := quota.ClientOf(principal, clientID)
		return s.quotas.Record(all, name, client, float64(amount), s.quotas.Now())
	}
}

func (s *Server) fetchBurst(principal, clientID string) int {
	bytes, _ := quota.Burst(s.replicas.Image().Quotas(), metadata.QuotaFetched,
		quota.ClientOf(principal, clientID))
	return int(min(bytes, math.MaxInt32))
}

func (s *Server) mayDownload(topic string) bool {
	if t := s.replicas.Image().Topic(topic); t != nil {
		return t.Config.Remote.IsEnabled
	}
	return topic == "" && s.config.Remote.Location != ""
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
	sessions := s.shares.SessionsByUser()
	for principal, polls := range s.workers.PollsByUser() { // The limit applies to each kind.
		sessions[principal] = max(sessions[principal], polls)
	}
	add(metadata.QuotaShareSessions, sessions)
	return all
}
