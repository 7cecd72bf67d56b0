package api

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// clusterConfigs returns the broker configs that exist only in a cluster or have other values
// there.
func (s *Service) clusterConfigs() []BrokerConfig {
	v := s.view()
	if v == nil {
		return nil
	}
	rack := ""
	if own := v.Broker(v.Self); own != nil {
		rack = own.Rack
	}
	factorConfig := func(name, of string) BrokerConfig {
		return BrokerConfig{
			Name: name, Type: metadata.ConfigInt, Value: strconv.Itoa(v.DefaultReplicationFactor()),
			Doc: "The replication factor of " + of + ": 1, and 3 as soon as there are three brokers.",
		}
	}
	return []BrokerConfig{
		{
			Name: "broker.rack", Type: metadata.ConfigString, Value: rack, Set: rack != "",
			Doc: "The rack of this broker (--rack).",
		},
		factorConfig("default.replication.factor", "a topic created without one"),
		factorConfig("offsets.topic.replication.factor", "__consumer_offsets"),
		factorConfig("transaction.state.log.replication.factor", "__transaction_state"),
		{
			Name: "auto.leader.rebalance.enable", Type: metadata.ConfigBoolean, Value: "true",
			Doc: "Leadership returns to a partition's preferred replica automatically.",
		},
		{
			Name: "replica.lag.time.max.ms", Type: metadata.ConfigLong,
			Value: strconv.FormatInt(cluster.LagMax.Milliseconds(), 10),
			Doc:   "How long a reachable replica may lag and still be in the ISR.",
		},
	}
}

// showMinInSync sets the reported default of min.insync.replicas to match the replication factor.
// Kafka's tools compare the value only with the ISR size, so a single-replica topic that reported 2
// would always appear to be under its minimum ISR.
func showMinInSync(all []configEntry, factor int) {
	at := slices.IndexFunc(all,
		func(c configEntry) bool { return c.name == metadata.ConfigMinInsyncReplicas })
	if at < 0 || factor < replication.MinInSyncDefault {
		return
	}
	c, value := &all[at], strconv.Itoa(replication.MinInSyncDefault)
	if c.source == kmsg.ConfigSourceDefaultConfig {
		c.value = value
	}
	for i := range c.synonyms {
		if c.synonyms[i].source == kmsg.ConfigSourceDefaultConfig {
			c.synonyms[i].value = value
		}
	}
}

// withMinInSync applies showMinInSync to broker configs, using the default replication factor.
func (s *Service) withMinInSync(all []configEntry) []configEntry {
	if v := s.view(); v != nil {
		showMinInSync(all, v.DefaultReplicationFactor())
	}
	return all
}

// clusterDocs overrides the config descriptions in package metadata that assume a single node.
var clusterDocs = map[string]string{
	metadata.ConfigMinInsyncReplicas: "How many in-sync replicas (ISR) a write with " +
		"acks=all needs, capped at the replication factor. Every write needs a majority regardless of " +
		"this setting. The default is 2, or 1 for a topic with one replica.",
	metadata.ConfigUncleanElection: "Whether a replica outside the ISR may become " +
		"leader. Accepted without effect: an election always needs a quorum.",
}

func (s *Service) docOf(def *metadata.ConfigDef) string {
	if doc, ok := clusterDocs[def.Name]; ok && s.o.Cluster != nil {
		return doc
	}
	return def.Doc
}
