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
	// AttrDelivery marks a batch in a partition log as delivered by the scheduler, so that recovery
	// can skip all other batches. Only the broker can set it.
	AttrDelivery int16 = 1 << 14
	// AttrMessageIDs marks a batch in a partition log that contains accepted message IDs, so that a
	// scan for IDs can skip all other batches. Only the broker can set it.
	AttrMessageIDs int16 = 1 << 13
	// AttrSupersedes marks a staged batch with records that cancel or replace pending records in other
	// partitions of the topic, so that recovery finds it without decoding other batches.
	AttrSupersedes int16 = 1 << 11
	// AttrSplit marks a staged or txn-staged batch that holds only part of a produced batch. The other
	// records are in the partition log, in a batch with the same base sequence.
	AttrSplit int16 = 1 << 12

	// attrClientMask holds the bits that are meaningful in a client's batch: codec, transactional and
	// timestamp type. The last is rejected too, but with its own error.
	attrClientMask = attrCodecMask | attrLogAppendTime | AttrTransactional

	kindShift       = 8
	kindMask  int16 = 7 << kindShift
)

// TimestampType reports whether the producer or the broker set a batch's timestamps.
type TimestampType int8

// The timestamp types of Kafka.
const (
	// CreateTime: each record carries the time its producer gave.
	CreateTime TimestampType = 0
	// LogAppendTime: every record has the batch's MaxTimestamp, set by the broker.
	LogAppendTime TimestampType = 1
)

// Kind is the type of a batch in a staging log, the log that holds scheduled records until they are
// due. It is stored in attribute bits 8 to 10.
type Kind int8

// The kinds of batches. Batches of a partition log have KindNone.
const (
	KindNone Kind = iota
	// KindStaged batches hold pending records, with the leader's scheduling decisions.
	KindStaged
	// KindSettlement batches record the outcome of staged records, such as their delivery.
	KindSettlement
	// KindCommand batches hold commands from the leader, an operator or another partition that apply
	// to records staged earlier.
	KindCommand
	// KindMessageIDs batches hold the message IDs of records that are no longer in the logs.
	KindMessageIDs
	// KindTransaction batches belong to a producer's transaction. They hold either records that await
	// its outcome or its end marker.
	KindTransaction
)

// Attributes returns the attribute bits of k, for BuilderOptions.
func (k Kind) Attributes() int16 { return int16(k) << kindShift & kindMask }

// KindOf returns the kind that attribute bits hold.
func KindOf(attributes int16) Kind { return Kind(attributes & kindMask >> kindShift) }

// redriveSequence is the base sequence of a batch that was redriven for one share group. The field
// has no meaning in a batch without a producer ID, where clients write -1 or 0. Unlike a new
// attribute bit, it is accepted and preserved by brokers of every release.
const redriveSequence Sequence = -0x52445256

// ForOneShareGroup returns o for a batch whose records each name the share group that they are for.
func (o BuilderOptions) ForOneShareGroup() BuilderOptions {
	o = o.NoProducer()
	o.BaseSequence = redriveSequence
	return o
}

// IsForOneShareGroup reports whether the batch was built with ForOneShareGroup. A client that
// copies its records builds a new batch, which is for all groups.
func (b Batch) IsForOneShareGroup() bool {
	return b.BaseSequence() == redriveSequence && b.ProducerID() == NoProducerID
}

// jobOptionsSequence is the base sequence of a batch whose records share groups have to inspect. It
// uses the same field as redriveSequence, for the same reason.
const jobOptionsSequence Sequence = -0x4a4f4253

// WithJobOptions returns o for a batch in which a record has a deadline or an overlap policy. See
// package job.
func (o BuilderOptions) WithJobOptions() BuilderOptions {
	o = o.NoProducer()
	o.BaseSequence = jobOptionsSequence
	return o
}

// HasJobOptions reports whether share groups apply the job options of the batch's records. That is
// the case if it was built with WithJobOptions or ForOneShareGroup.
func (b Batch) HasJobOptions() bool {
	return b.BaseSequence() == jobOptionsSequence && b.ProducerID() == NoProducerID ||
		b.IsForOneShareGroup()
}

// jobNamesSequence is the base sequence of a batch without job options in which a record has a
// schedule ID. It uses the same field as redriveSequence, for the same reason.
const jobNamesSequence Sequence = -0x4e414d45

// WithJobNames returns o for a batch in which a record has a schedule ID.
func (o BuilderOptions) WithJobNames() BuilderOptions {
	o = o.NoProducer()
	o.BaseSequence = jobNamesSequence
	return o
}

// MayHaveJobNames reports whether the batch was built with WithJobNames or has job options. Older
// releases deliver records with schedule IDs in batches that have neither mark.
func (b Batch) MayHaveJobNames() bool {
	return b.BaseSequence() == jobNamesSequence && b.ProducerID() == NoProducerID || b.HasJobOptions()
}
