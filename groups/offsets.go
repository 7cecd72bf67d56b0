package groups

import (
	"fmt"
	"iter"
	"maps"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/clock"
)

// topicPartition names what an offset is committed for.
type topicPartition struct {
	topic     string
	partition int32
}

// noExpiry is the expiry of an offset that follows the server's retention.
const noExpiry clock.UnixMs = -1

// committed is one durable offset.
type committed struct {
	offset      int64
	leaderEpoch int32
	metadata    string
	topicID     TopicID
	at          clock.UnixMs
	expires     clock.UnixMs // noExpiry, or what an old client asked for
}

// offsets are the durable offsets of one group: the fold of its records in log order.
type offsets struct {
	byTopic map[string]map[int32]committed
	open    openOffsets
	count   int // of both
	// kept is the memory of byTopic, and of the texts in open.
	kept int64
	// undecided counts, per key, commits whose outcome is not known. Tombstones have to
	// cover them too, and retention leaves them alone.
	undecided map[topicPartition]int
}

func newOffsets() offsets {
	return offsets{byTopic: make(map[string]map[int32]committed)}
}

func (o *offsets) get(k topicPartition) (committed, bool) {
	c, ok := o.byTopic[k.topic][k.partition]
	return c, ok
}

// set makes a record count that belongs to no transaction.
func (o *offsets) set(k topicPartition, c committed) {
	o.supersede(k, everything)
	o.put(k, c)
}

func (o *offsets) put(k topicPartition, c committed) {
	partitions := o.byTopic[k.topic]
	if partitions == nil {
		partitions = make(map[int32]committed)
		o.byTopic[k.topic] = partitions
	}
	old, known := partitions[k.partition]
	if !known {
		o.count++
		o.kept += offsetTopicBytes(k.topic, len(partitions)+1) -
			offsetTopicBytes(k.topic, len(partitions))
	}
	o.kept += int64(len(c.metadata) - len(old.metadata))
	partitions[k.partition] = c
}

func (o *offsets) remove(k topicPartition) {
	o.supersede(k, everything)
	partitions := o.byTopic[k.topic]
	old, known := partitions[k.partition]
	if !known {
		return
	}
	o.count--
	delete(partitions, k.partition)
	o.kept += offsetTopicBytes(k.topic, len(partitions)) -
		offsetTopicBytes(k.topic, len(partitions)+1) - int64(len(old.metadata))
	if len(partitions) == 0 {
		delete(o.byTopic, k.topic)
	}
}

// expect notes that commits are on their way, in a transaction or not, and decide that their
// outcome is known.
func (o *offsets) expect(keys []topicPartition, inTxn bool) {
	if o.undecided == nil {
		o.undecided = make(map[topicPartition]int, len(keys))
	}
	if inTxn && o.open.opening == nil {
		o.open.opening = make(map[topicPartition]int, len(keys))
	}
	for _, k := range keys {
		o.undecided[k]++
		if inTxn {
			o.open.opening[k]++
		}
	}
}

func (o *offsets) decide(keys []topicPartition, inTxn bool) {
	for _, k := range keys {
		countDown(o.undecided, k)
		if inTxn {
			countDown(o.open.opening, k)
		}
	}
	if len(o.undecided) == 0 && len(keys) > undecidedKept {
		// Maps do not shrink, and such a commit may come once.
		o.undecided, o.open.opening = nil, nil
	}
}

// undecidedKept is up to how many commits the map of those on their way is worth keeping.
const undecidedKept = 8

func countDown(counts map[topicPartition]int, k topicPartition) {
	counts[k]--
	if counts[k] == 0 {
		delete(counts, k)
	}
}

// keys returns every key, stored or on its way, that pick accepts.
func (o *offsets) keys(pick func(topicPartition) bool) []topicPartition {
	var all []topicPartition
	for topic, partitions := range o.byTopic {
		for p := range partitions {
			if k := (topicPartition{topic, p}); pick(k) {
				all = append(all, k)
			}
		}
	}
	others := make(map[topicPartition]int)
	maps.Copy(others, o.undecided)
	for _, held := range o.open.byProducer {
		for k := range held {
			others[k]++
		}
	}
	for k := range others {
		if _, stored := o.get(k); !stored && pick(k) {
			all = append(all, k)
		}
	}
	return all
}

// checkCommit decides whether the sender may commit (ClassicGroup.java,
// validateOffsetCommit).
func (g *group) checkCommit(fx *effects, r *CommitRequest) error {
	if g.state == Dead {
		return ErrCoordinatorNotAvailable
	}
	if g.shares != nil {
		return g.errIsShareGroup()
	}
	if g.consumers != nil {
		return g.consumers.CheckCommit(&consumer.Commit{
			MemberID: r.MemberID, Epoch: r.Generation, InstanceID: r.InstanceID,
			IsOld: r.BeforeMemberEpochs, Partitions: partitionsOf(r.Topics),
		})
	}
	if r.Generation < 0 && g.state == Empty {
		return nil // an administrator, or a consumer that assigns partitions itself
	}
	if r.Generation < 0 && r.MemberID == "" && r.InstanceID == nil {
		return ErrUnknownMember // the same, but the group has members
	}
	m, err := g.check(r.MemberID, r.InstanceID)
	if err != nil {
		return err
	}
	if r.Generation != g.generation {
		return ErrIllegalGeneration
	}
	if g.state == CompletingRebalance {
		// The partitions may be somebody else's by now.
		return ErrRebalanceInProgress
	}
	m.deadline = fx.Now.Add(m.session) // a commit is as good as a heartbeat
	return nil
}

func partitionsOf(topics []CommitTopic) iter.Seq2[assignor.TopicID, int32] {
	return func(yield func(assignor.TopicID, int32) bool) {
		for i := range topics {
			for j := range topics[i].Partitions {
				if !yield(assignor.TopicID(topics[i].TopicID), topics[i].Partitions[j].Partition) {
					return
				}
			}
		}
	}
}

// commit is the OffsetCommit transition.
func (g *group) commit(fx *effects, r *CommitRequest, reply func(CommitResponse)) error {
	fx.Touch(g)
	if err := g.checkCommit(fx, r); err != nil {
		return err
	}
	return g.storeCommit(fx, r, nil, reply)
}

// storeCommit stores what a checked request commits: in a transaction, unless that is nil.
func (g *group) storeCommit(
	fx *effects, r *CommitRequest, in *txnCommit, reply func(CommitResponse),
) error {
	plan := g.planCommit(fx, r)
	if plan.bytes > appendBytesMax {
		return fmt.Errorf("%d bytes in one request, allowed are %d: %w",
			plan.bytes, appendBytesMax, ErrCommitTooLarge)
	}
	if len(plan.keys) == 0 {
		fx.Answer(func() { reply(plan.response) })
		return nil
	}
	w := coordinator.Write{Records: plan.records}
	if in != nil {
		w.Append = inTransaction(func(log TxnOffsetsLog) (coordinator.Pending, error) {
			return log.AppendInTransaction(in.r, plan.records)
		})
	}
	g.offsets.expect(plan.keys, in != nil)
	w.Decided = func(fx *effects, err error) {
		g.offsets.decide(plan.keys, in != nil)
		if err != nil {
			g.env.count.commitFailures.Add(int64(len(plan.keys)))
			fx.Answer(func() { reply(refuseCommit(r, err)) })
			return
		}
		for i, k := range plan.keys {
			if in == nil {
				g.offsets.set(k, plan.values[i])
			} else {
				g.offsets.hold(in.r.ProducerID, k, plan.values[i])
			}
		}
		if in != nil {
			in.open.add(in.r.ProducerID, g.id)
		}
		g.env.count.commits.Add(int64(len(plan.keys)))
		fx.Answer(func() { reply(plan.response) })
	}
	g.store(fx, w)
	return nil
}

// commitPlan is what a commit will store, and the answer once it has.
type commitPlan struct {
	keys     []topicPartition
	values   []committed          // as many as keys
	records  []coordinator.Record // as many as keys
	bytes    int
	response CommitResponse
}

func (g *group) planCommit(fx *effects, r *CommitRequest) *commitPlan {
	now := fx.NowMs()
	expires := noExpiry
	if r.RetentionMs >= 0 {
		expires = now + clock.UnixMs(r.RetentionMs)
	}
	plan := &commitPlan{response: refuseCommit(r, nil)}
	n := 0
	for i := range r.Topics {
		n += len(r.Topics[i].Partitions)
	}
	plan.keys, plan.values = make([]topicPartition, 0, n), make([]committed, 0, n)
	plan.records = make([]coordinator.Record, 0, n)
	for i := range r.Topics {
		t := &r.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			k := topicPartition{t.Topic, p.Partition}
			if err := g.checkOffset(fx, k, p.Metadata); err != nil {
				plan.response.Topics[i].Partitions[j].Err = err
				continue
			}
			plan.add(g.id, k, committed{
				offset: p.Offset, leaderEpoch: p.LeaderEpoch, metadata: p.Metadata,
				topicID: t.TopicID, at: now, expires: expires,
			})
		}
	}
	return plan
}

func (p *commitPlan) add(groupID string, k topicPartition, c committed) {
	record := offsetRecord(groupID, k, &c)
	p.keys = append(p.keys, k)
	p.values = append(p.values, c)
	p.records = append(p.records, record)
	p.bytes += record.Size()
}

func (g *group) checkOffset(fx *effects, k topicPartition, metadata string) error {
	if len(metadata) > g.env.o.OffsetMetadataMaxBytes {
		return fmt.Errorf("%d bytes beside the offset of %s-%d, allowed are %d: %w",
			len(metadata), k.topic, k.partition, g.env.o.OffsetMetadataMaxBytes,
			ErrOffsetMetadataTooLarge)
	}
	if len(k.topic) > storedStringBytesMax {
		return fmt.Errorf("topic name of %d bytes, allowed are %d: %w",
			len(k.topic), storedStringBytesMax, ErrLimit)
	}
	// The offset of a partition that has one takes its place, with a text about as long.
	old, isKnown := g.offsets.get(k)
	more := len(metadata) - max(len(old.metadata), metadataBytesFree)
	if !isKnown && g.offsets.undecided[k] == 0 && !g.offsets.open.has(k) {
		more = len(metadata) + memory.Offset
	}
	return refuseAs(ErrCommitTooLarge, fx.Grow(g, memory.Usage{Kept: int64(more)}))
}

// refuseCommit mirrors the request with the same outcome for every partition.
func refuseCommit(r *CommitRequest, err error) CommitResponse {
	resp := CommitResponse{Err: err, Topics: make([]CommitTopicResult, len(r.Topics))}
	for i := range r.Topics {
		t := &r.Topics[i]
		partitions := make([]CommitPartitionResult, len(t.Partitions))
		for j := range t.Partitions {
			partitions[j] = CommitPartitionResult{Partition: t.Partitions[j].Partition, Err: err}
		}
		resp.Topics[i] = CommitTopicResult{
			Topic: t.Topic, TopicID: t.TopicID, Partitions: partitions,
		}
	}
	return resp
}
