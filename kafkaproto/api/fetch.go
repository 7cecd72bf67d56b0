package api

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier"
)

const (
	// FetchBytesMaxDefault is the default of Options.FetchBytesMax, and of Kafka's fetch.max.bytes.
	FetchBytesMaxDefault = 55 << 20
	// fetchWaitMax limits how long a fetch may be parked. Kafka has no limit.
	fetchWaitMax = 5 * time.Minute
	// fetchGrowBytes is the buffer space allocated before a partition is read, unless its limit is
	// lower or its previous response was larger.
	fetchGrowBytes = 1 << 20
	// fetchReserveBytesMin is the smallest reservation to try in the shared response memory pool
	// before waiting for the chunk pool; see Memory.
	fetchReserveBytesMin = 64 << 10
	// FetchChunkBytes is the maximum that a fetch response reserves from the chunk pool.
	FetchChunkBytes = 1 << 20
	// fetchTopicBytes and fetchPartitionBytes are the memory that a parked fetch retains per topic and
	// per partition.
	fetchTopicBytes     = 96
	fetchPartitionBytes = 184
	// fetchSlackFactor limits the ratio of buffer capacity to response size while the response waits
	// for the socket. The whole buffer is charged to memory that other responses could use.
	fetchSlackFactor = 4
	// noOffset is above every high watermark.
	noOffset batch.Offset = math.MaxInt64
	// emptyRunsMax limits the consecutive reads of a partition that return only empty batches.
	emptyRunsMax = 64
)

// Fetch (key 1) reads batches from partitions.
//
// Behavior:
//   - The fetch runs on the connection's writer goroutine, after all earlier replies, and reads
//     batches directly into the response. Large ranges are read while the response is sent; see
//     Waiter.Stream.
//   - The response is immediate if max_wait is not positive, no partitions are requested, min_bytes
//     are available, or a partition has an error or diverges from the client's log. Otherwise the
//     fetch is parked on a channel until data arrives, max_wait expires or the server shuts down.
//   - As in Kafka, a partition with more data than its limit contributes the full limit to
//     min_bytes, even if whole batches do not fill it exactly.
//   - The first partition with data returns at least one batch, even if it exceeds every limit. The
//     limits apply to all further batches. A response is limited to 55 MiB. When response memory is
//     low, it is limited to the free memory but still has at least one batch.
//   - Batches are never split, so the first may start before the fetch offset. Records are never
//     null. A partition's data never ends with an empty batch or consists only of empty batches,
//     because kafkajs, kafka-go and librdkafka mishandle such responses.
//   - In a fetch session (KIP-227), an incremental request adds, updates and forgets partitions.
//     Its response lists only partitions with data, an error, or a changed high watermark or log
//     start offset. A partition that returned data moves to the end of the session's order.
//     Sessions survive a reconnect but not a restart, and are evicted by Kafka's rules.
//   - A read_committed fetch returns records below the last stable offset and lists the aborted
//     transactions among them. It wakes when a transaction ends, not on writes within a
//     transaction.
//   - A client that sends a rack is redirected to an in-sync replica in that rack (KIP-392). The
//     replica serves the records that it knows to be committed, and returns OFFSET_NOT_AVAILABLE
//     beyond them.
//   - Replication does not use this API. A fetch with a replica ID gets NOT_LEADER_OR_FOLLOWER.
//
// Version notes:
//   - v5: log start offset; v7: sessions; v9: leader epoch; v10: zstd
//   - v11: rack
//   - v12: flexible, diverging epoch; v13: topic IDs; v15: replica state as a tag
//   - v16: current leader and its node with NOT_LEADER_OR_FOLLOWER and FENCED_LEADER_EPOCH
func (s *Service) fetch(c *call, r *kmsg.FetchRequest) (Reply, error) {
	maxBytes := min(max(r.MaxBytes, 0), s.o.FetchBytesMax)
	f := &fetchReply{
		s:        s,
		call:     c,
		version:  c.Version,
		maxBytes: int(maxBytes),
		// As in Kafka, never wait for more bytes than the response may contain.
		minBytes: int(min(r.MinBytes, maxBytes)),
		wait:     min(time.Duration(r.MaxWaitMillis)*time.Millisecond, fetchWaitMax),
		follower: r.ReplicaID >= 0 || r.ReplicaState.ID >= 0,
		// Every isolation level other than read_committed reads up to the high watermark.
		committed: r.IsolationLevel == 1,
	}
	if s.o.Cluster != nil {
		f.rack = r.Rack
	}
	f.context = fetchContext{id: r.SessionID, epoch: r.SessionEpoch}
	if c.Version < fetchSessionsSince {
		f.context.epoch = sessionFinalEpoch
	}
	for i := range r.Topics {
		t := &r.Topics[i]
		f.topics = append(f.topics, fetchTopic{name: t.Topic, id: t.TopicID, count: len(t.Partitions)})
		for j := range t.Partitions {
			p := &t.Partitions[j]
			f.partitions = append(f.partitions, fetchPartition{
				index: p.Partition,
				read: partition.FetchRead{
					From:             batch.Offset(p.FetchOffset),
					MaxBytes:         int(max(p.PartitionMaxBytes, 0)),
					CurrentEpoch:     batch.LeaderEpoch(p.CurrentLeaderEpoch),
					LastFetchedEpoch: batch.LeaderEpoch(p.LastFetchedEpoch),
					ReadCommitted:    f.committed,
				},
			})
		}
	}
	for i := range r.ForgottenTopics {
		t := &r.ForgottenTopics[i]
		for _, index := range t.Partitions {
			f.context.forgotten = append(f.context.forgotten, sessionKey{t.Topic, t.TopicID, index})
		}
	}
	return f, nil
}

// fetchReply is the Reply for a fetch. It makes one or more passes over the partitions (see
// fetchPass) and parks between them.
type fetchReply struct {
	s                  *Service
	call               *call
	version            int16
	maxBytes, minBytes int
	wait               time.Duration
	follower           bool
	rack               string // the client's rack; set only in a cluster
	committed          bool
	err                error // top-level error
	topics             []fetchTopic
	partitions         []fetchPartition // partitions of all topics, in topic order
	context            fetchContext
}

type fetchTopic struct {
	name  string
	id    [16]byte
	count int // number of its entries in fetchReply.partitions
}

type fetchPartition struct {
	index int32
	read  partition.FetchRead
	// found is the partition as resolved by the last pass, or nil. above is the offset that its high
	// watermark must exceed before another pass can return more data, or noOffset if no pass can.
	found Partition
	above batch.Offset
	// full is true if the last pass found more data than the limits allowed.
	full bool
	// watched is the partition with which the watcher is registered.
	watched Partition
	// sent is the state last sent in the fetch session. outcome is the result of the last pass.
	sent    sentState
	outcome fetchOutcome
	// records is the number of records that the last pass found.
	records int
}

// Ready implements Reply.
func (f *fetchReply) Ready() bool { return false }

// Held implements Reply.
func (f *fetchReply) Held() int64 {
	n := int64(len(f.partitions)+len(f.context.forgotten)) * fetchPartitionBytes
	for i := range f.topics {
		n += fetchTopicBytes + int64(len(f.topics[i].name))
	}
	return n
}

// AppendBody implements Reply. It reads all partitions, and if there is too little data, discards
// the result and parks until another pass can return more.
func (f *fetchReply) AppendBody(w *Waiter, dst []byte) ([]byte, error) {
	start, began := len(dst), w.Clock.Now()
	f.resolveSession(w)
	f.limitToQuota()
	p := fetchWait{f: f, w: w}
	defer p.end()
	for {
		reserved := w.reserved
		g := gather(f, w, dst)
		dst = g.e.dst
		if g.err == nil && (g.final || g.counted >= f.minBytes || p.expired || f.wait <= 0) {
			return f.chargeQuotas(w, f.finishResponse(g, w, start, reserved), start, began), nil
		}
		g.e.gaps.release()
		if g.err != nil {
			return dst, g.err
		}
		w.rollBack(reserved)
		dst = w.Shrink(dst[:start])
		if err := p.park(f.minBytes-g.counted, g.downloads); err != nil {
			return dst, err
		}
	}
}

// finishResponse updates the fetch session and completes the response of the final pass, which
// begins at index start of the buffer.
func (f *fetchReply) finishResponse(
	g *fetchPass, w *Waiter, start int, reserved reservation,
) []byte {
	id, err := f.updateSession()
	if err != nil {
		g.e.gaps.release()
		w.rollBack(reserved)
		f.err = err
		return w.fit(gather(f, w, g.e.dst[:start]).e.dst, reserved)
	}
	g.e.setSession(start, id)
	f.recordServed()
	w.gaps = g.e.gaps
	if len(w.gaps) > 0 {
		// This part of the reservation is for the streaming buffer, so fit must not count it toward the
		// response buffer.
		reserved.shared += int64(max(w.gaps.bytes(), FetchChunkBytes))
	}
	return w.fit(g.e.dst, reserved)
}

// recordServed adds the response's bytes and records to the stats of each partition.
func (f *fetchReply) recordServed() {
	for i := range f.partitions {
		if p := &f.partitions[i]; p.outcome.listed && p.outcome.bytes > 0 {
			p.found.CountFetched(p.outcome.bytes, p.records)
		}
	}
}

// fetchWait holds the watcher and timer of a parked fetch.
type fetchWait struct {
	f       *fetchReply
	w       *Waiter
	watcher Watcher
	timeout <-chan time.Time // fires after max_wait
	expired bool             // the next pass is final, whatever it finds
}

// park waits until the partitions have gained the missing number of bytes since the last pass,
// a download ends, max_wait expires, or the server drains. The watcher counts the appended bytes,
// so no data is read again until there is enough.
func (p *fetchWait) park(missing int, downloads []*tier.PendingError) error {
	began := p.w.Clock.Now()
	defer func() { p.w.parked += p.w.Clock.Now().Sub(began) }()
	if p.watcher == nil {
		p.watcher = p.f.s.o.Replicas.NewWatcher(p.f.committed)
		p.timeout = p.w.arm(p.f.wait)
	}
	p.watcher.Need(int64(missing))
	for _, d := range downloads {
		stop := d.Notify(p.watcher.Wake)
		defer stop()
	}
	for i := range p.f.partitions {
		part := &p.f.partitions[i]
		if part.watched != nil && part.watched != part.found {
			part.watched.Unwatch(p.watcher)
		}
		part.watched = part.found
		if part.watched != nil {
			part.watched.Watch(p.watcher, part.above)
		}
	}
	select {
	case <-p.watcher.C():
		return nil
	case <-p.timeout:
		p.expired = true
		return nil
	case <-p.w.Drain:
		p.expired = true
		return nil
	case <-p.w.Ctx.Done():
		return p.w.Ctx.Err()
	}
}

// end stops the timer and unregisters the watcher.
func (p *fetchWait) end() {
	if p.watcher == nil {
		return
	}
	p.w.disarm()
	for i := range p.f.partitions {
		if part := p.f.partitions[i].watched; part != nil {
			part.Unwatch(p.watcher)
		}
	}
}
