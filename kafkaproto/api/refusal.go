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
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/validator"
)

// loudness says how loud a Kafka code is in the server's log.
type loudness struct {
	kafka *kerr.Error
	level zapcore.Level
	// expected are the APIs, by key, in which the code is everyday all the same.
	expected []int16
}

const (
	// everyday is what clients expect, and answer by themselves: nobody has to know.
	everyday = zapcore.DebugLevel
	// theirs is what a client's program or its user has to mend, or wonders about.
	theirs = zapcore.InfoLevel
	// ours is what whoever runs the server has to mend.
	ours = zapcore.WarnLevel
)

// loudnesses has every code that this package answers with; TestEveryCodeHasItsLoudness proves it.
var loudnesses = []loudness{
	// The way to the right node, and to a group or transaction that is on its way.
	{kafka: kerr.NotLeaderForPartition, level: everyday},
	{kafka: kerr.LeaderNotAvailable, level: everyday},
	{kafka: kerr.FencedLeaderEpoch, level: everyday},
	{kafka: kerr.UnknownLeaderEpoch, level: everyday},
	{kafka: kerr.OffsetNotAvailable, level: everyday},
	{kafka: kerr.NotCoordinator, level: everyday},
	{kafka: kerr.NotController, level: everyday},
	{kafka: kerr.CoordinatorNotAvailable, level: everyday},
	{kafka: kerr.CoordinatorLoadInProgress, level: everyday},
	{kafka: kerr.ConcurrentTransactions, level: everyday},
	{kafka: kerr.UnstableOffsetCommit, level: everyday},
	{kafka: kerr.RebalanceInProgress, level: everyday},
	{kafka: kerr.MemberIDRequired, level: everyday},
	{kafka: kerr.FetchSessionIDNotFound, level: everyday},
	{kafka: kerr.InvalidFetchSessionEpoch, level: everyday},
	{kafka: kerr.FetchSessionTopicIDError, level: everyday},
	{kafka: kerr.NetworkException, level: everyday},      // nobody reads the answer
	{kafka: kerr.OperationNotAttempted, level: everyday}, // for the sake of others, which are told

	// A member that was away too long joins anew; a commit of its that is refused means that
	// somebody reads the same records again.
	{kafka: kerr.UnknownMemberID, level: theirs, expected: memberKeys},
	{kafka: kerr.IllegalGeneration, level: theirs, expected: memberKeys},
	{kafka: kerr.StaleMemberEpoch, level: theirs, expected: memberKeys},
	{kafka: kerr.FencedMemberEpoch, level: theirs, expected: memberKeys},

	// A member of a share group opens a new session by itself. What it had in hand is done twice.
	{kafka: kerr.ShareSessionNotFound, level: theirs},
	{kafka: kerr.InvalidShareSessionEpoch, level: theirs},
	{kafka: kerr.InvalidRecordState, level: theirs},
	{kafka: kerr.ShareSessionLimitReached, level: ours},

	// What is asked for before it is made, or in a version that is tried first.
	{kafka: kerr.UnknownTopicOrPartition, level: theirs, expected: []int16{metadataKey}},
	{kafka: kerr.UnknownTopicID, level: theirs, expected: []int16{metadataKey, fetchKey}},
	{kafka: kerr.GroupIDNotFound, level: theirs, expected: describeKeys},
	{kafka: kerr.UnsupportedVersion, level: theirs, expected: []int16{apiVersionsKey}},

	// A producer that is fenced: another one has taken its place, or it was away too long.
	{kafka: kerr.InvalidProducerEpoch, level: theirs},
	{kafka: kerr.ProducerFenced, level: theirs},
	{kafka: kerr.InvalidProducerIDMapping, level: theirs},
	{kafka: kerr.TransactionCoordinatorFenced, level: theirs},
	{kafka: kerr.InvalidTxnState, level: theirs},
	{kafka: kerr.TransactionAbortable, level: theirs},
	{kafka: kerr.OutOfOrderSequenceNumber, level: theirs},

	// Records.
	{kafka: kerr.InvalidRecord, level: theirs},
	{kafka: kerr.CorruptMessage, level: theirs},
	{kafka: kerr.InvalidTimestamp, level: theirs},
	{kafka: kerr.MessageTooLarge, level: theirs},
	{kafka: kerr.RecordListTooLarge, level: theirs},
	{kafka: kerr.UnsupportedCompressionType, level: theirs},
	{kafka: kerr.InvalidRequiredAcks, level: theirs},
	{kafka: kerr.OffsetOutOfRange, level: theirs},

	// Topics, groups and configs.
	{kafka: kerr.InvalidRequest, level: theirs},
	{kafka: kerr.InvalidTopicException, level: theirs},
	{kafka: kerr.TopicAlreadyExists, level: theirs},
	{kafka: kerr.InvalidPartitions, level: theirs},
	{kafka: kerr.ElectionNotNeeded, level: theirs},
	{kafka: kerr.PreferredLeaderNotAvailable, level: theirs},
	{kafka: kerr.ReplicaNotAvailable, level: theirs},
	{kafka: kerr.NoReassignmentInProgress, level: theirs},
	{kafka: kerr.LogDirNotFound, level: theirs},
	{kafka: kerr.MismatchedEndpointType, level: theirs},
	{kafka: kerr.UnsupportedEndpointType, level: theirs},
	{kafka: kerr.InvalidReplicationFactor, level: theirs},
	{kafka: kerr.InvalidReplicaAssignment, level: theirs},
	{kafka: kerr.InvalidConfig, level: theirs},
	{kafka: kerr.PolicyViolation, level: theirs},
	{kafka: kerr.InvalidUpdateVersion, level: theirs},
	{kafka: kerr.BrokerIDNotRegistered, level: theirs},
	{kafka: kerr.ControllerIDNotRegistered, level: theirs},
	{kafka: kerr.InconsistentClusterID, level: theirs},
	{kafka: kerr.ThrottlingQuotaExceeded, level: theirs},
	{kafka: kerr.InvalidRegularExpression, level: theirs},
	{kafka: kerr.RebootstrapRequired, level: theirs},
	{kafka: kerr.OffsetMetadataTooLarge, level: theirs},
	{kafka: kerr.InvalidCommitOffsetSize, level: theirs},
	{kafka: kerr.InconsistentGroupProtocol, level: theirs},
	{kafka: kerr.InvalidGroupID, level: theirs},
	{kafka: kerr.InvalidSessionTimeout, level: theirs},
	{kafka: kerr.NonEmptyGroup, level: theirs},
	{kafka: kerr.GroupMaxSizeReached, level: theirs},
	{kafka: kerr.FencedInstanceID, level: theirs},
	{kafka: kerr.UnreleasedInstanceID, level: theirs},
	{kafka: kerr.UnsupportedAssignor, level: theirs},
	{kafka: kerr.GroupSubscribedToTopic, level: theirs},
	{kafka: kerr.InvalidTransactionTimeout, level: theirs},
	{kafka: kerr.TransactionalIDNotFound, level: theirs},
	{kafka: kerr.TransactionalIDAuthorizationFailed, level: theirs},

	// What needs users.
	{kafka: kerr.IllegalSaslState, level: theirs},
	{kafka: kerr.SecurityDisabled, level: theirs},
	{kafka: kerr.DelegationTokenRequestNotAllowed, level: theirs},
	{kafka: kerr.DuplicateResource, level: theirs},
	{kafka: kerr.ResourceNotFound, level: theirs},

	// The disk, its speed, and more replicas wanted than there are.
	{kafka: kerr.NotEnoughReplicas, level: ours},
	{kafka: kerr.RequestTimedOut, level: ours},
	{kafka: kerr.KafkaStorageError, level: ours},
	{kafka: kerr.UnknownServerError, level: ours},
}

// Keys of APIs in which a code is expected that is none elsewhere.
const (
	fetchKey             = 1
	metadataKey          = 3
	joinGroupKey         = 11
	heartbeatKey         = 12
	leaveGroupKey        = 13
	syncGroupKey         = 14
	describeGroupsKey    = 15
	consumerHeartbeatKey = 68
	describeConsumersKey = 69
	shareHeartbeatKey    = 76
)

// memberKeys are the APIs by which members learn that they have to join again.
var memberKeys = []int16{
	heartbeatKey, joinGroupKey, syncGroupKey, leaveGroupKey, consumerHeartbeatKey, shareHeartbeatKey,
}

// describeKeys are the APIs that tools try one after the other, for a group may be of either kind.
var describeKeys = []int16{describeGroupsKey, describeConsumersKey}

// passing are causes that are gone when the client asks again, whatever code it gets for them.
var passing = []error{
	txn.ErrConcurrentTransactions, groups.ErrCoordinatorLoading, groups.ErrCoordinatorNotAvailable,
	partition.ErrMessageIDClaimed, context.Canceled,
}

// ofFiles are errors whose texts name files of the server, for whoever runs it. So does all that
// the operating system refuses.
var ofFiles = []error{
	log.ErrOffsetOutOfRange, log.ErrNoSpace, log.ErrFailed, log.ErrClosed, log.ErrCorrupt,
	log.ErrUnreadable, log.ErrStaleEpoch, log.ErrTooLarge, log.ErrBadBatch, log.ErrBadFilter,
	log.ErrNotReplayed, log.ErrFormatNewer, log.ErrFormatUnknown, log.ErrTruncated, log.ErrNoPatch,
	journal.ErrClosed, journal.ErrFailed, journal.ErrNoSpace, journal.ErrFull, journal.ErrTooLarge,
	journal.ErrCorrupt, journal.ErrNotRecovered,
	metadata.ErrCorruptCommand, metadata.ErrCorruptSnapshot,
	partition.ErrOffline, partition.ErrStorage, datadir.ErrDisagree,
}

func namesFiles(err error) bool {
	var refused syscall.Errno
	var path *fs.PathError
	return errors.As(err, &refused) || errors.As(err, &path) ||
		slices.ContainsFunc(ofFiles, func(one error) bool { return errors.Is(err, one) })
}

// withoutFiles says to a client what is wrong with the server's files, and no more: where they are
// is no client's business. The line in the log has all of it.
func withoutFiles(err error, e *kerr.Error) string {
	var offline *partition.OfflineError
	switch {
	case errors.As(err, &offline):
		return "partition " + offline.Partition + " is offline; the server's log says why"
	case !log.IsTransient(err):
		return e.Description
	case log.IsReadError(err):
		return "the server cannot read from its disk; try again later"
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return "the server has no file handle left; try again later"
	default:
		return "the disk of the server is full; try again later"
	}
}

// levelOf is how loud a refusal is. A code that is not in the table is not hushed.
func levelOf(code int16, api int16, err error) zapcore.Level {
	for _, cause := range passing {
		if errors.Is(err, cause) {
			return everyday
		}
	}
	for i := range loudnesses {
		if l := &loudnesses[i]; l.kafka.Code == code {
			if slices.Contains(l.expected, api) {
				return everyday
			}
			return l.level
		}
	}
	return ours
}

// subject is what a refusal is about. It is made for every answer, so it is cheap: what it needs
// for a line is found when there is one.
type subject struct {
	kind      string // of name, as in clientlog.Place
	name      string
	id        [16]byte // of a topic without a name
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

// aboutAll is the subject of a refusal of a whole request.
var aboutAll = subject{partition: clientlog.None}

// codeOf returns the Kafka code of an error, and leaves a line about it in the server's log. All
// answers have their codes from here, so that none is refused without a trace.
func (c *call) codeOf(err error, about subject) int16 {
	if err == nil {
		return 0
	}
	return c.traced(codeOf(err), err, about)
}

// traced is codeOf where a client gets another code than that of the error, because it is too old.
func (c *call) traced(code int16, err error, about subject) int16 {
	if err == nil {
		return code
	}
	c.s.shortages.note(err)
	level := levelOf(code, c.Key, err)
	if !c.s.o.ClientLog.Enabled(level) {
		return code
	}
	c.s.o.ClientLog.Tell(clientlog.Event{
		Level: level, What: "client request refused", Client: c.client(),
		API: c.s.rows[c.Key].name, Place: c.placeOf(about, recordOf(err)),
		Code: kerr.TypedErrorForCode(code).Message, Cause: err.Error(),
	})
	return code
}

// notice leaves a line about what was accepted and does not do what the client may expect. record
// is its index in the batch, or clientlog.None.
func (c *call) notice(about subject, record int, sentence string) {
	c.s.o.ClientLog.Notice(c.client(), c.placeOf(about, record), sentence)
}

// changed leaves a line about a topic that the client has made or removed.
func (c *call) changed(what string, topic *metadata.Topic) {
	c.s.o.ClientLog.Tell(clientlog.Event{
		Level: zapcore.InfoLevel, What: what, Client: c.client(), API: c.s.rows[c.Key].name,
		Place: clientlog.Place{Name: topic.Name, Partition: clientlog.None, Record: clientlog.None},
	})
}

// placeOf finds the name of a topic of which the request has only the id.
func (c *call) placeOf(about subject, record int) clientlog.Place {
	at := clientlog.Place{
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

// client is who asked.
func (c *call) client() clientlog.Client {
	return clientlog.Client{ID: c.ClientID, Address: c.session.clientHost}
}

// recordOf is the index of the record that a batch was refused for, or clientlog.None.
func recordOf(err error) int {
	var record *batch.RecordError
	if errors.As(err, &record) {
		return record.Index
	}
	var keyless *validator.KeylessError
	if errors.As(err, &keyless) && len(keyless.Records) > 0 {
		return keyless.Records[0]
	}
	return clientlog.None
}
