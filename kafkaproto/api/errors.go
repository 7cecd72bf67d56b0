package api

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/batchorder"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/reassign"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/index"
)

// Errors that close the connection.
var (
	// ErrMalformed means that a request cannot be decoded.
	ErrMalformed = errors.New("malformed request")
	// ErrRefused means that the protocol can report the failure only by closing the connection.
	// Examples are an unsupported API or version, a failed produce request with acks=0, and a
	// lookup at an isolated broker.
	ErrRefused = errors.New("request refused")
)

// Errors that originate in this package. Callers wrap them to add the affected resource and advice.
var (
	errUnknownTopic       = refuse(kerr.UnknownTopicOrPartition, "there is no such topic")
	errUnknownTopicID     = refuse(kerr.UnknownTopicID, "there is no topic with this ID")
	errInvalidTopic       = refuse(kerr.InvalidTopicException, "operation not allowed on this topic")
	errInvalidRequest     = refuse(kerr.InvalidRequest, "invalid request")
	errInvalidRecord      = refuse(kerr.InvalidRecord, "invalid record data")
	errUnsupportedCodec   = refuse(kerr.UnsupportedCompressionType, "unsupported compression type")
	errUnsupportedVersion = refuse(kerr.UnsupportedVersion, "not supported in this version")
	errInvalidAcks        = refuse(kerr.InvalidRequiredAcks, "invalid acks")
	errTimedOut           = refuse(kerr.RequestTimedOut, "timed out")
	errNotLeader          = refuse(kerr.NotLeaderForPartition, "fetch with a replica ID")
	errSessionNotFound    = refuse(kerr.FetchSessionIDNotFound, "there is no such fetch session")
	errSessionEpoch       = refuse(kerr.InvalidFetchSessionEpoch, "unexpected fetch session epoch")
	errSessionTopicID     = refuse(kerr.FetchSessionTopicIDError,
		"a fetch session cannot mix topic names and topic IDs")
	errInvalidPattern = refuse(kerr.InvalidRegularExpression, "invalid regular expression")
	errPolicy         = refuse(kerr.PolicyViolation, "excessively large request")
	errRebootstrap    = refuse(kerr.RebootstrapRequired, "cluster ID or node ID mismatch")
	errRetryLater     = refuse(kerr.LeaderNotAvailable, "not available yet; retry")
)

// refusal is an error that carries its own Kafka error code.
type refusal struct {
	kafka *kerr.Error
	text  string
}

func refuse(e *kerr.Error, text string) error { return &refusal{e, text} }

// refusef returns a refusal with a formatted message. Many callers use Kafka's exact wording.
func refusef(e *kerr.Error, format string, args ...any) error {
	return &refusal{e, fmt.Sprintf(format, args...)}
}

// Error returns the message.
func (r *refusal) Error() string { return r.text }

// mapping assigns a Kafka error code to a sentinel error of a lower layer.
type mapping struct {
	err   error
	kafka *kerr.Error
}

// mappings is the single table that translates errors of the lower layers to Kafka error codes. If
// an error wraps several sentinels, the earliest entry wins. TestEveryErrorHasACode checks that no
// sentinel of those packages is missing.
//
// Choose retriable codes with care, because clients retry them indefinitely.
var mappings = []mapping{
	// A coordinator whose log fails is reported as unavailable regardless of the underlying error,
	// because group members treat a storage error as fatal. Only errors about a transactional producer
	// take precedence.
	{producers.ErrInvalidProducerEpoch, kerr.InvalidProducerEpoch},
	{producers.ErrInvalidTxnState, kerr.InvalidTxnState},
	{producers.ErrTransactionCoordinatorFenced, kerr.TransactionCoordinatorFenced},
	{groups.ErrNotCoordinator, kerr.NotCoordinator},
	{groups.ErrCoordinatorNotAvailable, kerr.CoordinatorNotAvailable},

	// Storage errors precede batch errors. They may wrap the error for a corrupt batch on disk, which
	// is not the client's fault.
	{partition.ErrOffline, kerr.KafkaStorageError},
	{partition.ErrSiblingOffline, kerr.KafkaStorageError},
	{log.ErrCorrupt, kerr.KafkaStorageError},
	{log.ErrUnreadable, kerr.KafkaStorageError},
	{log.ErrTruncated, kerr.KafkaStorageError},
	{log.ErrFrozenLost, kerr.KafkaStorageError},

	// log/batch: invalid batches from clients.
	{batch.ErrTooLarge, kerr.MessageTooLarge},
	{batch.ErrTimestampType, kerr.InvalidTimestamp},
	{batch.ErrMagic, kerr.InvalidRecord},
	{batch.ErrInvalid, kerr.InvalidRecord},
	{batch.ErrCorrupt, kerr.CorruptMessage},
	{batch.ErrShort, kerr.CorruptMessage},
	// Kafka returns the same code for records that it cannot decompress.
	{compression.ErrBadCompression, kerr.CorruptMessage},
	// The Java producer sizes a batch by the compression ratio of earlier batches, regardless of its
	// uncompressed size. This code makes it split the batch into batches of batch.size uncompressed
	// bytes. Any other non-retriable code makes it drop the records.
	{compression.ErrBomb, kerr.MessageTooLarge},

	// log/journal: these errors reach a client only through a failed log.
	{journal.ErrClosed, kerr.KafkaStorageError},
	{journal.ErrFailed, kerr.KafkaStorageError},
	{journal.ErrNoSpace, kerr.KafkaStorageError},
	{journal.ErrFull, kerr.KafkaStorageError},
	{journal.ErrTooLarge, kerr.KafkaStorageError},
	{journal.ErrCorrupt, kerr.KafkaStorageError},
	{journal.ErrMissing, kerr.KafkaStorageError},
	{journal.ErrNotRecovered, kerr.KafkaStorageError},

	// replication: validation of produce and fetch requests.
	{producers.ErrOutOfOrderSequence, kerr.OutOfOrderSequenceNumber},
	{partition.ErrNoTransactionalID, kerr.TransactionalIDAuthorizationFailed},
	{validator.ErrInvalidTimestamp, kerr.InvalidTimestamp},
	{partition.ErrUndeletable, kerr.PolicyViolation},
	{partition.ErrTooManyPending, kerr.PolicyViolation},
	{partition.ErrOriginalEnded, kerr.PolicyViolation},
	{replication.ErrTooManyPartitions, kerr.PolicyViolation},
	// On this code, clients resend the batch without refreshing their metadata first.
	{partition.ErrMessageIDClaimed, kerr.NotEnoughReplicas},
	{batchorder.ErrOvertakes, kerr.NotEnoughReplicas},
	{partition.ErrNotSettled, kerr.RequestTimedOut},
	{partition.ErrReleasing, kerr.RequestTimedOut},
	{validator.ErrKeyless, kerr.InvalidRecord},
	{partition.ErrNotEnoughReplicas, kerr.NotEnoughReplicas},
	{partition.ErrOverlapping, kerr.RequestTimedOut},
	{partition.ErrUnknownPartition, kerr.UnknownTopicOrPartition},
	{partition.ErrOffsetNotAvailable, kerr.OffsetNotAvailable},
	{partition.ErrFencedLeaderEpoch, kerr.FencedLeaderEpoch},
	{partition.ErrUnknownLeaderEpoch, kerr.UnknownLeaderEpoch},
	{partition.ErrStorage, kerr.KafkaStorageError},
	{datadir.ErrInconsistent, kerr.KafkaStorageError},
	{datadir.ErrRestoreUnfinished, kerr.KafkaStorageError},
	// A partition closes when its topic is deleted or the server shuts down. The client refreshes its
	// metadata to find out which happened.
	{partition.ErrClosed, kerr.NotLeaderForPartition},
	{partition.ErrNotLeader, kerr.NotLeaderForPartition},

	// replication/metadata: topics.
	{metadata.ErrTopicExists, kerr.TopicAlreadyExists},
	{metadata.ErrTopicIncoming, kerr.TopicAlreadyExists},
	{metadata.ErrUnknownTopic, kerr.UnknownTopicOrPartition},
	{metadata.ErrUnknownTopicID, kerr.UnknownTopicID},
	{metadata.ErrInvalidTopic, kerr.InvalidTopicException},
	{metadata.ErrInvalidPartitions, kerr.InvalidPartitions},
	{metadata.ErrInvalidReplicationFactor, kerr.InvalidReplicationFactor},
	{metadata.ErrInvalidReplicaAssignment, kerr.InvalidReplicaAssignment},
	{metadata.ErrNoRemoteStorage, kerr.InvalidConfig},
	{metadata.ErrInvalidConfig, kerr.InvalidConfig},
	{metadata.ErrInvalidQuota, kerr.InvalidRequest},
	{metadata.ErrInvalidCredential, kerr.UnacceptableCredential},
	{metadata.ErrUnknownCredential, kerr.ResourceNotFound},
	{metadata.ErrUnknownMechanism, kerr.UnsupportedSaslMechanism},
	{metadata.ErrSecurityLimit, kerr.PolicyViolation},
	{acl.ErrInvalid, kerr.InvalidRequest},
	{metadata.ErrCorruptCommand, kerr.KafkaStorageError},
	{metadata.ErrOutdated, kerr.KafkaStorageError},
	{metadata.ErrCorruptSnapshot, kerr.KafkaStorageError},
	{metadata.ErrClosed, kerr.NotController},
	{metadata.ErrVersionConflict, kerr.RequestTimedOut},

	// replication/cluster. After a timeout, the operation may still take effect.
	{cluster.ErrNoMetadataQuorum, kerr.RequestTimedOut},
	{cluster.ErrNoResponse, kerr.RequestTimedOut},
	{cluster.ErrOtherCluster, kerr.UnknownServerError},
	{cluster.ErrRefused, kerr.UnknownServerError},
	{topology.ErrIncomplete, kerr.NotEnoughReplicas},
	{topology.ErrRecoveryRefused, kerr.UnknownServerError},
	{cluster.ErrRecoveryInterrupted, kerr.UnknownServerError},
	{topology.ErrNoQuorum, kerr.InvalidReplicationFactor}, // as in Kafka with too few live brokers
	{topology.ErrTooManyGroups, kerr.PolicyViolation},
	{topology.ErrUnknownBroker, kerr.BrokerIDNotRegistered},

	// replication/reassign.
	{reassign.ErrRefused, kerr.InvalidRequest},
	{reassign.ErrStale, kerr.InvalidRequest},
	{reassign.ErrOverlap, kerr.ReassignmentInProgress},
	{reassign.ErrNothingRunning, kerr.NoReassignmentInProgress},

	// groups.
	{groups.ErrOffsetMetadataTooLarge, kerr.OffsetMetadataTooLarge},
	{groups.ErrCoordinatorLoading, kerr.CoordinatorLoadInProgress},
	{groups.ErrIllegalGeneration, kerr.IllegalGeneration},
	{groups.ErrInconsistentGroupProtocol, kerr.InconsistentGroupProtocol},
	{groups.ErrInvalidGroupID, kerr.InvalidGroupID},
	{groups.ErrUnknownMember, kerr.UnknownMemberID},
	{groups.ErrInvalidSessionTimeout, kerr.InvalidSessionTimeout},
	{groups.ErrRebalanceInProgress, kerr.RebalanceInProgress},
	{groups.ErrNonEmptyGroup, kerr.NonEmptyGroup},
	{groups.ErrNotRestoring, kerr.InvalidRequest},
	{groups.ErrTypeChanged, kerr.InconsistentGroupProtocol},
	{groups.ErrGroupNotFound, kerr.GroupIDNotFound},
	{groups.ErrMemberIDRequired, kerr.MemberIDRequired},
	{groups.ErrGroupMaxSizeReached, kerr.GroupMaxSizeReached},
	{groups.ErrFencedInstanceID, kerr.FencedInstanceID},
	{groups.ErrGroupSubscribed, kerr.GroupSubscribedToTopic},
	{groups.ErrCommitTooLarge, kerr.InvalidCommitOffsetSize},
	{groups.ErrUnstableOffset, kerr.UnstableOffsetCommit},
	// This error is joined with a replication error, which takes precedence.
	{coordinator.ErrStaleProducer, kerr.InvalidProducerEpoch},
	{groups.ErrLimit, kerr.PolicyViolation},
	{groups.ErrInvalidRequest, kerr.InvalidRequest},
	{groups.ErrFencedMemberEpoch, kerr.FencedMemberEpoch},
	{groups.ErrStaleMemberEpoch, kerr.StaleMemberEpoch},
	{groups.ErrUnsupportedVersion, kerr.UnsupportedVersion},
	{groups.ErrUnreleasedInstanceID, kerr.UnreleasedInstanceID},
	{groups.ErrUnsupportedAssignor, kerr.UnsupportedAssignor},
	{groups.ErrInvalidRegex, kerr.InvalidRegularExpression},

	// Share groups.
	{share.ErrNotShareGroup, kerr.GroupIDNotFound},
	{ledger.ErrNotHeld, kerr.InvalidRecordState},
	{ledger.ErrNoRenewal, kerr.InvalidRecordState},
	{ledger.ErrInvalidAck, kerr.InvalidRequest},
	{dispatch.ErrNoSession, kerr.ShareSessionNotFound},
	{dispatch.ErrSessionEpoch, kerr.InvalidShareSessionEpoch},
	{dispatch.ErrSessionLimit, kerr.ShareSessionLimitReached},
	{dispatch.ErrInvalidRequest, kerr.InvalidRequest},
	{dispatch.ErrFenced, kerr.NotLeaderForPartition},
	{dispatch.ErrNotSubscribed, kerr.UnknownTopicOrPartition},
	{dispatch.ErrNotStored, kerr.RequestTimedOut},
	{dispatch.ErrLetterRejected, kerr.UnknownServerError}, // internal to dead-lettering

	// groups/txn. Old clients get different codes for two of these errors; see txnCode.
	{txn.ErrInvalidID, kerr.InvalidRequest},
	{txn.ErrInvalidTimeout, kerr.InvalidTransactionTimeout},
	{txn.ErrConcurrentTransactions, kerr.ConcurrentTransactions},
	{txn.ErrProducerFenced, kerr.ProducerFenced},
	{txn.ErrInvalidProducerIDMapping, kerr.InvalidProducerIDMapping},
	{txn.ErrInvalidState, kerr.InvalidTxnState},
	{txn.ErrNotInTransaction, kerr.TransactionAbortable},
	{txn.ErrNotFound, kerr.TransactionalIDNotFound},
	{txn.ErrMarkerRejected, kerr.UnknownServerError}, // internal to the transaction coordinator

	// The broker exits and rebuilds its index, so a retry succeeds there or at the next leader.
	{index.ErrFailed, kerr.KafkaStorageError},

	// log.
	{log.ErrOffsetOutOfRange, kerr.OffsetOutOfRange},
	{log.ErrTooLarge, kerr.RecordListTooLarge},
	{log.ErrNoSpace, kerr.KafkaStorageError},
	{log.ErrOnlyStateOutdated, kerr.KafkaStorageError},
	{log.ErrNotReplayed, kerr.KafkaStorageError},
	{log.ErrNoPatch, kerr.KafkaStorageError},
	{log.ErrFailed, kerr.KafkaStorageError},
	{log.ErrClosed, kerr.NotLeaderForPartition},
	// The following errors are meant for the operator. If a client sees one, the server has a bug.
	{log.ErrStaleEpoch, kerr.UnknownServerError},
	{log.ErrBadBatch, kerr.UnknownServerError},
	{log.ErrBadFilter, kerr.UnknownServerError},
	{log.ErrFormatNewer, kerr.UnknownServerError},
	{log.ErrFormatUnknown, kerr.UnknownServerError},
	{replication.ErrIncomplete, kerr.KafkaStorageError},
	{replication.ErrOtherNode, kerr.UnknownServerError},

	// The wait was cancelled because the connection closed, so no client receives this code.
	{context.Canceled, kerr.NetworkException},
	{context.DeadlineExceeded, kerr.RequestTimedOut},
}

// codeOf returns the Kafka error code for err: 0 for nil, and UNKNOWN_SERVER_ERROR for an unmapped
// error.
func codeOf(err error) int16 {
	if err == nil {
		return 0
	}
	return kafkaError(err).Code
}

func kafkaError(err error) *kerr.Error {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.kafka
	}
	if errors.As(err, new(*batch.ControlError)) {
		return kerr.InvalidRecord
	}
	if at := mappedAt(err); at < len(mappings) {
		return mappings[at].kafka
	}
	return kerr.UnknownServerError
}

// mappingIndex maps each sentinel to its index in mappings. A request can name 100,000 unknown
// resources, and a linear search of the table for each error would dominate its cost.
var mappingIndex = func() map[error]int {
	at := make(map[error]int, len(mappings))
	for i, m := range mappings {
		at[m.err] = i
	}
	return at
}()

// mappedAt returns the lowest index in mappings of any error that err wraps, or len(mappings) if
// there is none.
func mappedAt(err error) int {
	first := len(mappings)
	for err != nil {
		if reflect.TypeOf(err).Comparable() {
			if at, ok := mappingIndex[err]; ok {
				first = min(first, at)
			}
		}
		if many, ok := err.(interface{ Unwrap() []error }); ok {
			for _, one := range many.Unwrap() {
				first = min(first, mappedAt(one))
			}
			return first
		}
		err = errors.Unwrap(err)
	}
	return first
}

// textBytesMax limits an error message in a response, which may quote arbitrarily long client
// input.
const textBytesMax = 4 << 10

// textOf returns the error message for a response. The message describes the cause, because the
// client already knows the name of the code. Internal failures and file paths are not disclosed.
func textOf(err error) *string {
	if err == nil {
		return nil
	}
	text := err.Error()
	if e := kafkaError(err); e == kerr.UnknownServerError {
		text = e.Description
	} else if mayContainPath(err) {
		text = redactedMessage(err, e)
	}
	if len(text) > textBytesMax {
		text = strings.ToValidUTF8(text[:textBytesMax], "") + "…"
	}
	return &text
}
