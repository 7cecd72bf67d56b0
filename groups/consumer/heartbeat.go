package consumer

import (
	"encoding/binary"
	"hash/fnv"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// Heartbeat handles a ConsumerGroupHeartbeat request that has passed Validate. A rejected request
// does not change any member.
func (g *Group) Heartbeat(at Moment, r *HeartbeatRequest) (HeartbeatResponse, []Record) {
	response := HeartbeatResponse{
		MemberID: r.MemberID, MemberEpoch: r.MemberEpoch, HeartbeatInterval: g.o.HeartbeatInterval,
	}
	if r.MemberEpoch < 0 {
		response.Err, response.HeartbeatInterval = g.leave(r), 0
		return response, g.takeRecords()
	}
	// Apply the search results even if the request is rejected. Searches are rate-limited, so a
	// rejected client that keeps retrying could otherwise use up all of them.
	g.applySearch(at)
	m, err := g.find(r)
	if err != nil {
		response.Err = err
		return response, g.takeRecords()
	}
	had := m.assigned
	m.deadline, m.rejoinBy = at.Now.Add(g.o.SessionTimeout), time.Time{}
	g.updateMember(m, r)
	g.updateTargets(at)
	g.reconcile(at, m, r.Owned)
	response.MemberEpoch = m.epoch
	if r.isFull() || !m.assigned.Equal(had) {
		response.Assignment, response.HasAssignment = m.assigned, true
	}
	return response, g.takeRecords()
}

// find returns the member that sent the request, creating it for a join.
func (g *Group) find(r *HeartbeatRequest) (*member, error) {
	if r.MemberEpoch == JoinEpoch {
		return g.join(r)
	}
	m, err := g.validateMember(r.MemberID, r.InstanceID)
	if err != nil {
		return nil, err
	}
	return m, m.checkEpoch(r)
}

// validateMember looks up a member and checks that the instance ID, if given, still belongs to it.
func (g *Group) validateMember(memberID string, instanceID *string) (*member, error) {
	m := g.members[memberID]
	if instanceID != nil {
		switch owner := g.static[*instanceID]; {
		case owner == nil:
			return nil, reject(ErrUnknownMember, "Instance id %s is unknown.", *instanceID)
		case owner != m:
			return nil, reject(ErrFencedInstanceID, "Static member %s with instance id %s was fenced "+
				"by member %s.", memberID, *instanceID, owner.id)
		}
	}
	if m == nil {
		return nil, reject(ErrUnknownMember, "Member %s is not a member of group %s.", memberID, g.id)
	}
	return m, nil
}

// join finds or creates the member for a heartbeat with epoch 0. An existing member may join again,
// because it was fenced or missed a response. It then receives its current assignment.
func (g *Group) join(r *HeartbeatRequest) (*member, error) {
	m := g.members[r.MemberID]
	if r.InstanceID != nil {
		owner := g.static[*r.InstanceID]
		if owner != nil && owner != m && owner.classic == nil && !owner.isAway() {
			return nil, reject(ErrUnreleasedInstanceID, "Static member %s with instance id %s cannot "+
				"join the group because the instance id is owned by %s member.",
				r.MemberID, *r.InstanceID, owner.id)
		}
		if m != nil && owner != m {
			return nil, reject(ErrInvalidRequest, "Member %s cannot change its instance id to %s.",
				r.MemberID, *r.InstanceID)
		}
		if owner != nil && owner != m {
			return g.replace(owner, r.MemberID), nil
		}
	}
	if m != nil {
		if m.isAway() {
			m.epoch, m.previousEpoch = JoinEpoch, JoinEpoch
		}
		return m, nil
	}
	return g.addNew(r.MemberID, r.InstanceID)
}

// addNew creates a member unless the group is full.
func (g *Group) addNew(id string, instanceID *string) (*member, error) {
	if len(g.members) >= g.o.MaxSize {
		return nil, reject(ErrGroupMaxSizeReached, "The consumer group has reached its maximum "+
			"capacity of %d members (--group-consumer-max-size).", g.o.MaxSize)
	}
	m := &member{id: id}
	m.instanceID = OrEmpty(instanceID)
	g.add(m)
	return m, nil
}

// replace substitutes a new member ID for a restarted static member. The new member inherits the
// target and current assignments, so that the restart moves no partitions.
func (g *Group) replace(old *member, id string) *member {
	m := *old
	m.id, m.assignor = id, "" // the new process casts its own vote
	g.mustCheckTargets = g.mustCheckTargets || old.assignor != ""
	m.epoch, m.previousEpoch = JoinEpoch, JoinEpoch
	m.subscription.members++
	g.remove(old)
	g.add(&m)
	g.storeMember(&m)
	g.storeTarget(&m)
	return &m
}

// leave removes a member. A static member that leaves temporarily stays in the group until its
// session expires, and only the partitions that it was revoking become free.
func (g *Group) leave(r *HeartbeatRequest) error {
	m, err := g.validateMember(r.MemberID, r.InstanceID)
	if err != nil {
		return err
	}
	if r.MemberEpoch == LeaveEpoch {
		g.fence(m)
		return nil
	}
	// Kafka requires the instance ID in this request, but franz-go omits it. Use the stored one, so
	// that a restarted franz-go client need not wait for its old session to expire.
	if m.instanceID == "" {
		return reject(ErrInvalidRequest, "InstanceId can't be null.")
	}
	if !m.isAway() {
		g.setCurrent(m, m.assigned, nil)
		m.epoch, m.previousEpoch = StaticLeaveEpoch, StaticLeaveEpoch
		g.storeCurrent(m)
	}
	return nil
}

// updateMember applies the request's fields to the member.
func (g *Group) updateMember(m *member, r *HeartbeatRequest) {
	before := m.profile
	m.update(r)
	m.classic = nil
	if r.TopicNames != nil || r.TopicRegex != nil {
		names, regex := r.TopicNames, r.TopicRegex
		if s := m.subscription; s != nil {
			if names == nil {
				names = s.names
			}
			if regex == nil {
				regex = &s.regex
			}
		}
		if regex == nil {
			regex = new(string)
		}
		g.subscribe(m, names, *regex)
	}
	g.profileUpdated(m, before)
}

// profileUpdated stores a member's profile if it has changed. A new subscription starts a group
// epoch. A new vote starts one only if it changes a target.
func (g *Group) profileUpdated(m *member, before profile) {
	if m.profile != before {
		g.storeMember(m)
	}
	if m.subscription != before.subscription {
		g.raiseEpoch()
	}
	if m.assignor != before.assignor {
		g.mustCheckTargets = true
	}
}

// updateTargets recomputes the target assignment if it may be stale. New targets always get a new
// epoch.
func (g *Group) updateTargets(at Moment) {
	if !g.refreshTopics(at) {
		return
	}
	if g.targetEpoch == g.epoch && !g.mustCheckTargets {
		return
	}
	g.mustCheckTargets = false
	members := g.sorted()
	input := make([]assignor.Member, len(members))
	for i, m := range members {
		input[i] = assignor.Member{
			ID: m.id, InstanceID: m.instanceID, Topics: m.subscription.ids, Assigned: m.target,
		}
	}
	assign := assignor.ByName(g.preferredAssignor())
	for i, target := range assign(input, g.subscribedTopics()) {
		if !target.Equal(members[i].target) {
			g.openEpoch()
			members[i].target = target
			g.storeTarget(members[i])
		}
	}
	if g.targetEpoch != g.epoch {
		g.targetEpoch = g.epoch
		g.storeTargetEpoch()
	}
}

// openEpoch starts a group epoch, unless the current one has no targets yet.
func (g *Group) openEpoch() {
	if g.epoch == g.targetEpoch {
		g.epoch++
		g.epochChanged = true
	}
}

// refreshTopics resolves the subscriptions, and starts a new group epoch if their topics have
// changed. It returns false if a regular expression is not resolved yet, as during the first search
// after a restart. Members keep their assignments until then.
func (g *Group) refreshTopics(at Moment) bool {
	if g.topicsVersion == at.Topics.Version() {
		return true
	}
	g.applySearch(at)
	done := true
	for _, s := range g.subscriptions {
		if s.regex == "" {
			g.subscriptionBytes -= s.size()
			s.resolve(at.Topics, nil)
			g.subscriptionBytes += s.size()
		}
		if s.version == 0 {
			return false
		}
		done = done && s.version == at.Topics.Version()
	}
	if done {
		g.topicsVersion = at.Topics.Version()
	}
	hash := g.hashTopics()
	if hash == g.topicsHash {
		return true
	}
	g.topicsHash = hash
	g.openEpoch()
	g.epochChanged = true
	return true
}

// applySearch updates the subscriptions with the topics that matched their regular expressions.
func (g *Group) applySearch(at Moment) {
	if at.Found == nil {
		return // the common case
	}
	for _, s := range g.subscriptions {
		found := at.Found.of(s.regex)
		if s.regex == "" || found == nil || s.version >= at.Found.topics.Version() {
			continue
		}
		g.subscriptionBytes -= s.size()
		s.resolve(at.Found.topics, found)
		s.searchedAt = at.Now
		g.subscriptionBytes += s.size()
	}
}

// subscribedTopics returns the union of the topics of all subscriptions.
func (g *Group) subscribedTopics() []assignor.Topic {
	var all []assignor.Topic
	for _, s := range g.subscriptions {
		all = append(all, s.topics...)
	}
	return sortTopics(all)
}

// hashTopics hashes the subscriptions and their topics. The hash is stored with the group epoch, so
// that a restart does not look like a topic change. It covers each subscription separately, because
// a regular expression may match a topic later than other subscriptions see it.
func (g *Group) hashTopics() int64 {
	h := fnv.New64a()
	for _, key := range slices.Sorted(maps.Keys(g.subscriptions)) {
		_, _ = io.WriteString(h, key) // writes to a hash never fail
		for _, t := range g.subscriptions[key].topics {
			_, _ = h.Write(binary.BigEndian.AppendUint32(t.ID[:], uint32(t.Partitions)))
		}
	}
	return int64(h.Sum64())
}
