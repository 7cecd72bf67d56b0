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

// consumers is the part of a group whose members use the protocol of KIP-848. What it does is
// decided in package consumer; this file stores it and answers. The offsets of the group are kept
// as those of any other.
type consumers struct {
	*consumer.Group
	// last is the newest write on its way to the disk, nil if there is none. Answers that have
	// nothing to store wait for it, because they tell of what it stores.
	last *consumersWrite
	// ends is set while it is being stored that the group becomes a classic one.
	ends bool
}

type consumersWrite struct {
	// then is called under the shard's lock when the outcome is known.
	then []func(fx *effects, ok bool)
}

func (c *consumers) isVoid() bool {
	return c == nil || c.Size() == 0 && !c.IsStored() && c.last == nil
}

// noTopics is what there is to assign without Options.Topics.
type noTopics struct{}

func (noTopics) Version() int64                              { return 1 }
func (noTopics) Topic(string) (topic assignor.Topic, _ bool) { return topic, false }
func (noTopics) Name(assignor.TopicID) (string, bool)        { return "", false }
func (noTopics) All() iter.Seq2[string, assignor.Topic] {
	return func(func(string, assignor.Topic) bool) {}
}

// ConsumerHeartbeat is the one request of consumer groups. The answer comes when all that it tells
// is durable. The call takes a few seconds at most, if it has to match a regular expression against
// the topics.
func (c *Coordinator) ConsumerHeartbeat(
	groupID string, r consumer.HeartbeatRequest, reply func(consumer.HeartbeatResponse),
) {
	refuse := func(err error) { reply(consumer.HeartbeatResponse{Err: err, MemberID: r.MemberID}) }
	if r.MemberID == "" && r.MemberEpoch == consumer.JoinEpoch {
		r.MemberID = c.env.newMemberID(r.ClientID)
	}
	if err := cmp.Or(checkGroupID(groupID), r.Validate(&c.o.Consumer)); err != nil {
		refuse(err)
		return
	}
	var search *consumer.Search
	beat := func(fx *effects, g *group) error {
		if search == nil {
			if search = c.env.search(fx, g, &r); search != nil {
				return nil // it is run outside of the lock, and then the heartbeat
			}
		}
		g, err := c.consumersOf(fx, g, groupID, &r)
		if err == nil {
			g.consumerHeartbeat(fx, &r, search, reply)
		}
		return err
	}
	err := c.update(groupID, beat)
	if err == nil && search != nil {
		if err = c.find(search, groupID); err == nil {
			err = c.update(groupID, beat)
		}
	}
	if err != nil {
		refuse(err)
	}
}

// search returns what has to be searched for before a heartbeat, nil for nothing. The group may be
// nil, or a classic one.
func (e *env) search(
	fx *effects, g *group, r *consumer.HeartbeatRequest,
) *consumer.Search {
	var known *consumer.Group
	if g != nil && g.consumers != nil {
		known = g.consumers.Group
	}
	return known.Search(e.moment(fx), r)
}

// find runs a search. An error refuses the heartbeat that waits for it.
func (c *Coordinator) find(search *consumer.Search, groupID string) error {
	late, err := search.Run(c.o.Clock)
	if late {
		c.env.log.Warn("a regular expression takes too long to match against all topics; "+
			"members keep the topics that they have", zap.String("group", groupID))
	}
	return err
}

// consumersOf returns g as a consumer group with room for the heartbeat. For a member that joins, a
// classic group becomes one, and one is made if g is nil.
func (c *Coordinator) consumersOf(
	fx *effects, g *group, groupID string, r *consumer.HeartbeatRequest,
) (*group, error) {
	join := r.MemberEpoch == consumer.JoinEpoch
	switch {
	case g != nil && g.shares != nil && g.state != Dead:
		return nil, g.errIsShareGroup()
	case g == nil && !join, g != nil && g.consumers == nil && g.state == Empty && !join:
		// Kafka says that there is no such group. The member would give up; so it joins anew.
		return nil, fmt.Errorf("group %q has no members: %w", groupID, ErrUnknownMember)
	case g == nil:
		var err error
		if g, err = c.create(fx, groupID); err != nil {
			return nil, refuseAs(ErrGroupMaxSizeReached, err)
		}
	case g.state == Dead:
		return nil, ErrCoordinatorNotAvailable // a moment later the name is free
	}
	if err := g.claimHeartbeat(fx, r); err != nil {
		return nil, err
	}
	if g.state != Empty {
		return g, g.upgrade(fx, join)
	}
	if g.consumers == nil {
		g.consumers = &consumers{Group: consumer.NewGroup(groupID, &c.o.Consumer)}
		g.protocolType = consumerProtocolType
	}
	return g, nil
}

// moment is what consumer groups have to know of the world.
func (e *env) moment(fx *effects) consumer.Moment {
	return consumer.Moment{Now: fx.Now, Topics: e.o.Topics()}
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
	if g.consumers.Size() != size {
		g.env.log.Info("consumer group changes", zap.String("group", g.id),
			zap.String("member", r.MemberID), zap.Int32("member epoch", r.MemberEpoch),
			zap.Int("members", g.consumers.Size()))
	}
	g.consumersChanged(fx, epoch, records, func(fx *effects, ok bool) {
		if !ok {
			response = consumer.HeartbeatResponse{
				Err: ErrCoordinatorNotAvailable, MemberID: r.MemberID,
			}
		}
		fx.Answer(func() { reply(response) })
	})
}

// consumersChanged ends a transition: it notes what that means for the rest of the group, and
// stores the records.
func (g *group) consumersChanged(
	fx *effects, epoch int32, changes []consumer.Record, then func(fx *effects, ok bool),
) {
	fx.Touch(g)
	c := g.consumers
	g.env.count.rebalances.Add(int64(c.Epoch() - epoch))
	if c.Epoch() != epoch && c.Size() == 0 {
		g.stateSince = fx.NowMs() // the retention of the offsets counts from here
	}
	g.storeConsumers(fx, changes, then)
	if len(changes) > 0 {
		g.maybeDowngrade(fx)
	}
}

// storeConsumers stores the records of a transition. If the group was a classic one, that ends with
// them. Without records, then is called once all earlier ones are stored.
func (g *group) storeConsumers(
	fx *effects, changes []consumer.Record, then func(fx *effects, ok bool),
) {
	c := g.consumers
	if len(changes) == 0 {
		if c.last == nil {
			then(fx, true)
		} else {
			c.last.then = append(c.last.then, then)
		}
		return
	}
	records := make([]coordinator.Record, 0, len(changes)+1)
	endsClassic := g.stored || g.saved != g.revision // a record of it is, or may come, in the log
	if endsClassic {
		records = append(records, groupTombstone(g.id, fx.NowMs()).Record)
	}
	records = stamped(records, changes, fx)
	w := &consumersWrite{then: []func(*effects, bool){then}}
	c.last = w
	g.storeInParts(fx, records, func(fx *effects, err error) {
		if err == nil && endsClassic {
			g.stored, g.saved = false, g.revision
		}
		ok := c.Stored(err)
		if c.last == w {
			c.last = nil
		}
		for _, then := range w.then {
			then(fx, ok)
		}
	}, nil)
}

// storeInParts stores records in as few appends as their size allows. It calls stored, unless that
// is nil, for the range of each that is durable, and then after the last one with the first error.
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
			Decided: func(fx *effects, err error) {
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

// endConsumers removes the records of a consumer group without members, and then what is left of
// it. Then is called when that is durable, or with the reason why it is not.
func (g *group) endConsumers(fx *effects, then func(fx *effects, err error)) {
	c := g.consumers
	if c.isVoid() {
		g.consumers = nil
		then(fx, nil)
		return
	}
	g.storeConsumers(fx, c.Delete(), func(fx *effects, ok bool) {
		if !ok {
			then(fx, ErrCoordinatorNotAvailable)
			return
		}
		if c.last == nil && c.Size() == 0 && g.consumers == c {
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

// tickConsumers removes members whose time is up.
func (g *group) tickConsumers(fx *effects) {
	if g.consumers == nil {
		return
	}
	epoch := g.consumers.Epoch()
	removed, records := g.consumers.Tick(fx.Now)
	for _, r := range removed {
		g.env.log.Info("member removed", zap.String("group", g.id), zap.String("member", r.MemberID),
			zap.Bool("late for a rebalance", r.Late))
		if r.Late {
			g.env.count.rebalanceTimeouts.Add(1)
		} else {
			g.env.count.sessionTimeouts.Add(1)
		}
	}
	g.consumersChanged(fx, epoch, records, func(*effects, bool) {})
}

// applyConsumers replays a record of a kind that classic groups do not have.
func (r *replayer) applyConsumers(key, value []byte) error {
	id, ours, err := consumer.GroupOf(key)
	if err != nil {
		return err
	}
	if !ours {
		r.unknown++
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
	if g.IsVoid() {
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
	if g.consumers.isVoid() {
		g.consumers = nil
		return
	}
	g.protocolType = consumerProtocolType
	// It is not stored since when the group has no members. Offsets that live too long do less
	// harm than others.
	g.stateSince = fx.NowMs()
}

// checkFetch decides whether offsets may be read. Without a group, g is nil.
func (g *group) checkFetch(r *FetchRequest) error {
	if g == nil || g.consumers == nil {
		return nil
	}
	return g.consumers.CheckFetch(r.MemberID, r.MemberEpoch)
}

// isDeserted says that the group has no members of any kind.
func (g *group) isDeserted() bool { return g.state == Empty && g.size() == 0 }

func (g *group) size() int {
	if g.consumers != nil {
		return g.consumers.Size()
	}
	if g.shares != nil {
		return g.shares.Size()
	}
	return len(g.members)
}

// stateName and typeName are how Kafka calls the group's state and type.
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
