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
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/validator"
)

// What ends a connection.
var (
	// ErrMalformed means that a request cannot be decoded.
	ErrMalformed = errors.New("malformed request")
	// ErrRefused means that the protocol has no other answer than to close the connection: an API
	// or a version that is not served, or a failed request whose client wants no answer.
	ErrRefused = errors.New("request refused")
)

// Refusals that are decided in this package. Their users add which one, and what to do.
var (
	errUnknownTopic       = refuse(kerr.UnknownTopicOrPartition, "there is no such topic")
	errUnknownTopicID     = refuse(kerr.UnknownTopicID, "there is no topic of this id")
	errInvalidTopic       = refuse(kerr.InvalidTopicException, "this topic is not for clients")
	errInvalidRequest     = refuse(kerr.InvalidRequest, "invalid request")
	errInvalidRecord      = refuse(kerr.InvalidRecord, "invalid record data")
	errUnsupportedCodec   = refuse(kerr.UnsupportedCompressionType, "unsupported compression type")
	errUnsupportedVersion = refuse(kerr.UnsupportedVersion, "not supported in this version")
	errInvalidAcks        = refuse(kerr.InvalidRequiredAcks, "invalid acks")
	errTimedOut           = refuse(kerr.RequestTimedOut, "timed out")
	errNotLeader          = refuse(kerr.NotLeaderForPartition, "not a follower's to read")
	errSessionNotFound    = refuse(kerr.FetchSessionIDNotFound, "there is no such fetch session")
	errSessionEpoch       = refuse(kerr.InvalidFetchSessionEpoch, "not the session's next epoch")
	errSessionTopicID     = refuse(kerr.FetchSessionTopicIDError, "the session names topics otherwise")
	errInvalidPattern     = refuse(kerr.InvalidRegularExpression, "invalid regular expression")
	errPolicy             = refuse(kerr.PolicyViolation, "excessively large request")
	errRebootstrap        = refuse(kerr.RebootstrapRequired, "not who the client looks for")
	errLater              = refuse(kerr.LeaderNotAvailable, "not available yet; ask again")
)

// refusal is an error that has a Kafka code from the start.
type refusal struct {
	kafka *kerr.Error
	text  string
}

func refuse(e *kerr.Error, text string) error { return &refusal{e, text} }

// refusef is a refusal in Kafka's own words.
func refusef(e *kerr.Error, format string, args ...any) error {
	return &refusal{e, fmt.Sprintf(format, args...)}
}

// Error returns the sentence.
func (r *refusal) Error() string { return r.text }

// mapping says what an error of a lower floor is to a Kafka client.
type mapping struct {
	err   error
	kafka *kerr.Error
}

// mappings is the one place where errors of the floors below meet Kafka's codes. Of several that an
// error wraps, the first in the table counts. TestEveryErrorHasACode proves that no sentinel of
// those packages is missing.
//
// Retriable codes are chosen with care: a client repeats them for ever.
var mappings = []mapping{
	// A coordinator whose log fails is not available, whatever the log says: members of groups take a
	// storage error for the end. Only what concerns the producer of a transaction is for the client.
	{producers.ErrInvalidProducerEpoch, kerr.InvalidProducerEpoch},
	{producers.ErrInvalidTxnState, kerr.InvalidTxnState},
	{producers.ErrTransactionCoordinatorFenced, kerr.TransactionCoordinatorFenced},
	{groups.ErrNotCoordinator, kerr.NotCoordinator},
	{groups.ErrCoordinatorNotAvailable, kerr.CoordinatorNotAvailable},

	// Then comes what a disk has done: it wraps what is wrong with the batch that lies there, which is
	// not the client's.
	{partition.ErrOffline, kerr.KafkaStorageError},
	{log.ErrCorrupt, kerr.KafkaStorageError},
	{log.ErrUnreadable, kerr.KafkaStorageError},
	{log.ErrTruncated, kerr.KafkaStorageError},

	// log/batch: what a client may have done wrong with a batch.
	{batch.ErrTooLarge, kerr.MessageTooLarge},
	{batch.ErrTimestampType, kerr.InvalidTimestamp},
	{batch.ErrMagic, kerr.InvalidRecord},
	{batch.ErrInvalid, kerr.InvalidRecord},
	{batch.ErrCorrupt, kerr.CorruptMessage},
	{batch.ErrShort, kerr.CorruptMessage},
	// Kafka cannot read such records and says the same.
	{compression.ErrBadCompression, kerr.CorruptMessage},
	// Java fills a batch by how well the last ones compressed, whatever that unpacks to. This code
	// has it split the batch into some of batch.size, uncompressed; for any other one it drops the
	// records.
	{compression.ErrBomb, kerr.MessageTooLarge},

	// log/journal: none reaches a client but through a log that has failed.
	{journal.ErrClosed, kerr.KafkaStorageError},
	{journal.ErrFailed, kerr.KafkaStorageError},
	{journal.ErrNoSpace, kerr.KafkaStorageError},
	{journal.ErrFull, kerr.KafkaStorageError},
	{journal.ErrTooLarge, kerr.KafkaStorageError},
	{journal.ErrCorrupt, kerr.KafkaStorageError},
	{journal.ErrNotRecovered, kerr.KafkaStorageError},

	// replication: judging a producer and a reader.
	{producers.ErrOutOfOrderSequence, kerr.OutOfOrderSequenceNumber},
	{partition.ErrNoTransactionalID, kerr.TransactionalIDAuthorizationFailed},
	{validator.ErrInvalidTimestamp, kerr.InvalidTimestamp},
	{partition.ErrUndeletable, kerr.PolicyViolation},
	{partition.ErrTooManyPending, kerr.PolicyViolation},
	{replication.ErrTooManyPartitions, kerr.PolicyViolation},
	// Clients send the batch again, without asking for metadata first.
	{partition.ErrMessageIDClaimed, kerr.NotEnoughReplicas},
	{partition.ErrNotSettled, kerr.RequestTimedOut},
	{partition.ErrReleasing, kerr.RequestTimedOut},
	{validator.ErrKeyless, kerr.InvalidRecord},
	{partition.ErrNotEnoughReplicas, kerr.NotEnoughReplicas},
	{partition.ErrUnknownPartition, kerr.UnknownTopicOrPartition},
	{partition.ErrNotHereYet, kerr.OffsetNotAvailable},
	{partition.ErrFencedLeaderEpoch, kerr.FencedLeaderEpoch},
	{partition.ErrUnknownLeaderEpoch, kerr.UnknownLeaderEpoch},
	{partition.ErrStorage, kerr.KafkaStorageError},
	{datadir.ErrDisagree, kerr.KafkaStorageError},
	// A partition closes when its topic is deleted or the server goes down. The client asks for
	// metadata again and learns which.
	{partition.ErrClosed, kerr.NotLeaderForPartition},
	{partition.ErrNotLeader, kerr.NotLeaderForPartition},

	// replication/metadata: topics.
	{metadata.ErrTopicExists, kerr.TopicAlreadyExists},
	{metadata.ErrUnknownTopic, kerr.UnknownTopicOrPartition},
	{metadata.ErrUnknownTopicID, kerr.UnknownTopicID},
	{metadata.ErrInvalidTopic, kerr.InvalidTopicException},
	{metadata.ErrInvalidPartitions, kerr.InvalidPartitions},
	{metadata.ErrInvalidReplicationFactor, kerr.InvalidReplicationFactor},
	{metadata.ErrInvalidReplicaAssignment, kerr.InvalidReplicaAssignment},
	{metadata.ErrInvalidConfig, kerr.InvalidConfig},
	{metadata.ErrInvalidQuota, kerr.InvalidRequest},
	{metadata.ErrCorruptCommand, kerr.KafkaStorageError},
	{metadata.ErrCorruptSnapshot, kerr.KafkaStorageError},
	{metadata.ErrClosed, kerr.NotController},
	{metadata.ErrOvertaken, kerr.RequestTimedOut},

	// replication/cluster. What was asked for may be done all the same.
	{cluster.ErrNoMajority, kerr.RequestTimedOut},
	{cluster.ErrUnanswered, kerr.RequestTimedOut},
	{cluster.ErrRefused, kerr.UnknownServerError},
	{cluster.ErrRecoveryRefused, kerr.UnknownServerError},
	{cluster.ErrRecoveryInterrupted, kerr.UnknownServerError},
	{cluster.ErrNoQuorum, kerr.InvalidReplicationFactor}, // as Kafka, with too few live brokers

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
	{groups.ErrGroupNotFound, kerr.GroupIDNotFound},
	{groups.ErrMemberIDRequired, kerr.MemberIDRequired},
	{groups.ErrGroupMaxSizeReached, kerr.GroupMaxSizeReached},
	{groups.ErrFencedInstanceID, kerr.FencedInstanceID},
	{groups.ErrGroupSubscribed, kerr.GroupSubscribedToTopic},
	{groups.ErrCommitTooLarge, kerr.InvalidCommitOffsetSize},
	{groups.ErrUnstableOffset, kerr.UnstableOffsetCommit},
	{coordinator.ErrStaleProducer, kerr.InvalidProducerEpoch}, // with one of replication, which counts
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
	{dispatch.ErrUnwanted, kerr.UnknownTopicOrPartition},
	{dispatch.ErrNotStored, kerr.RequestTimedOut},
	{dispatch.ErrLetterRefused, kerr.UnknownServerError}, // between a queue and a dead-letter topic

	// groups/txn. Clients that are too old for two of these get others; see txnCode.
	{txn.ErrInvalidID, kerr.InvalidRequest},
	{txn.ErrInvalidTimeout, kerr.InvalidTransactionTimeout},
	{txn.ErrConcurrentTransactions, kerr.ConcurrentTransactions},
	{txn.ErrProducerFenced, kerr.ProducerFenced},
	{txn.ErrInvalidProducerIDMapping, kerr.InvalidProducerIDMapping},
	{txn.ErrInvalidState, kerr.InvalidTxnState},
	{txn.ErrNotInTransaction, kerr.TransactionAbortable},
	{txn.ErrNotFound, kerr.TransactionalIDNotFound},
	{txn.ErrMarkerRefused, kerr.UnknownServerError}, // between the coordinator and its partitions

	// log.
	{log.ErrOffsetOutOfRange, kerr.OffsetOutOfRange},
	{log.ErrTooLarge, kerr.RecordListTooLarge},
	{log.ErrNoSpace, kerr.KafkaStorageError},
	{log.ErrNotReplayed, kerr.KafkaStorageError},
	{log.ErrNoPatch, kerr.KafkaStorageError},
	{log.ErrFailed, kerr.KafkaStorageError},
	{log.ErrClosed, kerr.NotLeaderForPartition},
	// The last ones are for the owner of the process; a client that sees one sees our mistake.
	{log.ErrStaleEpoch, kerr.UnknownServerError},
	{log.ErrBadBatch, kerr.UnknownServerError},
	{log.ErrBadFilter, kerr.UnknownServerError},
	{log.ErrFormatNewer, kerr.UnknownServerError},
	{log.ErrFormatUnknown, kerr.UnknownServerError},
	{replication.ErrOtherNode, kerr.UnknownServerError},

	// The wait for the gate ended with the connection: nobody reads this code.
	{context.Canceled, kerr.NetworkException},
	{context.DeadlineExceeded, kerr.RequestTimedOut},
}

// codeOf returns the Kafka code of an error: 0 for nil, UNKNOWN_SERVER_ERROR for one that no table
// knows.
func codeOf(err error) int16 {
	if err == nil {
		return 0
	}
	return kafkaError(err).Code
}

func kafkaError(err error) *kerr.Error {
	var r *refusal
	if errors.As(err, &r) {
		return r.kafka
	}
	var control *batch.ControlError
	if errors.As(err, &control) {
		return kerr.InvalidRecord
	}
	if at := mappedAt(err); at < len(mappings) {
		return mappings[at].kafka
	}
	return kerr.UnknownServerError
}

// places are where the errors of mappings stand there. A request may name a hundred thousand things
// that are not there: to look for each refusal down the whole table was most of their cost.
var places = func() map[error]int {
	at := make(map[error]int, len(mappings))
	for i, m := range mappings {
		at[m.err] = i
	}
	return at
}()

// mappedAt is where in mappings the first of the errors that err wraps stands, or the table's
// length.
func mappedAt(err error) int {
	first := len(mappings)
	for err != nil {
		if reflect.TypeOf(err).Comparable() {
			if at, ok := places[err]; ok {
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

// textBytesMax bounds a sentence of an answer: it may quote what the client sent, as long as that
// was.
const textBytesMax = 4 << 10

// textOf is the sentence that goes with an error where the protocol carries one: what happened, not
// the name of the code, which the client knows. Internal failures are not told to strangers.
func textOf(err error) *string {
	if err == nil {
		return nil
	}
	text := err.Error()
	if e := kafkaError(err); e == kerr.UnknownServerError {
		text = e.Description
	} else if namesFiles(err) {
		text = withoutFiles(err, e)
	}
	if len(text) > textBytesMax {
		text = strings.ToValidUTF8(text[:textBytesMax], "") + "…"
	}
	return &text
}
