package memory

// What things take, in bytes, as measured in the coordinators (package groups has the test). Texts
// and maps come on top, by the functions below.
const (
	// Group is a group without members and offsets, with its place in the shard and its timer.
	Group = 1150
	// Member is a member of a classic group, with its places in the maps of the group.
	Member = 250
	// PendingMember is an id that was handed out and that nobody has come back with.
	PendingMember = 100
	// ConsumerGroup is what a group takes besides as soon as its partitions are assigned by the
	// server, and ConsumerMember a member of it.
	ConsumerGroup  = 400
	ConsumerMember = 300
	// Subscription is one that members of such a group share; SubscribedTopic a topic that it finds.
	Subscription    = 400
	SubscribedTopic = 40
	// AssignedTopic is a topic in an assignment, AssignedPartition a partition, and HeldPartition a
	// partition that a member holds, in the map of who holds what.
	AssignedTopic     = 48
	AssignedPartition = 4
	HeldPartition     = 40
	// ShareGroup is what a share group takes besides, SharePartition a partition in which it has a
	// state, and SharePage a page of its unfinished records, without their bytes.
	ShareGroup     = 400
	SharePartition = 320
	SharePage      = 104
	// OpenTransaction is a transaction in which offsets of a group are committed.
	OpenTransaction = 400
	// TransactionalID is a transactional id without a transaction.
	TransactionalID = 320
	// TransactionPartition is a partition of an open transaction.
	TransactionPartition = 24
	// UnderWay is a record on its way to the disk, besides its bytes.
	UnderWay = 200
)

// The entries of maps, for the function Map.
const (
	// Offset is an offset in the map of its topic, OpenOffset one that a transaction has committed.
	Offset     = 72
	OpenOffset = 104
	// OffsetTopic is a topic in the map of a group's offsets, UndecidedOffset a partition in that of
	// commits on their way.
	OffsetTopic     = 24
	UndecidedOffset = 32
	// MapHeader is a map without its entries.
	MapHeader = 48
)

// textOverhead is the header of a string in another value, and what its text is rounded up by.
const textOverhead = 24

// Text is what a text of so many bytes takes that has a place of its own.
func Text(bytes int) int64 {
	if bytes == 0 {
		return 0
	}
	return textOverhead + int64(bytes)
}

// A map of Go keeps its entries in tables with a power of two of places, from mapSmall to mapTable.
// They are filled by seven eighths at most; a full one of the largest becomes two.
const (
	mapSmall = 8
	mapTable = 1024
)

// Map is what the entries of a map take, each with a byte of the map's own.
func Map(entries int, entryBytes int64) int64 {
	places := 0
	switch {
	case entries == 0:
	case entries <= mapSmall:
		places = mapSmall
	case entries > mapTable/8*7:
		places = entries * 7 / 4 // between one and two tables for what fills one
	default:
		for places = 2 * mapSmall; places/8*7 < entries; {
			places *= 2
		}
	}
	return int64(places) * (entryBytes + 1)
}
