package api

import (
	"strconv"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// clusterConfigs are the broker configs that a single node lacks, or has otherwise.
func (s *Service) clusterConfigs() []BrokerConfig {
	v := s.view()
	if v == nil {
		return nil
	}
	rack := ""
	if own := v.Broker(v.Self); own != nil {
		rack = own.Rack
	}
	copies := func(name, of string) BrokerConfig {
		return BrokerConfig{
			Name: name, Type: metadata.ConfigInt, Value: strconv.Itoa(v.DefaultCopies()),
			Doc: "The replicas of " + of + ": 1, and 3 as soon as there are three brokers.",
		}
	}
	return []BrokerConfig{
		{
			Name: "broker.rack", Type: metadata.ConfigString, Value: rack, Set: rack != "",
			Doc: "The rack of this broker (--rack).",
		},
		copies("default.replication.factor", "a topic that does not say"),
		copies("offsets.topic.replication.factor", "__consumer_offsets"),
		copies("transaction.state.log.replication.factor", "__transaction_state"),
		{
			Name: "auto.leader.rebalance.enable", Type: metadata.ConfigBoolean, Value: "true",
			Doc: "The lead returns to a partition's first replica by itself.",
		},
		{
			Name: "replica.lag.time.max.ms", Type: metadata.ConfigLong,
			Value: strconv.FormatInt(cluster.LagMax.Milliseconds(), 10),
			Doc:   "How long a replica that is heard may be behind, and count as in sync.",
		},
	}
}

const noThrottle = "Accepted without effect: copies are not held to a rate."

// clusterDocs stand for those of the metadata's table that speak of a single node.
var clusterDocs = map[string]string{
	metadata.ConfigMinInsyncReplicas: "How many in-sync replicas a write with acks=all needs, at" +
		" most as many as the partition has. Every write needs a majority, whatever this says.",
	metadata.ConfigUncleanElection: "Whether a replica that is not in sync may lead. Accepted" +
		" without effect: only a majority elects.",
	"follower.replication.throttled.replicas": noThrottle,
	"leader.replication.throttled.replicas":   noThrottle,
}

func (s *Service) docOf(def *metadata.ConfigDef) string {
	if doc, ok := clusterDocs[def.Name]; ok && s.o.Cluster != nil {
		return doc
	}
	return def.Doc
}
