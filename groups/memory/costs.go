package memory

// These are the measured sizes of coordinator objects, in bytes. A test in package groups compares
// them with the heap. Strings and maps are counted separately, with Text and Map.
const (
	// Group is a group without members and offsets, including its shard slot and timer.
	Group = 1150
	// Member is a member of a classic group, including its entries in the group's maps.
	Member = 250
	// PendingMember is a member ID whose client has not joined with it yet.
	PendingMember = 100
	// ConsumerGroup is the additional size of a group that uses the consumer protocol. ConsumerMember
	// is a member of such a group.
	ConsumerGroup  = 400
	ConsumerMember = 300
	// Subscription is a subscription that members of a consumer group share. SubscribedTopic is a
	// topic that it matches.
	Subscription    = 400
	SubscribedTopic = 40
	// AssignedTopic and AssignedPartition are a topic and a partition in an assignment. HeldPartition
	// is an entry in the map of partition owners.
	AssignedTopic     = 48
	AssignedPartition = 4
	HeldPartition     = 40
	// ShareGroup is the additional size of a share group. SharePartition is a partition with a stored
	// state. SharePage is a page of unfinished records, without the encoded data.
	ShareGroup     = 400
	SharePartition = 320
	SharePage      = 120
	// OpenTransaction is a transaction in which offsets of a group are committed.
	OpenTransaction = 400
	// TransactionalID is a transactional ID without an open transaction.
	TransactionalID = 320
	// TransactionPartition is a partition of an open transaction.
	TransactionPartition = 24
	// InFlightRecord is the overhead of a record whose write is in flight.
	InFlightRecord = 200
)

// These are the sizes of map entries, for use with Map.
const (
	// Offset is a committed offset. OpenOffset is an offset in an open transaction.
	Offset     = 72
	OpenOffset = 104
	// OffsetTopic is a topic in a group's offset map. InFlightOffset is a partition in its map of
	// in-flight commits.
	OffsetTopic    = 24
	InFlightOffset = 32
	// MapHeader is a map without its entries.
	MapHeader = 48
)

// textOverhead covers a string header and the rounding of the allocation.
const textOverhead = 24

// Text returns the memory of a separately allocated string of the given length.
func Text(bytes int) int64 {
	if bytes == 0 {
		return 0
	}
	return textOverhead + int64(bytes)
}

// A Go map stores its entries in tables whose slot count is a power of two from mapSmall to
// mapTable. A table is at most seven eighths full. A full table of the largest size splits in two.
const (
	mapSmall = 8
	mapTable = 1024
)

// Map estimates the memory of a map's slots, including one control byte per slot.
func Map(entries int, entryBytes int64) int64 {
	slots := 0
	switch {
	case entries == 0:
	case entries <= mapSmall:
		slots = mapSmall
	case entries > mapTable/8*7:
		slots = entries * 7 / 4 // split tables are between half full and full
	default:
		for slots = 2 * mapSmall; slots/8*7 < entries; {
			slots *= 2
		}
	}
	return int64(slots) * (entryBytes + 1)
}
