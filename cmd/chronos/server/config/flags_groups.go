package config

import (
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/producers"
)

func (c *Config) groupFlags() []setting {
	return slices.Concat([]setting{
		newFlag("coordinator-memory", flagvalue.Size(&c.Groups.Memory, 1<<20, 1<<40),
			"memory limit for groups, members, offsets and transactional IDs; new ones are rejected at "+
				"the limit").preset(memory.LimitDefault).config("chronos.coordinator.memory.bytes", asLong),
		newFlag("offsets-retention", wholeMinutes(&c.Groups.OffsetRetention),
			"how long committed offsets are kept after their group has become empty").
			preset(groups.OffsetRetentionDefault).config("offsets.retention.minutes", asInt),
		newFlag("offsets-retention-check-interval",
			flagvalue.Duration(&c.Groups.OffsetRetentionCheck, retentionMin, retentionMax),
			"interval between checks for expired offsets").
			preset(groups.OffsetRetentionCheckDefault).
			config("offsets.retention.check.interval.ms", asLong),
		newFlag("offset-metadata-max-bytes",
			flagvalue.Integer(&c.Groups.OffsetMetadataBytes, 1, offsetMetadataMax),
			"maximum size of the metadata in an offset commit").
			preset(groups.OffsetMetadataMaxBytesDefault).config("offset.metadata.max.bytes", asInt),
		newFlag("group-max-size", flagvalue.Integer(&c.Groups.MaxSize, 1, groupSizeMax),
			"maximum number of members in a classic group").
			preset(groups.GroupMaxSizeDefault).config("group.max.size", asInt),
		newFlag("group-max-session-timeout",
			flagvalue.Duration(&c.Groups.SessionTimeoutMax, time.Millisecond, wireTimeoutMax),
			"longest session.timeout.ms that a classic member may ask for").
			preset(groups.SessionTimeoutMaxDefault).config("group.max.session.timeout.ms", asInt),
		newFlag("group-min-session-timeout",
			flagvalue.Duration(&c.Groups.SessionTimeoutMin, time.Millisecond, wireTimeoutMax),
			"shortest session.timeout.ms that a classic member may ask for").
			preset(groups.SessionTimeoutMinDefault).config("group.min.session.timeout.ms", asInt),
		newFlag("group-initial-rebalance-delay",
			flagvalue.Duration(&c.Groups.FirstDelay, 0, 10*time.Minute),
			"how long the first rebalance of a classic group waits for more members").
			preset(groups.InitialRebalanceDelayDefault).config("group.initial.rebalance.delay.ms", asInt),
	}, c.consumerFlags(), c.producerFlags())
}

func (c *Config) consumerFlags() []setting {
	l := metadata.DefaultGroupLimits()
	return []setting{
		newFlag("group-consumer-session-timeout", groupTime(&c.Consumer.SessionTimeout),
			"default session timeout of consumer group members").
			preset(milliseconds(l.SessionTimeoutMs)).config("group.consumer.session.timeout.ms", asInt),
		newFlag("group-consumer-min-session-timeout", groupTime(&c.Consumer.SessionTimeoutMin),
			"minimum allowed consumer.session.timeout.ms of a group").
			preset(milliseconds(l.SessionTimeoutMinMs)).
			config("group.consumer.min.session.timeout.ms", asInt),
		newFlag("group-consumer-max-session-timeout", groupTime(&c.Consumer.SessionTimeoutMax),
			"maximum allowed consumer.session.timeout.ms of a group").
			preset(milliseconds(l.SessionTimeoutMaxMs)).
			config("group.consumer.max.session.timeout.ms", asInt),
		newFlag("group-consumer-heartbeat-interval", groupTime(&c.Consumer.HeartbeatInterval),
			"default heartbeat interval of consumer group members").
			preset(milliseconds(l.HeartbeatIntervalMs)).
			config("group.consumer.heartbeat.interval.ms", asInt),
		newFlag("group-consumer-min-heartbeat-interval", groupTime(&c.Consumer.HeartbeatIntervalMin),
			"minimum allowed consumer.heartbeat.interval.ms of a group").
			preset(milliseconds(l.HeartbeatIntervalMinMs)).
			config("group.consumer.min.heartbeat.interval.ms", asInt),
		newFlag("group-consumer-max-heartbeat-interval", groupTime(&c.Consumer.HeartbeatIntervalMax),
			"maximum allowed consumer.heartbeat.interval.ms of a group").
			preset(milliseconds(l.HeartbeatIntervalMaxMs)).
			config("group.consumer.max.heartbeat.interval.ms", asInt),
		newFlag("group-consumer-max-size", flagvalue.Integer(&c.Consumer.MaxSize, 1, groupSizeMax),
			"maximum number of members in a consumer group").
			preset(consumer.MaxSizeDefault).config("group.consumer.max.size", asInt),
		newFlag("group-consumer-assignors", assignorNames(&c.Consumer.Assignors),
			"assignors that consumer group members may choose; the first is the default").
			preset(strings.Join(assignor.Names(), ",")).config("group.consumer.assignors", asList),
		newFlag("group-consumer-migration-policy",
			flagvalue.OneOf(&c.Consumer.MigrationPolicy,
				"bidirectional", "upgrade", "downgrade", "disabled"),
			"whether non-empty groups may migrate from the classic to the consumer protocol, and back").
			preset("bidirectional").config("group.consumer.migration.policy", asString),
	}
}

func (c *Config) producerFlags() []setting {
	return []setting{
		newFlag("transaction-max-timeout",
			flagvalue.Duration(&c.Producers.TransactionTimeoutMax, time.Millisecond, wireTimeoutMax),
			"longest transaction.timeout.ms that a producer may ask for").
			preset(txn.TimeoutMaxDefault).config("transaction.max.timeout.ms", asInt),
		newFlag("transaction-check-interval",
			flagvalue.Duration(&c.Producers.TransactionCheck, retentionMin, retentionMax),
			"interval between checks for timed-out transactions and expired transactional IDs").
			preset(txn.CheckDefault).
			config("transaction.abort.timed.out.transaction.cleanup.interval.ms", asInt).
			config("transaction.remove.expired.transaction.cleanup.interval.ms", asInt),
		// Kafka has integers for these two configs, which end at 24 days.
		newFlag("transactional-id-expiration",
			flagvalue.Duration(&c.Producers.TransactionalIDExpiration, time.Second, expirationMax),
			"how long a transactional ID is kept after its last transaction; a producer that was idle "+
				"for longer must be created again").
			preset(txn.IDRetentionDefault).config("transactional.id.expiration.ms", asLong),
		newFlag("producer-id-expiration",
			flagvalue.Duration(&c.Producers.IDExpiration, time.Second, expirationMax),
			"how long a partition remembers an idle producer, and so detects its retries; keep it above "+
				"the producers' delivery.timeout.ms").
			preset(producers.ExpirationDefault).config("producer.id.expiration.ms", asLong),
	}
}

func (c *Config) shareFlags() []setting {
	l := metadata.DefaultShareLimits()
	return append(c.Share.numberFlags(),
		newFlag("group-share-max-size", flagvalue.Integer(&c.Share.MaxSize, 1, groupSizeMax),
			"maximum number of members in a share group").
			preset(share.MaxSizeDefault).config("group.share.max.size", asInt),
		newFlag("group-share-max-share-sessions", flagvalue.Integer(&c.Share.MaxSessions, 1, 1<<20),
			"maximum number of share sessions on this server; each fetching member uses one").
			preset(dispatch.SessionsMaxDefault).config("group.share.max.share.sessions", asInt),
		newFlag("errors-deadletterqueue-topic-name-prefix",
			optionalText(&c.Share.DeadLetterPrefix, "text"),
			"required prefix of dead-letter topic names; empty allows any name").
			preset(l.DeadLetterPrefix).config(metadata.DeadLetterPrefixConfig, asString),
		newFlag("errors-deadletterqueue-auto-create-topics",
			flagvalue.Boolean(&c.Share.CreateDeadLetters),
			"also create the dead-letter topic that a group's config names, for its first dead letter").
			config("errors.deadletterqueue.auto.create.topics.enable", asBoolean),
	)
}
