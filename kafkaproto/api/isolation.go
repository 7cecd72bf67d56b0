package api

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A lookup is a request that a client may send to any broker. librdkafka and the Java client repeat
// a failed lookup on the connection that they have, and turn to another broker only when it closes.
// An isolated broker therefore closes it.
//
// The first lookups of a connection still get responses. They tell a new client of the other
// brokers, and let tools inspect a lone survivor.
const (
	// lookupGrace is how long after a connection's first lookup an isolated broker responds.
	lookupGrace = time.Second
	// leaderLookupGrace replaces lookupGrace while the connection may carry records. librdkafka backs
	// off ever longer from a broker whose connections last less than 10 s.
	leaderLookupGrace = 11 * time.Second
)

var errIsolated = fmt.Errorf("%w: this broker cannot reach the metadata quorum, so the client "+
	"should try another broker", ErrRefused)

func (s *Service) isIsolated() bool {
	v := s.view()
	return v != nil && v.IsIsolated()
}

// checkIsolation returns errIsolated if the connection must close instead of running request. It
// runs on the reader, so earlier requests get their responses, and later ones have no effect.
func (s *Service) checkIsolation(session *Session, request kmsg.Request) error {
	if s.o.Cluster == nil || !isLookup(request) {
		return nil
	}
	now := s.o.Clock.Now()
	if session.firstLookup.IsZero() {
		session.firstLookup = now
	}
	if sendsAway(s.view(), request, now.Sub(session.firstLookup)) {
		return errIsolated
	}
	return nil
}

func isLookup(request kmsg.Request) bool {
	switch r := request.(type) {
	case *kmsg.MetadataRequest, *kmsg.DescribeTopicPartitionsRequest, *kmsg.FindCoordinatorRequest:
		return true
	case *kmsg.InitProducerIDRequest:
		return r.TransactionalID == nil
	default:
		return false
	}
}

// sendsAway reports whether a lookup closes a connection whose first lookup has the given age.
func sendsAway(v *topology.View, lookup kmsg.Request, age time.Duration) bool {
	if !v.IsIsolated() || knowsAllLeaders(v, lookup) {
		return false
	}
	if v.LeadsAny() {
		return age >= leaderLookupGrace
	}
	return age >= lookupGrace
}

// knowsAllLeaders reports whether a lookup names topics, all of whose partitions have leaders.
func knowsAllLeaders(v *topology.View, lookup kmsg.Request) bool {
	r, ok := lookup.(*kmsg.MetadataRequest)
	if !ok || len(r.Topics) == 0 {
		return false
	}
	return !slices.ContainsFunc(r.Topics, func(named kmsg.MetadataRequestTopic) bool {
		t, err := findTopic(v.Image, named.TopicID != [16]byte{}, orEmpty(named.Topic), named.TopicID)
		if err != nil {
			return true
		}
		for i := range t.Partitions {
			if isStranded(v, t, int32(i)) {
				return true
			}
		}
		return false
	})
}

// isStranded reports whether this broker is isolated, and knows no leader of an existing partition.
func isStranded(v *topology.View, t *metadata.Topic, index int32) bool {
	if !v.IsIsolated() {
		return false
	}
	leader, _ := v.Writable(v.GroupOf(t, index))
	return leader == topology.NoNode
}
