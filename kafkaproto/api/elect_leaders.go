package api

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	electionPreferred = 0
	// electionWaitMax bounds the timeout of a request: a lead returns within seconds.
	electionWaitMax = 30 * time.Second
)

// ElectLeaders (key 43): have partitions led by their preferred replica, or by any.
//
// Behavior:
//   - A partition that its first replica leads gets ELECTION_NOT_NEEDED; on a single node, all do.
//     When all partitions are meant, those are left out, as in Kafka.
//   - The lead returns by itself to a first replica that has been in sync for two seconds. The
//     answer waits for that; after the timeout, or 30 s, it is REQUEST_TIMED_OUT. A first replica
//     that is not in sync is PREFERRED_LEADER_NOT_AVAILABLE.
//   - In a cluster an unclean election is refused with POLICY_VIOLATION. When all partitions are
//     meant, those without a leader are in the answer.
//
// Version notes:
//   - v1: election type, top-level error; v2: flexible
func (s *Service) electLeaders(c *call, r *kmsg.ElectLeadersRequest) (Reply, error) {
	if s.o.Cluster == nil {
		return ready{Response: electionAnswer(c, s.elections(c, r))}, nil
	}
	return inTurn(func(w *Waiter) (kmsg.Response, error) {
		timeout := min(time.Duration(r.TimeoutMillis)*time.Millisecond, electionWaitMax)
		timer := s.o.Clock.NewTimer(timeout)
		defer timer.Stop()
		all := s.elections(c, r)
		for changed := s.o.Cluster.Changed(); s.areOpen(all); changed = s.o.Cluster.Changed() {
			select {
			case <-changed:
			case <-timer.C():
				return electionAnswer(c, all), nil
			case <-w.Ctx.Done():
				return nil, w.Ctx.Err()
			}
		}
		return electionAnswer(c, all), nil
	}), nil
}

// What an election comes to.
var (
	errElectionNotNeeded = refuse(kerr.ElectionNotNeeded,
		"Leader election not needed for topic partition.")
	errElectionOpen = refuse(kerr.RequestTimedOut,
		"the preferred replica does not lead yet; the lead returns to it by itself")
	errPreferredAway = refuse(kerr.PreferredLeaderNotAvailable,
		"the preferred replica is not in sync; the lead returns to it by itself once it is")
	errUnclean = refuse(kerr.PolicyViolation, "unclean elections are not made: only a majority of"+
		" its replicas elects a partition's leader; start the brokers that are down")
)

// topicElections are those of one topic, which is nil if there is none.
type topicElections struct {
	name    string
	topic   *metadata.Topic
	indexes []int32
	errs    []error
}

// elections returns how those stand that a request asks for.
func (s *Service) elections(c *call, r *kmsg.ElectLeadersRequest) (all []topicElections) {
	ctx, cancel := s.within(c.ctx, r.TimeoutMillis)
	defer cancel()
	f := s.newFinder(ctx)
	for _, t := range r.Topics {
		topic, errs := f.findEach(t.Topic, t.Partitions)
		v := s.view()
		for i, index := range t.Partitions {
			if errs[i] == nil {
				errs[i] = judgeElection(v, placeOf(v, topic, index), r.ElectionType)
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
			p := placeOf(v, topic, index)
			if v != nil && (p.leader < 0 || r.ElectionType == electionPreferred && !p.isPreferred()) {
				e.indexes, e.errs = append(e.indexes, index), append(e.errs,
					judgeElection(v, p, r.ElectionType))
			}
		}
		all = append(all, e)
	}
	return all
}

func judgeElection(v *cluster.View, p placed, kind int8) error {
	switch {
	case v != nil && kind != electionPreferred:
		return errUnclean
	case v == nil || p.isPreferred():
		return errElectionNotNeeded
	case len(p.replicas) == 0 || !slices.Contains(p.inSync, p.replicas[0]):
		return errPreferredAway
	}
	return errElectionOpen
}

// areOpen ends the elections whose preferred replica leads by now, and says whether any is left.
func (s *Service) areOpen(all []topicElections) (isLeft bool) {
	v := s.view()
	for _, e := range all {
		for i, index := range e.indexes {
			switch {
			case !errors.Is(e.errs[i], errElectionOpen):
			case placeOf(v, e.topic, index).isPreferred():
				e.errs[i] = nil
			default:
				isLeft = true
			}
		}
	}
	return isLeft
}

func electionAnswer(c *call, all []topicElections) kmsg.Response {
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
