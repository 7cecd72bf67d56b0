package api

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication"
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

// showMinInSync gives min.insync.replicas the default that goes with so many replicas. Kafka's
// tools compare it with those in sync and nothing else: a topic with one replica that showed 2
// would count as below its minimum for ever.
func showMinInSync(all []shownConfig, copies int) {
	at := slices.IndexFunc(all,
		func(c shownConfig) bool { return c.name == metadata.ConfigMinInsyncReplicas })
	if at < 0 || copies < replication.MinInSyncDefault {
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

// withMinInSync returns configs of brokers with the minimum of a topic that says nothing.
func (s *Service) withMinInSync(all []shownConfig) []shownConfig {
	if v := s.view(); v != nil {
		showMinInSync(all, v.DefaultCopies())
	}
	return all
}

const noThrottle = "Accepted without effect: copies are not held to a rate."

// clusterDocs stand for those of the metadata's table that speak of a single node.
var clusterDocs = map[string]string{
	metadata.ConfigMinInsyncReplicas: "How many in-sync replicas a write with acks=all needs, at" +
		" most as many as the partition has. Every write needs a majority, whatever this says." +
		" The default is 2, and 1 for a topic with one replica.",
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
