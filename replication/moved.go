package replication

import (
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/validator"
)

// What has moved, under its old name, until its callers follow.

type AbortedTxn = partition.AbortedTxn
type Ack = progress.Ack
type AppendOptions = partition.AppendOptions
type AppendResult = progress.AppendResult

const BeforeHighWatermark = partition.BeforeHighWatermark
const EarliestTimestamp = partition.EarliestTimestamp

type EpochEnd = partition.EpochEnd

var ErrBadCursor = pending.ErrBadCursor
var ErrBadFilter = pending.ErrBadFilter
var ErrClosed = partition.ErrClosed
var ErrDisagree = datadir.ErrDisagree
var ErrFencedLeaderEpoch = partition.ErrFencedLeaderEpoch
var ErrInvalidDue = pending.ErrInvalidDue
var ErrInvalidProducerEpoch = producers.ErrInvalidProducerEpoch
var ErrInvalidTimestamp = validator.ErrInvalidTimestamp
var ErrInvalidTxnState = producers.ErrInvalidTxnState
var ErrKeyless = validator.ErrKeyless
var ErrMessageIDClaimed = partition.ErrMessageIDClaimed
var ErrNoTransactionalID = partition.ErrNoTransactionalID
var ErrNotEnoughReplicas = partition.ErrNotEnoughReplicas
var ErrNotPending = pending.ErrNotPending
var ErrNotSettled = partition.ErrNotSettled
var ErrOffline = partition.ErrOffline
var ErrOutOfOrderSequence = producers.ErrOutOfOrderSequence
var ErrReleasing = partition.ErrReleasing
var ErrStorage = partition.ErrStorage
var ErrTooManyPending = partition.ErrTooManyPending
var ErrTransactionCoordinatorFenced = producers.ErrTransactionCoordinatorFenced
var ErrUndeletable = partition.ErrUndeletable
var ErrUnknownLeaderEpoch = partition.ErrUnknownLeaderEpoch
var ErrUnknownPartition = partition.ErrUnknownPartition

type Extent = partition.Extent
type FetchRead = partition.FetchRead
type FetchState = partition.FetchState
type FoundOffset = partition.FoundOffset
type Histogram = pending.Histogram
type HistogramBucket = pending.Bucket

var InspectProducers = inspect.Producers

type InspectedProducer = producers.SnapshotProducer

var IsDeleted = inspect.IsDeleted

const JournalName = datadir.Journal

type KeylessError = validator.KeylessError

const LatestTimestamp = partition.LatestTimestamp
const MaxTimestamp = partition.MaxTimestamp

var NewCommittedWatcher = progress.NewCommittedWatcher
var NewOrigin = partition.NewOrigin
var NewWatcher = progress.NewWatcher

type OfflineError = partition.OfflineError
type Origin = partition.Origin
type Partition = partition.Partition
type PartitionVerifyOptions = inspect.PartitionVerifyOptions
type PendingCount = pending.Count
type PendingFilter = pending.Filter

const PendingLimitMax = pending.LimitMax

type PendingRecord = pending.Record
type ProducerInfo = producers.Info

const ProducersName = datadir.ProducerSnapshot
const StagingName = datadir.Staging
const SteerCancel = pending.Cancel
const SteerMove = pending.Move
const SteerNow = pending.Now

type SteerResult = pending.Result
type SteerVerb = pending.Verb
type TxnGuard = producers.TxnGuard
type TxnMarker = producers.TxnMarker
type VerifiedFolder = inspect.VerifiedFolder

var Verify = inspect.Verify

type VerifyOptions = inspect.VerifyOptions

const VerifyParallelMax = inspect.VerifyParallelMax

var VerifyPartition = inspect.VerifyPartition

type Watcher = progress.Watcher
