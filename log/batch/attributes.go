package batch

// The attribute bits of a batch. With attrDeleteHorizon the base timestamp is the time from which
// compaction may remove the batch's tombstones or marker, and deltas count from it.
const (
	attrCodecMask     int16 = 0x7
	attrLogAppendTime int16 = 1 << 3
	attrControl       int16 = 1 << 5
	attrDeleteHorizon int16 = 1 << 6

	// AttrTransactional marks a batch that belongs to its producer's transaction.
	AttrTransactional int16 = 1 << 4
	// AttrMark marks a batch in a partition log as a delivery of the scheduler, so
	// that recovery opens no other batch. Only our own appends can set it.
	AttrMark int16 = 1 << 14
	// AttrMessageIDs marks a batch in a partition log some of whose records have a message id that
	// counts, so that who looks for them opens no other batch. Only our own appends can set it.
	AttrMessageIDs int16 = 1 << 13
	// AttrElsewhere marks a staged batch some of whose records end what waits in other partitions of
	// the topic under their ids, so that a start finds it without opening others.
	AttrElsewhere int16 = 1 << 11
	// AttrParted marks a staged or held batch some of whose records are in the partition log, as a
	// batch with the same first sequence.
	AttrParted int16 = 1 << 12

	// attrClientMask holds the bits that a client may set at all: codec, transactional, and
	// timestamp type (refused with its own error).
	attrClientMask = attrCodecMask | attrLogAppendTime | AttrTransactional

	kindShift       = 8
	kindMask  int16 = 7 << kindShift
)

// TimestampType says what the timestamps of a batch are.
type TimestampType int8

// The timestamp types of Kafka.
const (
	// CreateTime: each record carries the time its producer gave.
	CreateTime TimestampType = 0
	// LogAppendTime: every record has the batch's MaxTimestamp, set by the broker.
	LogAppendTime TimestampType = 1
)

// Kind says what a batch of a staging log is. It lives in attribute bits 8 to 10.
type Kind int8

// The kinds of batches. Batches of a partition log have KindNone.
const (
	KindNone Kind = iota
	// KindStaged batches hold records that wait, with the leader's decisions.
	KindStaged
	// KindSettlement batches say what became of staged records.
	KindSettlement
	// KindCommand batches say what the leader, an operator or another partition has decided about
	// records after they were staged.
	KindCommand
	// KindMessageIDs batches hold message ids of records that are not in the logs any more.
	KindMessageIDs
	// KindTransaction batches belong to a producer's transaction: they hold records until it ends, or
	// are the marker of its end.
	KindTransaction
)

// Attributes returns the attribute bits of k, for BuilderOptions.
func (k Kind) Attributes() int16 { return int16(k) << kindShift & kindMask }

// KindOf returns the kind that attribute bits hold.
func KindOf(attributes int16) Kind { return Kind(attributes & kindMask >> kindShift) }

// redriveSequence is the base sequence of a batch that was redriven for one share group. The field
// has no meaning in a batch without a producer id, where clients write -1 or 0. Unlike a new
// attribute bit, it is accepted and preserved by brokers of every release.
const redriveSequence Sequence = -0x52445256

// ForOneShareGroup returns o for a batch whose records each name the share group that they are for.
func (o BuilderOptions) ForOneShareGroup() BuilderOptions {
	o = o.NoProducer()
	o.BaseSequence = redriveSequence
	return o
}

// IsForOneShareGroup says whether the batch was built with ForOneShareGroup. A client that copies
// its records builds a new batch, which is for all groups.
func (b Batch) IsForOneShareGroup() bool {
	return b.BaseSequence() == redriveSequence && b.ProducerID() == NoProducerID
}
