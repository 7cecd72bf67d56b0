package groups

import (
	"cmp"
	"fmt"
	"iter"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// consumers is the state of a group that uses the consumer protocol (KIP-848). Package consumer
// implements the protocol; this file stores its records and sends its responses. Offsets are
// handled as for any other group.
type consumers struct {
	*consumer.Group
	// lastWrite is the newest in-flight write, or nil. A response that has no records of its own waits
	// for this write, because it may reveal the state being written.
	lastWrite *consumersWrite
	// downgrading is set while the write that converts the group to a classic group is in flight.
	downgrading bool
}

type consumersWrite struct {
	// then holds the callbacks that run under the shard's lock when the write completes.
	then []func(fx *effects, ok bool)
}

func (c *consumers) isRemovable() bool {
	return c == nil || c.Size() == 0 && !c.IsStored() && c.lastWrite == nil
}

// noTopics is the empty topic metadata that is used if Options.Topics is nil.
type noTopics struct{}

func (noTopics) Version() int64                              { return 1 }
func (noTopics) Topic(string) (topic assignor.Topic, _ bool) { return topic, false }
func (noTopics) Name(assignor.TopicID) (string, bool)        { return "", false }
func (noTopics) All() iter.Seq2[string, assignor.Topic] {
	return func(func(string, assignor.Topic) bool) {}
}

// ConsumerHeartbeat handles ConsumerGroupHeartbeat. It replies once the state in the response is
// durable. The call may block for a few seconds if it has to match a regular expression against all
// topics.
func (c *Coordinator) ConsumerHeartbeat(
	groupID string, r consumer.HeartbeatRequest, reply func(consumer.HeartbeatResponse),
) {
	reject := func(err error) { reply(consumer.HeartbeatResponse{Err: err, MemberID: r.MemberID}) }
	if r.MemberID == "" && r.MemberEpoch == consumer.JoinEpoch {
		r.MemberID = c.env.newMemberID(r.ClientID)
	}
	if err := cmp.Or(checkGroupID(groupID), r.Validate(&c.o.Consumer)); err != nil {
		reject(err)
		return
	}
	var search *consumer.Search
	beat := func(fx *effects, g *group) error {
		if search == nil {
			if search = c.env.search(fx, g, &r); search != nil {
				return nil // run the search without the lock, then retry the heartbeat
			}
		}
		g, err := c.consumersOf(fx, g, groupID, &r)
		if err == nil {
			g.consumerHeartbeat(fx, &r, search, reply)
		}
		return err
	}
	err := c.updateAs(r.Principal, groupID, beat)
	if err == nil && search != nil {
		if err = c.runSearch(search, groupID); err == nil {
			err = c.updateAs(r.Principal, groupID, beat)
		}
	}
	if err != nil {
		reject(err)
	}
}

// search returns the regular expression search that must run before the heartbeat, or nil. g may be
// nil or a classic group.
func (e *env) search(
	fx *effects, g *group, r *consumer.HeartbeatRequest,
) *consumer.Search {
	var known *consumer.Group
	if g != nil && g.consumers != nil {
		known = g.consumers.Group
	}
	return known.Search(e.moment(fx), r)
}

// runSearch matches a regular expression against all topics. An error fails the heartbeat.
func (c *Coordinator) runSearch(search *consumer.Search, groupID string) error {
	late, err := search.Run(c.o.Clock)
	if late {
		c.env.log.Warn("a regular expression takes too long to match against all topics; "+
			"members keep the topics that they have", zap.String("group", groupID))
	}
	return err
}

// consumersOf returns g as a consumer group, and reserves memory for the heartbeat. For a joining
// member it creates the group if g is nil, or converts a classic group.
func (c *Coordinator) consumersOf(
	fx *effects, g *group, groupID string, r *consumer.HeartbeatRequest,
) (*group, error) {
	join := r.MemberEpoch == consumer.JoinEpoch
	switch {
	case g != nil && g.shares != nil && g.state != Dead:
		return nil, g.errIsShareGroup()
	case g == nil && !join, g != nil && g.consumers == nil && g.state == Empty && !join:
		// Kafka returns GROUP_ID_NOT_FOUND, which is fatal for the client. This error makes it rejoin.
		return nil, fmt.Errorf("group %q has no members: %w", groupID, ErrUnknownMember)
	case g == nil:
		var err error
		if g, err = c.create(fx, groupID); err != nil {
			return nil, asMemoryError(ErrGroupMaxSizeReached, err)
		}
	case g.state == Dead:
		return nil, ErrCoordinatorNotAvailable // the group is being deleted; the client retries
	}
	if err := g.reserveHeartbeat(fx, r); err != nil {
		return nil, err
	}
	if g.state != Empty {
		return g, g.upgrade(fx, r)
	}
	if g.consumers == nil {
		g.consumers = &consumers{Group: consumer.NewGroup(groupID, &c.o.Consumer)}
		g.protocolType = consumerProtocolType
	}
	return g, nil
}

// moment returns the current time and topic metadata.
func (e *env) moment(fx *effects) consumer.Moment {
	return consumer.Moment{Now: fx.Now, NowMs: fx.NowMs(), Topics: e.o.Topics()}
}

func (g *group) consumerHeartbeat(
	fx *effects, r *consumer.HeartbeatRequest, found *consumer.Search,
	reply func(consumer.HeartbeatResponse),
) {
	g.consumers.Configure(g.env.o.consumerOf(g.id))
	size, epoch := g.consumers.Size(), g.consumers.Epoch()
	at := g.env.moment(fx)
	at.Found = found
	response, records := g.consumers.Heartbeat(at, r)
	if g.consumers.Size() < size {
		g.env.logRemoval(g.id, r.MemberID, removedLeft)
	} else if g.consumers.Size() > size {
		g.env.log.Info("consumer group membership changed", zap.String("group", g.id),
			zap.String("member", r.MemberID), zap.Int32("member epoch", r.MemberEpoch),
			zap.Int("members", g.consumers.Size()))
	}
	g.consumersChanged(fx, epoch, records, func(fx *effects, ok bool) {
		if !ok {
			response = consumer.HeartbeatResponse{
				Err: ErrCoordinatorNotAvailable, MemberID: r.MemberID,
			}
		}
		fx.Respond(func() { reply(response) })
	})
}

// consumersChanged finishes a change of the consumer group. It updates the metrics, stores the
// records and starts a downgrade if one is due. epoch is the group epoch before the change.
func (g *group) consumersChanged(
	fx *effects, epoch int32, changes []consumer.Record, then func(fx *effects, ok bool),
) {
	fx.Touch(g)
	c := g.consumers
	g.env.count.rebalances.Add(int64(c.Epoch() - epoch))
	if c.Epoch() != epoch && c.Size() == 0 {
		g.stateSince = fx.NowMs() // offset retention starts now
	}
	g.storeConsumers(fx, changes, then)
	if len(changes) > 0 {
		g.maybeDowngrade(fx)
	}
}

// storeConsumers stores the records of a change, preceded by a tombstone if the group has a classic
// record. If there are no records, it runs the callback once all earlier writes have completed.
func (g *group) storeConsumers(
	fx *effects, changes []consumer.Record, then func(fx *effects, ok bool),
) {
	c := g.consumers
	if len(changes) == 0 {
		if c.lastWrite == nil {
			then(fx, true)
		} else {
			c.lastWrite.then = append(c.lastWrite.then, then)
		}
		return
	}
	records := make([]coordinator.Record, 0, len(changes)+1)
	endsClassic := g.stored || g.saved != g.revision // a classic record may be in the log
	if endsClassic {
		records = append(records, groupTombstone(g.id, fx.NowMs()).Record)
	}
	records = appendStamped(records, changes, fx)
	w := &consumersWrite{then: []func(*effects, bool){then}}
	c.lastWrite = w
	g.storeInParts(fx, records, func(fx *effects, err error) {
		if err == nil && endsClassic {
			g.stored, g.saved = false, g.revision
		}
		ok := c.CompleteWrite(err)
		if c.lastWrite == w {
			c.lastWrite = nil
		}
		for _, then := range w.then {
			then(fx, ok)
		}
	}, nil)
}

// storeInParts stores records in as few appends as the size limit allows. If stored is not nil, it
// receives the index range of each durable append. The callback then runs after the last append and
// receives the first error.
func (g *group) storeInParts(
	fx *effects, records []coordinator.Record, then func(fx *effects, err error),
	stored func(from, to int),
) {
	var first error
	for to := 0; to < len(records); {
		from, bytes := to, 0
		for to < len(records) && (to == from || bytes+records[to].Size() <= appendBytesMax) {
			bytes += records[to].Size()
			to++
		}
		end := to
		g.store(fx, coordinator.Write{
			Records: records[from:end],
			OnComplete: func(fx *effects, err error) {
				if first == nil {
					first = err
				}
				if err == nil && stored != nil {
					stored(from, end)
				}
				if end == len(records) {
					then(fx, first)
				}
			},
		})
	}
}

// deleteConsumers deletes the records of an empty consumer group, and clears g.consumers once the
// tombstones are durable. The callback receives the outcome.
func (g *group) deleteConsumers(fx *effects, then func(fx *effects, err error)) {
	c := g.consumers
	if c.isRemovable() {
		g.consumers = nil
		then(fx, nil)
		return
	}
	g.storeConsumers(fx, c.Delete(), func(fx *effects, ok bool) {
		if !ok {
			then(fx, ErrCoordinatorNotAvailable)
			return
		}
		if c.lastWrite == nil && c.Size() == 0 && g.consumers == c {
			g.consumers = nil
		}
		then(fx, nil)
	})
}

func (g *group) consumersDeadline() time.Time {
	if g.consumers == nil {
		return time.Time{}
	}
	return g.consumers.NextDeadline()
}

// tickConsumers removes the members whose session or rebalance timeout has expired.
func (g *group) tickConsumers(fx *effects) {
	if g.consumers == nil {
		return
	}
	epoch := g.consumers.Epoch()
	removed, records := g.consumers.Tick(fx.Now)
	for _, r := range removed {
		if r.Late {
			g.env.logRemoval(g.id, r.MemberID, removedLate)
		} else {
			g.env.logRemoval(g.id, r.MemberID, removedSilent)
			g.env.count.sessionTimeouts.Add(1)
		}
	}
	g.consumersChanged(fx, epoch, records, func(*effects, bool) {})
}

// applyConsumers replays a consumer group record, or notes that its type is unknown.
func (r *replayer) applyConsumers(key, value []byte) error {
	id, ours, err := consumer.GroupOf(key)
	if err != nil {
		return err
	}
	if !ours {
		r.unknown.Add(key, value)
		return nil
	}
	g := r.groups[id]
	if g == nil {
		if value == nil {
			return nil
		}
		g = newGroup(r.env, id, 0)
		r.groups[id] = g
	}
	if g.consumers == nil {
		g.consumers = &consumers{Group: consumer.NewGroup(id, &r.env.o.Consumer)}
	}
	if err := g.consumers.Replay(key, value); err != nil {
		return err
	}
	if g.IsRemovable() {
		delete(r.groups, id)
	}
	return nil
}

// consumersLoaded is called once after the replay.
func (g *group) consumersLoaded(fx *effects) {
	if g.consumers == nil {
		return
	}
	g.consumers.Configure(g.env.o.consumerOf(g.id))
	g.consumers.Loaded(fx.Now)
	if g.consumers.isRemovable() {
		g.consumers = nil
		return
	}
	g.protocolType = consumerProtocolType
	// The time at which the group became empty is not stored, so offset retention restarts. Keeping
	// offsets too long is safer than expiring them early.
	g.stateSince = fx.NowMs()
}

// checkFetch validates an OffsetFetch request. g is nil if the group does not exist.
func (g *group) checkFetch(r *FetchRequest) error {
	if g == nil || g.consumers == nil {
		return nil
	}
	return g.consumers.CheckFetch(r.MemberID, r.MemberEpoch)
}

// isEmpty reports whether the group has no members of any protocol.
func (g *group) isEmpty() bool { return g.state == Empty && g.size() == 0 }

func (g *group) size() int {
	if g.consumers != nil {
		return g.consumers.Size()
	}
	if g.shares != nil {
		return g.shares.Size()
	}
	return len(g.members)
}

// stateName and typeName return Kafka's names for the group's state and type.
func (g *group) stateName() string {
	if g.consumers != nil && g.state != Dead {
		return string(g.consumers.State())
	}
	if g.shares != nil && g.state != Dead {
		return g.shares.State()
	}
	return g.state.String()
}

func (g *group) typeName() string {
	if g.consumers != nil {
		return "consumer"
	}
	if g.shares != nil {
		return shareType
	}
	return "classic"
}

// DescribeConsumers returns the state of a consumer group, or ErrGroupNotFound.
func (c *Coordinator) DescribeConsumers(groupID string) (d consumer.Description, err error) {
	err = c.run.Update(groupID, func(_ *effects, g *group) error {
		if g == nil || g.consumers == nil {
			return fmt.Errorf("group %s is not a consumer group: %w", groupID, ErrGroupNotFound)
		}
		d = g.consumers.Describe()
		return nil
	})
	return d, err
}
