package api

import (
	"encoding/binary"

	"github.com/chronosdb/chronosdb/replication/partition"
)

// This file encodes Fetch responses. kmsg's encoder copies records from separate buffers, whereas
// this encoder lets the log append them directly to the response. A differential test and a fuzz
// target check that both produce the same bytes in every version.

// The Fetch versions that introduced each change to the response.
const (
	fetchFlexible      = 12
	fetchTopicIDs      = 13
	fetchSessionsSince = 7
	fetchPreferred     = 11
	fetchLogStart      = 5
	fetchLeaderHint    = 16
)

// recordsGuessBytes is the default guess for the size of the records' length prefix in a flexible
// version. It is correct from 16 KiB to 2 MiB. A wrong guess means moving the records, which is
// cheap if they are small.
const recordsGuessBytes = 3

// abortedTxn is a transaction that a read_committed consumer must skip.
type abortedTxn struct{ producerID, firstOffset int64 }

// epochOffset is the point at which the client's log diverges from the broker's (tag 0).
type epochOffset struct {
	epoch  int32
	offset int64
}

// leaderEpoch is the current leader of a partition (tag 1).
type leaderEpoch struct{ leader, epoch int32 }

// endpoint is the client address of a node.
type endpoint struct {
	node int32
	host string
	port int32
}

// fetchedPartition holds the response fields of a partition other than its records.
type fetchedPartition struct {
	index         int32
	code          int16
	highWatermark int64
	lastStable    int64
	logStart      int64
	// aborted is nil, and encoded as null, unless the fetch is read_committed.
	aborted   []abortedTxn
	preferred int32 // read replica, -1 for none
	diverging *epochOffset
	leader    *leaderEpoch
	extent    *partition.Extent // records to be streamed later, or nil
}

// fetchEncoder appends a response of one version to dst.
type fetchEncoder struct {
	dst      []byte
	version  int16
	flexible bool
	gaps     gaps // relative to dst
}

func newFetchEncoder(dst []byte, version int16) fetchEncoder {
	return fetchEncoder{dst: dst, version: version, flexible: version >= fetchFlexible}
}

// sessionOffset is the byte position of the session ID in a response of version 7 or later.
const sessionOffset = 4 + 2

// begin starts a response with at most n topics. The caller passes the actual count to closeArray.
func (e *fetchEncoder) begin(code int16, session int32, n int) arrayLength {
	e.dst = binary.BigEndian.AppendUint32(e.dst, 0) // throttle
	if e.version >= fetchSessionsSince {
		e.dst = binary.BigEndian.AppendUint16(e.dst, uint16(code))
		e.dst = binary.BigEndian.AppendUint32(e.dst, uint32(session))
	}
	return e.openArray(n)
}

// setSession writes the session ID into the response that begins at start.
func (e *fetchEncoder) setSession(start int, id int32) {
	if e.version >= fetchSessionsSince {
		binary.BigEndian.PutUint32(e.dst[start+sessionOffset:], uint32(id))
	}
}

// arrayLength is the space reserved for an array length that is not known yet.
type arrayLength struct {
	at    int // relative to dst
	bytes int // size of the reserved space
}

// openArray reserves space for the length of an array of at most n elements.
func (e *fetchEncoder) openArray(n int) arrayLength {
	a := arrayLength{at: len(e.dst)}
	e.length(n)
	a.bytes = len(e.dst) - a.at
	return a
}

// closeArray writes the actual length n. If it needs less space than was reserved, the following
// bytes are moved up. That requires an array opened for more than 126 elements and closed with
// fewer.
func (e *fetchEncoder) closeArray(a arrayLength, n int) {
	var head [binary.MaxVarintLen32]byte
	length := appendLength(head[:0], n, e.flexible)
	copy(e.dst[a.at:], length)
	if less := a.bytes - len(length); less > 0 {
		copy(e.dst[a.at+len(length):], e.dst[a.at+a.bytes:])
		e.dst = e.dst[:len(e.dst)-less]
		e.gaps.shiftLeft(a.at, less)
	}
}

// topic starts a topic with at most n partitions. endTopic writes the actual count.
func (e *fetchEncoder) topic(name string, id [16]byte, n int) arrayLength {
	if e.version >= fetchTopicIDs {
		e.dst = append(e.dst, id[:]...)
	} else {
		e.dst = appendString(e.dst, name, e.flexible)
	}
	return e.openArray(n)
}

// endTopic closes a topic of n partitions.
func (e *fetchEncoder) endTopic(a arrayLength, n int) {
	e.closeArray(a, n)
	e.noTags()
}

// end completes the response. nodes are the brokers that its leader hints refer to.
func (e *fetchEncoder) end(nodes []broker) {
	if !e.flexible {
		return
	}
	if len(nodes) == 0 {
		e.noTags()
		return
	}
	e.dst = append(e.dst, 1, 0) // one tagged field, number 0
	at := len(e.dst)
	e.length(len(nodes))
	for _, n := range nodes {
		e.dst = binary.BigEndian.AppendUint32(e.dst, uint32(n.node))
		e.dst = appendString(e.dst, n.host, true)
		e.dst = binary.BigEndian.AppendUint32(e.dst, uint32(n.port))
		// The rack must match the Metadata response. Otherwise the Java client treats the broker as a
		// different node and stalls.
		if n.rack == nil {
			e.dst = append(e.dst, 0)
		} else {
			e.dst = appendString(e.dst, *n.rack, true)
		}
		e.noTags()
	}
	e.insertSize(at)
}

// insertSize inserts the size of dst[at:] as a varint at index at.
func (e *fetchEncoder) insertSize(at int) {
	size := len(e.dst) - at
	var head [binary.MaxVarintLen32]byte
	n := binary.PutUvarint(head[:], uint64(size))
	e.dst = append(e.dst, head[:n]...)
	copy(e.dst[at+n:], e.dst[at:at+size])
	copy(e.dst[at:], head[:n])
}

// reserve leaves space for the fields that precede a partition's records, and returns the index at
// which the partition starts. The caller appends the records to dst and then calls finish. If their
// size is close to expected, finish does not have to move them.
func (e *fetchEncoder) reserve(expected int) (at int) {
	at = len(e.dst)
	n := 4 + 2 + 8 + 8
	if e.version >= fetchLogStart {
		n += 8
	}
	if e.version >= fetchPreferred {
		n += 4
	}
	if e.flexible {
		var length [binary.MaxVarintLen64]byte
		n++ // no aborted transactions
		n += max(recordsGuessBytes, binary.PutUvarint(length[:], uint64(expected)+1))
	} else {
		n += 4 + 4
	}
	var zeros [64]byte
	e.dst = append(e.dst, zeros[:n]...)
	return at
}

// finish writes the fields of the partition that starts at index at. Its records are
// dst[recordsAt:], unless p.extent is set; then finish adds a gap for streaming them.
func (e *fetchEncoder) finish(at, recordsAt int, p fetchedPartition) {
	var fields [128]byte
	head := e.appendFields(fields[:0], p, e.recordBytes(recordsAt, p))
	if room := recordsAt - at; len(head) != room {
		records := e.dst[recordsAt:]
		if grown := len(head) - room; grown > 0 {
			e.dst = append(e.dst, head[:grown]...) // Extends dst; these bytes are overwritten.
		}
		copy(e.dst[at+len(head):], records)
		e.dst = e.dst[:at+len(head)+len(records)]
	}
	copy(e.dst[at:], head)
	if p.extent != nil {
		e.gaps = append(e.gaps, gap{len(e.dst), p.extent})
	}
	e.partitionTags(p)
}

// recordBytes returns the size of the records of the partition that is being encoded.
func (e *fetchEncoder) recordBytes(recordsAt int, p fetchedPartition) int {
	if p.extent != nil {
		return p.extent.Bytes()
	}
	return len(e.dst) - recordsAt
}

// appendFields appends all fields that precede the records, including their length.
func (e *fetchEncoder) appendFields(dst []byte, p fetchedPartition, recordBytes int) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(p.index))
	dst = binary.BigEndian.AppendUint16(dst, uint16(p.code))
	dst = binary.BigEndian.AppendUint64(dst, uint64(p.highWatermark))
	dst = binary.BigEndian.AppendUint64(dst, uint64(p.lastStable))
	if e.version >= fetchLogStart {
		dst = binary.BigEndian.AppendUint64(dst, uint64(p.logStart))
	}
	n := len(p.aborted)
	if p.aborted == nil {
		n = -1
	}
	dst = appendLength(dst, n, e.flexible)
	for _, a := range p.aborted {
		dst = binary.BigEndian.AppendUint64(dst, uint64(a.producerID))
		dst = binary.BigEndian.AppendUint64(dst, uint64(a.firstOffset))
		if e.flexible {
			dst = append(dst, 0)
		}
	}
	if e.version >= fetchPreferred {
		dst = binary.BigEndian.AppendUint32(dst, uint32(p.preferred))
	}
	// Never null, even with an error: kafka-python cannot read null records.
	return appendLength(dst, recordBytes, e.flexible)
}

func (e *fetchEncoder) partitionTags(p fetchedPartition) {
	if !e.flexible {
		return
	}
	var tags byte
	if p.diverging != nil {
		tags++
	}
	if p.leader != nil {
		tags++
	}
	e.dst = append(e.dst, tags)
	if d := p.diverging; d != nil {
		e.dst = append(e.dst, 0, 4+8+1)
		e.dst = binary.BigEndian.AppendUint32(e.dst, uint32(d.epoch))
		e.dst = binary.BigEndian.AppendUint64(e.dst, uint64(d.offset))
		e.dst = append(e.dst, 0)
	}
	if l := p.leader; l != nil {
		e.dst = append(e.dst, 1, 4+4+1)
		e.dst = binary.BigEndian.AppendUint32(e.dst, uint32(l.leader))
		e.dst = binary.BigEndian.AppendUint32(e.dst, uint32(l.epoch))
		e.dst = append(e.dst, 0)
	}
}

// length appends the length of an array.
func (e *fetchEncoder) length(n int) { e.dst = appendLength(e.dst, n, e.flexible) }

func (e *fetchEncoder) noTags() {
	if e.flexible {
		e.dst = append(e.dst, 0)
	}
}

// appendLength appends the length of an array or of bytes; -1 is null.
func appendLength(dst []byte, n int, flexible bool) []byte {
	if flexible {
		return binary.AppendUvarint(dst, uint64(n+1))
	}
	return binary.BigEndian.AppendUint32(dst, uint32(int32(n)))
}

func appendString(dst []byte, s string, flexible bool) []byte {
	if flexible {
		dst = binary.AppendUvarint(dst, uint64(len(s))+1)
	} else {
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(s)))
	}
	return append(dst, s...)
}
