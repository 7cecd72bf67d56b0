package api

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// fetchPass is one pass over all partitions of a fetch. It encodes a complete response, which is
// discarded if the fetch has to wait for more data.
type fetchPass struct {
	f         *fetchReply
	w         *Waiter
	e         fetchEncoder
	image     Image
	nodes     []broker
	bytes     int  // record bytes in the response
	left      int  // remainder of the response's byte limit
	lowMemory bool // memory limited the read; more data may exist
	final     bool // respond now, regardless of min_bytes
	err       error
	// counted is the total that is compared with min_bytes. It equals bytes, except that a full
	// partition contributes its whole limit.
	counted int
	// downloads has at most one entry for each partition whose records are in remote storage.
	downloads []*tier.PendingError
}

// gather runs one pass and appends the resulting response to dst.
func gather(f *fetchReply, w *Waiter, dst []byte) *fetchPass {
	g := &fetchPass{f: f, w: w, e: newFetchEncoder(dst, f.version), left: f.maxBytes}
	g.final = f.err != nil || len(f.partitions) == 0
	if f.err != nil {
		g.e.begin(f.call.codeOf(f.err, aboutAll), noSession, 0)
		g.e.end(nil)
		return g
	}
	g.image = f.s.o.Replicas.Image()
	topics := g.e.begin(0, noSession, len(f.topics))
	listed, next := 0, 0
	for i := range f.topics {
		t := &f.topics[i]
		if g.topic(t, f.partitions[next:next+t.count]) > 0 {
			listed++
		}
		if g.err != nil {
			return g
		}
		next += t.count
	}
	g.e.closeArray(topics, listed)
	// If memory is short, send the data that was read instead of releasing it and waiting for more.
	g.final = g.final || g.lowMemory && g.bytes > 0
	g.e.end(g.nodes)
	return g
}

// topic encodes one topic and returns how many of its partitions the response lists. A topic
// without listed partitions is omitted.
func (g *fetchPass) topic(t *fetchTopic, partitions []fetchPartition) (listed int) {
	topic, err := g.find(t)
	at := len(g.e.dst)
	length := g.e.topic(t.name, t.id, t.count)
	for i := range partitions {
		p := &partitions[i]
		g.partition(p, t, topic, err)
		if g.err != nil {
			return listed
		}
		if p.outcome.listed {
			listed++
		}
	}
	if listed == 0 {
		g.e.dst = g.e.dst[:at]
		return 0
	}
	g.e.endTopic(length, listed)
	return listed
}

// find looks up a topic and checks that the client may read it. Every pass checks again, so that a
// parked fetch or a session returns no records after a revocation.
func (g *fetchPass) find(t *fetchTopic) (*metadata.Topic, error) {
	c, byID := g.f.call, g.f.version >= fetchTopicIDs
	if !g.f.follower {
		return c.authorizedTopic(acl.Read, g.image, byID, t.name, t.id)
	}
	if err := c.authorize(acl.ClusterAction, acl.OfCluster()); err != nil {
		return nil, refusef(kerr.TopicAuthorizationFailed, "fetch with a replica ID: %v", err)
	}
	return findTopic(g.image, byID, t.name, t.id)
}

// partition reads and encodes one partition. An incremental fetch omits an unchanged partition.
func (g *fetchPass) partition(
	p *fetchPartition, t *fetchTopic, topic *metadata.Topic, err error,
) {
	p.found, p.records, p.full = nil, 0, false
	limit := min(p.read.MaxBytes, g.left)
	at := g.e.reserve(p.sent.bytes)
	recordsAt := len(g.e.dst)
	out := fetchedPartition{
		index: p.index, highWatermark: -1, lastStable: -1, logStart: -1, preferred: -1,
	}
	var state partition.FetchState
	preferred := int32(-1)
	if err == nil && g.f.rack != "" {
		preferred = g.f.s.preferredReadReplica(g.f.call, topic, p.index, g.f.rack)
	}
	if err == nil {
		state, err = g.read(p, topic, preferred >= 0)
	}
	if g.err != nil {
		return
	}
	if err != nil {
		g.e.dst = g.e.dst[:recordsAt]
		g.refuse(&out, t, topic, err)
	} else {
		out.highWatermark = int64(state.HighWatermark)
		out.lastStable = int64(state.LastStable)
		out.logStart = int64(state.LogStart)
		out.extent, out.preferred = state.Extent, preferred
		g.final = g.final || preferred >= 0
		if d := state.Diverging; d != nil {
			out.diverging = &epochOffset{int32(d.Epoch), int64(d.End)}
			g.final = true
		}
		if g.f.committed {
			out.aborted = make([]abortedTxn, len(state.Aborted)) // Never null for read_committed.
			for i, t := range state.Aborted {
				out.aborted[i] = abortedTxn{int64(t.ProducerID), int64(t.First)}
			}
		}
	}
	n := g.e.recordBytes(recordsAt, out)
	g.bytes += n
	g.left = max(g.left-n, 0)
	g.counted += n
	if p.full {
		g.counted += max(limit-n, 0)
		p.above = noOffset
	}
	p.outcome = fetchOutcome{
		highWatermark: out.highWatermark, logStart: out.logStart, code: out.code, bytes: n,
		diverging: out.diverging != nil || out.preferred >= 0, streamed: out.extent != nil,
	}
	if g.f.context.session != nil && !p.outcome.mustSend(p.sent) {
		g.e.dst = g.e.dst[:at]
		return
	}
	p.outcome.listed = true
	g.e.finish(at, recordsAt, out)
}

// refuse sets the error code of a partition, with a leader hint if the code and version call for
// it.
func (g *fetchPass) refuse(
	out *fetchedPartition, t *fetchTopic, topic *metadata.Topic, err error,
) {
	// A client repeats a failed fetch at once, so an outage of remote storage waits for max_wait.
	g.final = g.final || !errors.Is(err, tier.ErrUnavailable)
	out.code = g.f.call.codeOf(err, aboutPartition(t.name, t.id, out.index))
	hint := out.code == kerr.NotLeaderForPartition.Code || out.code == kerr.FencedLeaderEpoch.Code
	if !hint || g.f.version < fetchLeaderHint || topic == nil {
		return
	}
	leader, epoch, ok := g.f.s.leaderHint(g.f.call, topic, out.index)
	if !ok {
		return
	}
	out.leader = &leaderEpoch{leader.node, epoch}
	if !slices.ContainsFunc(g.nodes, func(b broker) bool { return b.node == leader.node }) {
		g.nodes = append(g.nodes, leader)
	}
}

// read appends a partition's records to the response. It appends none if the client is being
// redirected to another replica.
func (g *fetchPass) read(
	p *fetchPartition, topic *metadata.Topic, isRedirected bool,
) (state partition.FetchState, err error) {
	if g.f.follower {
		return state, fmt.Errorf("%w: replication does not use the Fetch API", errNotLeader)
	}
	find := g.f.s.o.Replicas.Partition
	if g.f.rack != "" {
		find = g.f.s.o.Cluster.Replica
	}
	part, err := find(topic.ID, p.index)
	if err != nil {
		return state, err
	}
	// Load the end offset before reading, so that any later append exceeds it and wakes the watcher.
	end := part.HighWatermark()
	if g.f.committed {
		end = part.LastStable()
	}
	if g.f.rack != "" && end <= p.read.From && isStranded(g.f.s.view(), topic, p.index) {
		return state, fmt.Errorf("%w: this replica is cut off, and gets no more records", errNotLeader)
	}
	p.found, p.above = part, max(p.read.From, end)
	r := p.read
	r.AnyReplica, r.Reader = g.f.rack != "", tier.Reader{Gone: g.w.Ctx.Done()}
	if isRedirected {
		end = r.From
	}
	r.MaxBytes, r.MinOne = min(r.MaxBytes, g.left), g.bytes == 0
	// Stream records only to clients that have received large responses; for other clients, locating
	// an extent is wasted work. Old versions are excluded because they must not receive zstd, and
	// detecting zstd requires reading the batch headers.
	if g.w.maxSent >= extentBytesMin && g.f.version >= fetchZstdVersionMin {
		r.ExtentBytesMin = extentBytesMin
	}
	overSizeLimit := g.bytes+r.MaxBytes > g.w.sizeLimit()
	var reserved reservation
	if end > r.From {
		reserved = g.reserveMemory(&r, p.sent.bytes)
	} else {
		r.MaxBytes, r.MinOne = 0, false
	}
	if g.err != nil {
		return state, nil
	}
	before := len(g.e.dst)
	state, err = g.readNonEmpty(p, r)
	n := len(g.e.dst) - before
	if state.Extent != nil {
		// Charge the extent as if it had been read, because it may be a single batch. The first extent of
		// a response is also charged for the streaming buffer that all extents share.
		if n = state.Extent.Bytes(); len(g.e.gaps) == 0 {
			n = max(n, FetchChunkBytes)
		}
	}
	g.w.resize(reserved, int64(n))
	// Data that arrived after the end offset was loaded does not make the partition full. The watcher
	// reports that data.
	p.full = p.full && end > p.read.From
	if overSizeLimit && p.full && n == 0 {
		g.w.hitLimit = true
	}
	return state, err
}

// reserveMemory reserves memory for a partition's records, lowers r.MaxBytes if less is available,
// and grows the buffer. If no memory is free, the first partition with data waits for the chunk
// pool and later partitions return nothing. expected is the partition's size in the previous
// response, since a consumer that is catching up reads about as much each time.
func (g *fetchPass) reserveMemory(r *partition.FetchRead, expected int) reservation {
	// A client must read smaller responses before it gets larger ones. Otherwise hundreds of clients
	// that request the maximum and never read would slow down all others.
	limit := g.w.sizeLimit() - g.bytes
	if limit <= 0 {
		g.lowMemory = true
		r.MaxBytes, r.MinOne = 0, false
		return reservation{}
	}
	r.MaxBytes = min(r.MaxBytes, limit)
	want := int64(r.MaxBytes)
	if r.MinOne {
		want = max(want, FetchChunkBytes) // The first batch may exceed the limit.
	}
	if want == 0 {
		return reservation{}
	}
	chunk := min(want, FetchChunkBytes)
	got, ok := g.w.tryReserve(want)
	for !ok && want/2 >= fetchReserveBytesMin {
		want /= 2
		got, ok = g.w.tryReserve(want)
	}
	if !ok {
		if g.bytes > 0 {
			g.lowMemory = true
			r.MaxBytes, r.MinOne = 0, false
			return reservation{}
		}
		want = chunk
		got, g.err = g.w.reserveChunk(want)
		if g.err != nil {
			return reservation{}
		}
	}
	g.lowMemory = g.lowMemory || int(want) < r.MaxBytes
	r.MaxBytes = min(r.MaxBytes, int(want))
	expected = int(min(want, int64(max(expected, fetchGrowBytes))))
	g.e.dst = g.w.Grow(g.e.dst, expected+fetchPartitionBytes)
	return got
}

// readNonEmpty reads until it finds a batch with records or reaches the end. It drops trailing
// empty batches and sets p.records and p.full.
func (g *fetchPass) readNonEmpty(
	p *fetchPartition, r partition.FetchRead,
) (state partition.FetchState, err error) {
	before := len(g.e.dst)
	for range emptyRunsMax {
		g.e.dst, state, err = p.found.Read(g.e.dst, r)
		if errors.Is(err, tier.ErrUnavailable) {
			p.above = noOffset // An append cannot help this fetch.
		}
		if download := tier.AsPending(err); download != nil {
			g.downloads = append(g.downloads, download)
			return state, nil
		}
		if err != nil {
			return state, err
		}
		bound := state.HighWatermark
		if r.ReadCommitted {
			bound = state.LastStable
		}
		if state.Extent != nil {
			first, end := state.Extent.Offsets()
			p.records, p.full = int(end-first), end < bound
			return state, nil
		}
		records := g.e.dst[before:]
		if len(records) == 0 {
			// With MinOne, an empty result means that no batch with records exists.
			p.full = r.From < bound && !r.MinOne
			return state, nil
		}
		seen, err := inspect(records, g.f.version < fetchZstdVersionMin)
		if err != nil {
			return state, err
		}
		g.e.dst = g.e.dst[:before+seen.nonEmptyBytes]
		if seen.nonEmptyBytes > 0 {
			p.records, p.full = seen.records, seen.next < bound
			return state, nil
		}
		// The first read has already validated the client's epochs.
		r.From, r.CurrentEpoch, r.LastFetchedEpoch = seen.next, -1, -1
	}
	return state, nil
}

// batchSummary summarizes the headers of a sequence of batches.
type batchSummary struct {
	nonEmptyBytes int          // length up to the end of the last non-empty batch
	next          batch.Offset // offset after the last batch
	records       int          // sum of the headers' record counts
}

// inspect summarizes complete batches. If noZstd is set, a zstd batch is an error.
func inspect(records []byte, noZstd bool) (seen batchSummary, err error) {
	for rest := records; len(rest) > 0; {
		b, after, err := batch.Next(rest)
		if err != nil {
			return seen, fmt.Errorf("log read returned an incomplete batch: %w", err)
		}
		if noZstd && b.Codec() == compression.Zstd {
			return seen, fmt.Errorf("%w: zstd needs fetch version %d",
				errUnsupportedCodec, fetchZstdVersionMin)
		}
		rest = after
		seen.next = b.LastOffset() + 1
		if b.Count() > 0 {
			seen.nonEmptyBytes = len(records) - len(rest)
			seen.records += b.Count()
		}
	}
	return seen, nil
}
