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
	// leaderLookupGrace replaces lookupGrace while the connection carries records. librdkafka backs
	// off ever longer from a broker whose connections last less than 10 s.
	leaderLookupGrace = 11 * time.Second
)

var errIsolated = fmt.Errorf("%w: this broker cannot reach the metadata quorum, so the client "+
	"should try another broker", ErrRefused)

// isolationState is what checkIsolation knows of a connection.
type isolationState struct {
	firstLookup time.Time
	hasRecords  bool // it has last produced or fetched while the broker was isolated
}

func (s *Service) isIsolated() bool {
	v := s.view()
	return v != nil && v.IsIsolated()
}

// checkIsolation returns errIsolated if the connection must close instead of running request. It
// runs on the reader, so earlier requests get their responses, and later ones have no effect.
func (s *Service) checkIsolation(session *Session, request kmsg.Request) error {
	v, state := s.view(), &session.isolation
	switch {
	case v == nil:
	case movesRecords(request):
		state.hasRecords = v.IsIsolated()
	case !isLookup(request):
	case state.firstLookup.IsZero():
		state.firstLookup = s.o.Clock.Now()
	case s.sendsAway(v, request, *state):
		return errIsolated
	}
	return nil
}

func movesRecords(request kmsg.Request) bool {
	key := kmsg.Key(request.Key())
	return key == kmsg.Produce || key == kmsg.Fetch || key == kmsg.ShareFetch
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

// sendsAway reports whether a lookup other than the first closes its connection.
func (s *Service) sendsAway(v *topology.View, lookup kmsg.Request, state isolationState) bool {
	if !v.IsIsolated() || knowsAllLeaders(v, lookup) {
		return false
	}
	// A librdkafka client without topics reconnects to the same broker, until several closes in quick
	// succession have raised its backoff. A search for a coordinator therefore gets no grace.
	search, isSearch := lookup.(*kmsg.FindCoordinatorRequest)
	if isSearch {
		return !s.knowsAllCoordinators(search)
	}
	age := s.o.Clock.Now().Sub(state.firstLookup)
	if state.hasRecords && v.LeadsAny() {
		return age >= leaderLookupGrace
	}
	return age >= lookupGrace
}

// knowsAllCoordinators does not block at an isolated broker, which creates no internal topic.
func (s *Service) knowsAllCoordinators(r *kmsg.FindCoordinatorRequest) bool {
	return !slices.ContainsFunc(coordinatorKeys(r), func(key string) bool {
		_, err := s.o.Cluster.FindCoordinator(key, r.CoordinatorType == coordinatorTransaction)
		return err != nil
	})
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
