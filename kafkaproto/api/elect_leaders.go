package api

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	electionPreferred = 0
	// electionWaitMax caps the request timeout. Leadership returns to a preferred replica within
	// seconds.
	electionWaitMax = 30 * time.Second
)

// ElectLeaders (key 43) requests a preferred or unclean leader election.
//
// Behavior:
//   - A partition led by its preferred (first) replica gets ELECTION_NOT_NEEDED, as does every
//     partition of a single node. A request for all partitions omits these, as in Kafka.
//   - Leadership returns automatically to a preferred replica that has been in sync for two
//     seconds, and the request waits for that. After the request timeout (at most 30 s) the
//     partition gets REQUEST_TIMED_OUT. If the preferred replica is not in the ISR, or its broker
//     is drained or being removed, it gets PREFERRED_LEADER_NOT_AVAILABLE.
//   - The preferred replica of a moving partition is the first of its target. A request that
//     follows a reordering therefore waits for the new leader.
//   - In a cluster, an unclean election gets POLICY_VIOLATION. A request for all partitions lists
//     the leaderless ones.
//
// Version notes:
//   - v1: election type, top-level error; v2: flexible
func (s *Service) electLeaders(c *call, r *kmsg.ElectLeadersRequest) (Reply, error) {
	if s.o.Cluster == nil {
		return ready{Response: electionResponse(c, s.elections(c, r))}, nil
	}
	return deferredReply(func(w *Waiter) (kmsg.Response, error) {
		timeout := min(time.Duration(r.TimeoutMillis)*time.Millisecond, electionWaitMax)
		timer := s.o.Clock.NewTimer(timeout)
		defer timer.Stop()
		all := s.elections(c, r)
		for changed := s.o.Cluster.Changed(); s.updateElections(all); changed = s.o.Cluster.Changed() {
			select {
			case <-changed:
			case <-timer.C():
				return electionResponse(c, all), nil
			case <-w.Ctx.Done():
				return nil, w.Ctx.Err()
			}
		}
		return electionResponse(c, all), nil
	}), nil
}

// Election results other than success.
var (
	errElectionNotNeeded = refuse(kerr.ElectionNotNeeded,
		"Leader election not needed for topic partition.")
	errElectionPending = refuse(kerr.RequestTimedOut,
		"the preferred replica did not become leader within the timeout; leadership will return to it "+
			"automatically")
	errPreferredNotInSync = refuse(kerr.PreferredLeaderNotAvailable,
		"the preferred replica is not in the ISR; leadership will return to it automatically once it "+
			"is in sync")
	errUnclean = refuse(kerr.PolicyViolation, "unclean elections are not supported: electing a "+
		"leader needs a quorum of the partition's replicas; start the brokers that are down")
)

// topicElections holds the election results for one topic. topic is nil if it does not exist.
type topicElections struct {
	name    string
	topic   *metadata.Topic
	indexes []int32
	errs    []error
}

// elections returns the current status of each election that r requests.
func (s *Service) elections(c *call, r *kmsg.ElectLeadersRequest) (all []topicElections) {
	ctx, cancel := s.withAdminTimeout(c.ctx, r.TimeoutMillis)
	defer cancel()
	s.recentView(ctx) // Another broker may just have acknowledged a reassignment.
	f := s.newFinder(ctx)
	for _, t := range r.Topics {
		topic, errs := f.findEach(t.Topic, t.Partitions)
		v := s.view()
		for i, index := range t.Partitions {
			if errs[i] == nil {
				errs[i] = checkElection(v, s.listedPlacement(v, topic, index), r.ElectionType)
			}
		}
		all = append(all, topicElections{t.Topic, topic, t.Partitions, errs})
	}
	if r.Topics != nil {
		return all
	}
	v := s.view()
	for _, topic := range f.image.Topics() {
		e := topicElections{name: topic.Name, topic: topic}
		for index := range int32(len(topic.Partitions)) {
			p := s.listedPlacement(v, topic, index)
			if v != nil && (p.leader < 0 || r.ElectionType == electionPreferred && !p.isPreferred()) {
				e.indexes, e.errs = append(e.indexes, index), append(e.errs,
					checkElection(v, p, r.ElectionType))
			}
		}
		all = append(all, e)
	}
	return all
}

func checkElection(v *topology.View, p placement, kind int8) error {
	switch {
	case v != nil && kind != electionPreferred:
		return errUnclean
	case v == nil || p.isPreferred():
		return errElectionNotNeeded
	case len(p.replicas) == 0 || !slices.Contains(p.inSync, p.replicas[0]):
		return errPreferredNotInSync
	case v.Image.IsBeingRemoved(p.replicas[0]):
		return refusef(kerr.PreferredLeaderNotAvailable,
			"the preferred replica is on broker %d, which is being removed", p.replicas[0])
	case v.Image.IsDrained(p.replicas[0]):
		return refusef(kerr.PreferredLeaderNotAvailable, "the preferred replica is on broker %d, which "+
			"is drained; to let it lead again, run chronos cluster drain %[1]d --undo", p.replicas[0])
	}
	return errElectionPending
}

// updateElections marks a pending election as successful if the preferred replica has become
// leader. It reports whether any election is still pending.
func (s *Service) updateElections(all []topicElections) (anyPending bool) {
	v := s.view()
	for _, e := range all {
		for i, index := range e.indexes {
			switch {
			case !errors.Is(e.errs[i], errElectionPending):
			case s.listedPlacement(v, e.topic, index).isPreferred():
				e.errs[i] = nil
			default:
				anyPending = true
			}
		}
	}
	return anyPending
}

func electionResponse(c *call, all []topicElections) kmsg.Response {
	out := kmsg.NewPtrElectLeadersResponse()
	out.Version = c.Version
	for _, e := range all {
		to := kmsg.ElectLeadersResponseTopic{Topic: e.name}
		for i, err := range e.errs {
			p := kmsg.NewElectLeadersResponseTopicPartition()
			p.Partition = e.indexes[i]
			p.ErrorCode, p.ErrorMessage = c.codeOf(err, aboutTopic(e.name, [16]byte{})), textOf(err)
			to.Partitions = append(to.Partitions, p)
		}
		out.Topics = append(out.Topics, to)
	}
	return out
}
