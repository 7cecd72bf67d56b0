package api

import (
	"container/list"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// In a fetch session (KIP-227), the server caches the partitions that a consumer fetches, so that
// requests and responses list only the partitions that changed. The rules for epochs and for
// including a partition follow Kafka's FetchSession.scala.

const (
	// sessionInitialEpoch marks a full fetch that requests a new session.
	sessionInitialEpoch = 0
	// sessionFinalEpoch marks a sessionless full fetch. It closes the session that the request names.
	sessionFinalEpoch = -1
	// noSession is the session ID of a response without a session.
	noSession = 0
)

// sessionKey identifies a partition in a session, by topic name or topic ID depending on the
// request version.
type sessionKey struct {
	name  string
	id    [16]byte
	index int32
}

// sessionPartition caches the last fetch parameters and the last response state of a partition.
type sessionPartition struct {
	key  sessionKey
	read partition.FetchRead
	sent sentState
}

// sentState is the partition state last sent to the client. An offset of -1 means unknown, which
// forces the partition into the next response.
type sentState struct {
	highWatermark, logStart int64
	bytes                   int // record bytes last buffered for the partition
}

// fetchSession is the cached fetch state of one consumer. It is not tied to a connection.
type fetchSession struct {
	id        int32  // assigned on insertion into the cache
	usesIDs   bool   // requests identify topics by ID
	principal string // the only principal that can use or close the session
	created   time.Time

	// These fields are guarded by the cache's mutex.
	lruElem  *list.Element // entry in the cache's LRU list
	lastUsed time.Time
	size     int // partition count charged to the cache

	mu struct {
		lockorder.Mutex[lockorder.FetchSession]
		epoch int32      // epoch expected in the next request
		order *list.List // *sessionPartition values, in read order
		byKey map[sessionKey]*list.Element
	}
}

func newFetchSession(usesIDs bool, now time.Time) *fetchSession {
	s := &fetchSession{usesIDs: usesIDs, created: now}
	s.mu.epoch = nextSessionEpoch(sessionInitialEpoch)
	s.mu.order = list.New()
	s.mu.byKey = map[sessionKey]*list.Element{}
	return s
}

// nextSessionEpoch increments an epoch. It wraps to 1, because 0 and -1 have special meanings.
func nextSessionEpoch(epoch int32) int32 {
	if epoch == math.MaxInt32 {
		return 1
	}
	return epoch + 1
}

// setLocked adds a partition or updates its fetch parameters.
func (s *fetchSession) setLocked(key sessionKey, read partition.FetchRead) {
	if at := s.mu.byKey[key]; at != nil {
		partitionAt(at).read = read
		return
	}
	s.mu.byKey[key] = s.mu.order.PushBack(&sessionPartition{
		key: key, read: read, sent: sentState{highWatermark: -1, logStart: -1},
	})
}

// forgetLocked removes a partition, if it is there.
func (s *fetchSession) forgetLocked(key sessionKey) {
	if at := s.mu.byKey[key]; at != nil {
		s.mu.order.Remove(at)
		delete(s.mu.byKey, key)
	}
}

// recordSentLocked records the state that a response reported for a partition. A partition that
// returned data moves to the end of the order, so that a busy partition cannot starve the others.
func (s *fetchSession) recordSentLocked(key sessionKey, out fetchOutcome) {
	at := s.mu.byKey[key]
	if at == nil {
		return
	}
	sent := &partitionAt(at).sent
	sent.highWatermark, sent.logStart, sent.bytes = out.highWatermark, out.logStart, out.bytes
	if out.streamed {
		sent.bytes = 0
	}
	if out.code != 0 {
		// Force the partition into the first response after the error clears.
		sent.highWatermark = -1
	}
	if out.bytes > 0 {
		s.mu.order.MoveToBack(at)
	}
}

// eachLocked calls fn for each partition in session order.
func (s *fetchSession) eachLocked(fn func(p *sessionPartition)) {
	for at := s.mu.order.Front(); at != nil; at = at.Next() {
		fn(partitionAt(at))
	}
}

func partitionAt(at *list.Element) *sessionPartition {
	p, _ := at.Value.(*sessionPartition) // Nothing else is ever put into the list.
	return p
}

// fetchOutcome is the result of one fetch pass for one partition.
type fetchOutcome struct {
	highWatermark, logStart int64
	code                    int16
	bytes                   int  // size of the records
	diverging               bool // has a diverging epoch or a preferred read replica
	streamed                bool // the records are read while they are sent
	listed                  bool // the response includes the partition
}

// mustSend reports whether an incremental response must include the partition, given the state last
// sent. It corresponds to Kafka's CachedPartition.maybeUpdateResponseData.
func (o *fetchOutcome) mustSend(sent sentState) bool {
	return o.bytes > 0 || o.code != 0 || o.diverging ||
		o.highWatermark != sent.highWatermark || o.logStart != sent.logStart
}
