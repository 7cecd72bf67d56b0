package api

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/index"
)

// codeLevel is the level at which a Kafka error code is logged.
type codeLevel struct {
	kafka *kerr.Error
	level zapcore.Level
	// expected lists the keys of the APIs in which the code is logged at levelRoutine instead.
	expected []int16
}

const (
	// levelRoutine is for errors that clients expect and handle automatically.
	levelRoutine = zapcore.DebugLevel
	// levelClient is for errors that the client application or its user must fix or may investigate.
	levelClient = zapcore.InfoLevel
	// levelServer is for errors that the server's operator must fix.
	levelServer = zapcore.WarnLevel
)

// codeLevels has every error code that this package returns. TestEveryCodeHasALogLevel checks that.
var codeLevels = []codeLevel{
	// Leader and coordinator discovery, and transient group or transaction states.
	{kafka: kerr.NotLeaderForPartition, level: levelRoutine},
	{kafka: kerr.LeaderNotAvailable, level: levelRoutine},
	{kafka: kerr.FencedLeaderEpoch, level: levelRoutine},
	{kafka: kerr.UnknownLeaderEpoch, level: levelRoutine},
	{kafka: kerr.OffsetNotAvailable, level: levelRoutine},
	{kafka: kerr.NotCoordinator, level: levelRoutine},
	{kafka: kerr.NotController, level: levelRoutine},
	{kafka: kerr.CoordinatorNotAvailable, level: levelRoutine},
	{kafka: kerr.CoordinatorLoadInProgress, level: levelRoutine},
	{kafka: kerr.ConcurrentTransactions, level: levelRoutine},
	{kafka: kerr.UnstableOffsetCommit, level: levelRoutine},
	{kafka: kerr.RebalanceInProgress, level: levelRoutine},
	{kafka: kerr.MemberIDRequired, level: levelRoutine},
	{kafka: kerr.FetchSessionIDNotFound, level: levelRoutine},
	{kafka: kerr.InvalidFetchSessionEpoch, level: levelRoutine},
	{kafka: kerr.FetchSessionTopicIDError, level: levelRoutine},
	{kafka: kerr.NetworkException, level: levelRoutine},      // the client has disconnected
	{kafka: kerr.OperationNotAttempted, level: levelRoutine}, // the error that caused it is logged

	// An expired member rejoins automatically. A rejected offset commit is more serious, because the
	// same records will be consumed again.
	{kafka: kerr.UnknownMemberID, level: levelClient, expected: memberKeys},
	{kafka: kerr.IllegalGeneration, level: levelClient, expected: memberKeys},
	{kafka: kerr.StaleMemberEpoch, level: levelClient, expected: memberKeys},
	{kafka: kerr.FencedMemberEpoch, level: levelClient, expected: memberKeys},

	// A share group member opens a new session automatically, but the records that it had acquired are
	// processed twice.
	{kafka: kerr.ShareSessionNotFound, level: levelClient},
	{kafka: kerr.InvalidShareSessionEpoch, level: levelClient},
	{kafka: kerr.InvalidRecordState, level: levelClient},
	{kafka: kerr.ShareSessionLimitReached, level: levelServer},

	// Clients routinely probe for resources that do not exist yet, and for the newest version.
	{kafka: kerr.UnknownTopicOrPartition, level: levelClient, expected: topicProbeKeys},
	{kafka: kerr.UnknownTopicID, level: levelClient, expected: []int16{metadataKey, fetchKey}},
	{kafka: kerr.GroupIDNotFound, level: levelClient, expected: describeKeys},
	{kafka: kerr.UnsupportedVersion, level: levelClient, expected: []int16{apiVersionsKey}},

	// The producer was fenced by a newer instance, or it timed out.
	{kafka: kerr.InvalidProducerEpoch, level: levelClient},
	{kafka: kerr.ProducerFenced, level: levelClient},
	{kafka: kerr.InvalidProducerIDMapping, level: levelClient},
	{kafka: kerr.TransactionCoordinatorFenced, level: levelClient},
	{kafka: kerr.InvalidTxnState, level: levelClient},
	{kafka: kerr.TransactionAbortable, level: levelClient},
	{kafka: kerr.OutOfOrderSequenceNumber, level: levelClient},

	// Records.
	{kafka: kerr.InvalidRecord, level: levelClient},
	{kafka: kerr.CorruptMessage, level: levelClient},
	{kafka: kerr.InvalidTimestamp, level: levelClient},
	{kafka: kerr.MessageTooLarge, level: levelClient},
	{kafka: kerr.RecordListTooLarge, level: levelClient},
	{kafka: kerr.UnsupportedCompressionType, level: levelClient},
	{kafka: kerr.InvalidRequiredAcks, level: levelClient},
	{kafka: kerr.OffsetOutOfRange, level: levelClient},

	// Topics, groups and configs.
	{kafka: kerr.InvalidRequest, level: levelClient},
	{kafka: kerr.InvalidTopicException, level: levelClient},
	{kafka: kerr.TopicAlreadyExists, level: levelClient},
	{kafka: kerr.InvalidPartitions, level: levelClient},
	{kafka: kerr.ElectionNotNeeded, level: levelClient},
	{kafka: kerr.PreferredLeaderNotAvailable, level: levelClient},
	{kafka: kerr.ReplicaNotAvailable, level: levelClient},
	{kafka: kerr.NoReassignmentInProgress, level: levelClient},
	{kafka: kerr.ReassignmentInProgress, level: levelClient},
	{kafka: kerr.LogDirNotFound, level: levelClient},
	{kafka: kerr.MismatchedEndpointType, level: levelClient},
	{kafka: kerr.UnsupportedEndpointType, level: levelClient},
	{kafka: kerr.InvalidReplicationFactor, level: levelClient},
	{kafka: kerr.InvalidReplicaAssignment, level: levelClient},
	{kafka: kerr.InvalidConfig, level: levelClient},
	{kafka: kerr.PolicyViolation, level: levelClient},
	{kafka: kerr.InvalidUpdateVersion, level: levelClient},
	{kafka: kerr.BrokerIDNotRegistered, level: levelClient},
	{kafka: kerr.ControllerIDNotRegistered, level: levelClient},
	{kafka: kerr.InconsistentClusterID, level: levelClient},
	{kafka: kerr.ThrottlingQuotaExceeded, level: levelClient},
	{kafka: kerr.InvalidRegularExpression, level: levelClient},
	{kafka: kerr.RebootstrapRequired, level: levelClient},
	{kafka: kerr.OffsetMetadataTooLarge, level: levelClient},
	{kafka: kerr.InvalidCommitOffsetSize, level: levelClient},
	{kafka: kerr.InconsistentGroupProtocol, level: levelClient},
	{kafka: kerr.InvalidGroupID, level: levelClient},
	{kafka: kerr.InvalidSessionTimeout, level: levelClient},
	{kafka: kerr.NonEmptyGroup, level: levelClient},
	{kafka: kerr.GroupMaxSizeReached, level: levelClient},
	{kafka: kerr.FencedInstanceID, level: levelClient},
	{kafka: kerr.UnreleasedInstanceID, level: levelClient},
	{kafka: kerr.UnsupportedAssignor, level: levelClient},
	{kafka: kerr.GroupSubscribedToTopic, level: levelClient},
	{kafka: kerr.InvalidTransactionTimeout, level: levelClient},
	{kafka: kerr.TransactionalIDNotFound, level: levelClient},

	// Denials by the ACLs.
	{kafka: kerr.TopicAuthorizationFailed, level: levelClient},
	{kafka: kerr.GroupAuthorizationFailed, level: levelClient},
	{kafka: kerr.ClusterAuthorizationFailed, level: levelClient},
	{kafka: kerr.TransactionalIDAuthorizationFailed, level: levelClient},

	// Features that require authentication.
	{kafka: kerr.DelegationTokenAuthDisabled, level: levelClient},
	{kafka: kerr.SaslAuthenticationFailed, level: levelClient},
	{kafka: kerr.UnsupportedSaslMechanism, level: levelClient},
	{kafka: kerr.IllegalSaslState, level: levelClient},
	{kafka: kerr.SecurityDisabled, level: levelClient},
	{kafka: kerr.DelegationTokenRequestNotAllowed, level: levelClient},
	{kafka: kerr.DuplicateResource, level: levelClient},
	{kafka: kerr.UnacceptableCredential, level: levelClient},
	{kafka: kerr.ResourceNotFound, level: levelClient},

	// A failing or slow disk, too few replicas, and internal errors.
	{kafka: kerr.ListenerNotFound, level: levelServer},
	{kafka: kerr.NotEnoughReplicas, level: levelServer},
	{kafka: kerr.RequestTimedOut, level: levelServer},
	{kafka: kerr.KafkaStorageError, level: levelServer},
	{kafka: kerr.UnknownServerError, level: levelServer},
}

// Keys of the APIs in which some error codes are routine.
const (
	fetchKey             = 1
	metadataKey          = 3
	joinGroupKey         = 11
	heartbeatKey         = 12
	leaveGroupKey        = 13
	syncGroupKey         = 14
	describeGroupsKey    = 15
	describeConfigsKey   = 32
	consumerHeartbeatKey = 68
	describeConsumersKey = 69
	shareHeartbeatKey    = 76
	describeSharesKey    = 77
	alterSharesKey       = 91
)

// memberKeys are the APIs through which members learn that they must rejoin.
var memberKeys = []int16{
	heartbeatKey, joinGroupKey, syncGroupKey, leaveGroupKey, consumerHeartbeatKey, shareHeartbeatKey,
}

// describeKeys are the APIs that tools try in sequence because they do not know a group's type.
var describeKeys = []int16{describeGroupsKey, describeConsumersKey, describeSharesKey}

// topicProbeKeys are the APIs with which tools check a topic or their rights before creating it.
var topicProbeKeys = []int16{metadataKey, describeConfigsKey, alterSharesKey}

// transientErrors clear up on retry, or at another broker, so they are routine regardless of the
// code that the client gets.
var transientErrors = []error{
	txn.ErrConcurrentTransactions, groups.ErrCoordinatorLoading, groups.ErrCoordinatorNotAvailable,
	partition.ErrMessageIDClaimed, context.Canceled, errOtherBroker,
}

// fileErrors are the errors whose messages may contain server file paths, which are meant only for
// the operator. mayContainPath treats all operating system errors the same way.
var fileErrors = []error{
	log.ErrOffsetOutOfRange, log.ErrNoSpace, log.ErrFailed, log.ErrClosed, log.ErrCorrupt,
	log.ErrUnreadable, log.ErrStaleEpoch, log.ErrTooLarge, log.ErrBadBatch, log.ErrBadFilter,
	log.ErrNotReplayed, log.ErrFormatNewer, log.ErrFormatUnknown, log.ErrTruncated, log.ErrNoPatch,
	log.ErrFrozenLost,
	journal.ErrClosed, journal.ErrFailed, journal.ErrNoSpace, journal.ErrFull, journal.ErrTooLarge,
	journal.ErrCorrupt, journal.ErrNotRecovered, journal.ErrMissing, log.ErrOnlyStateOutdated,
	metadata.ErrCorruptCommand, metadata.ErrCorruptSnapshot, metadata.ErrOutdated,
	partition.ErrOffline, partition.ErrStorage, datadir.ErrInconsistent, index.ErrFailed,
}

func mayContainPath(err error) bool {
	if errors.Is(err, partition.ErrSiblingOffline) {
		return false
	}
	var errno syscall.Errno
	var path *fs.PathError
	return errors.As(err, &errno) || errors.As(err, &path) ||
		slices.ContainsFunc(fileErrors, func(one error) bool { return errors.Is(err, one) })
}

// redactedMessage describes a storage error to a client without disclosing file paths. The server
// log has the full error.
func redactedMessage(err error, e *kerr.Error) string {
	var offline *partition.OfflineError
	switch {
	case errors.As(err, &offline):
		return "partition " + offline.Partition + " is offline; see the server log for the cause"
	case !log.IsTransient(err):
		return e.Description
	case log.IsReadError(err):
		return "the server cannot read from its disk; try again later"
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return "the server is out of file descriptors; try again later"
	default:
		return "the disk of the server is full, or those of the partition's other replicas; try again " +
			"later"
	}
}

// levelOf returns the log level for an error. A code missing from codeLevels gets levelServer.
func levelOf(code int16, api int16, err error) zapcore.Level {
	for _, cause := range transientErrors {
		if errors.Is(err, cause) {
			return levelRoutine
		}
	}
	for i := range codeLevels {
		if l := &codeLevels[i]; l.kafka.Code == code {
			if slices.Contains(l.expected, api) {
				return levelRoutine
			}
			return l.level
		}
	}
	return levelServer
}

// subject identifies the resource that an error refers to. One is built for every response entry,
// so it must be cheap: a topic ID is resolved to a name only when a line is logged.
type subject struct {
	kind      string // resource type, as in clientlog.Resource
	name      string
	id        [16]byte // topic ID, used if name is empty
	partition int32
}

func aboutTopic(name string, id [16]byte) subject {
	return subject{name: name, id: id, partition: clientlog.None}
}

func aboutPartition(name string, id [16]byte, index int32) subject {
	return subject{name: name, id: id, partition: index}
}

func aboutGroup(id string) subject {
	return subject{kind: "group", name: id, partition: clientlog.None}
}

func aboutTransaction(id string) subject {
	return subject{kind: "transactional_id", name: id, partition: clientlog.None}
}

// aboutAll is the subject of an error that applies to the whole request.
var aboutAll = subject{partition: clientlog.None}

// codeOf returns the Kafka error code for err and logs the error. Handlers get their codes from
// this method so that every rejection is logged.
func (c *call) codeOf(err error, about subject) int16 {
	if err == nil {
		return 0
	}
	return c.logError(codeOf(err), err, about)
}

// logError logs err and returns code. Handlers call it directly when a client, usually an old one,
// needs a code other than codeOf(err).
func (c *call) logError(code int16, err error, about subject) int16 {
	if err == nil {
		return code
	}
	c.s.shortages.record(err)
	level := levelOf(code, c.Key, err)
	if !c.s.o.ClientLog.Enabled(level) {
		return code
	}
	c.s.o.ClientLog.Report(clientlog.Event{
		Level: level, Message: "client request refused", Client: c.logClient(),
		API: c.s.rows[c.Key].name, Resource: c.logLocation(about, recordOf(err)),
		Code: kerr.TypedErrorForCode(code).Message, Cause: err.Error(),
	})
	return code
}

// notice logs that a request was accepted but may not do what the client expects. record is the
// index of the affected record in its batch, or clientlog.None.
func (c *call) notice(about subject, record int, message string) {
	c.s.o.ClientLog.Notice(c.logClient(), c.logLocation(about, record), message)
}

// logTopicChange logs that the client created, expanded or deleted a topic.
func (c *call) logTopicChange(message string, topic *metadata.Topic) {
	c.s.o.ClientLog.Report(clientlog.Event{
		Level: zapcore.InfoLevel, Message: message, Client: c.logClient(), API: c.s.rows[c.Key].name,
		Name: topic.Name, Partition: clientlog.None, Record: clientlog.None,
	})
}

// logLocation converts a subject for the client log, resolving a topic ID to its name.
func (c *call) logLocation(about subject, record int) clientlog.Resource {
	at := clientlog.Resource{
		Kind: about.kind, Name: about.name, Partition: about.partition, Record: record,
	}
	if about.kind == "" && about.name == "" && about.id != [16]byte{} {
		at.Name = metadata.TopicID(about.id).String()
		if topic := c.s.o.Replicas.Image().TopicByID(about.id); topic != nil {
			at.Name = topic.Name
		}
	}
	return at
}

// client identifies the sender of the request.
func (c *call) logClient() clientlog.Client {
	return clientlog.Client{ID: c.ClientID, Address: c.session.clientHost}
}

// recordOf returns the index of the first record that caused err, or clientlog.None.
func recordOf(err error) int {
	if records := validator.BlamedRecords(err); len(records) > 0 {
		return records[0].Index
	}
	return clientlog.None
}
