package replication_test

import (
	"errors"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestTheFirstBrokerRejoinsWithAnEmptyDisk(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		b := s.grow(3)
		s.must(b[0].create("t", 3, -1))
		s.stop(b[0])
		again := s.start(flags(1, 1), nil)
		s.must(nil, s.outcome(again))
		if again.m.ClusterID() != b[1].m.ClusterID() || again.m.Image().Topic("t") == nil {
			s.t.Fatalf("it is in cluster %s, and the others are in %s", again.m.ClusterID(), b[1].m.ClusterID())
		}
		s.awaitInSync(again, b[1], b[2])
	})
}

func TestAnEmptyBrokerWithoutSeedsWaitsForItsCluster(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		b := s.grow(3)
		id := b[0].m.ClusterID()
		s.stop(b...)
		again := s.start(flags(1, 1), nil)
		s.advance(time.Minute)
		if again.Serves() || s.logs.FilterMessageSnippet("waits until its cluster contacts it").Len() != 1 {
			s.t.Fatal("the broker serves, or does not say why it waits")
		}
		s.awaitInSync(again, s.start(flags(2, 2, 1), b[1]), s.start(flags(3, 3, 1), b[2]))
		if again.m.ClusterID() != id {
			s.t.Errorf("it is in cluster %s, want %s", again.m.ClusterID(), id)
		}
	})
}

func TestWipedInitialBrokersDoNotBootstrapAgain(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		founders := func() (all []*process) {
			for n := 1; n <= 2; n++ {
				o := flags(int32(n), n)
				o.Peers = map[int32]string{1: peerAt(1), 2: peerAt(2)}
				all = append(all, s.start(o, nil))
			}
			return all
		}
		b := append(founders(), s.start(flags(3, 3, 1), nil))
		s.awaitInSync(b...)
		s.stop(b[:2]...)
		// Broker 3 first has to time out a dial to the machines that were down.
		s.stop(b[2])
		third := b[2]
		b = founders()
		s.advance(2 * time.Second)
		s.start(flags(3, 3, 1), third)
		s.advance(20 * time.Second)
		if b[0].Serves() || b[1].Serves() {
			s.t.Error("there is a second cluster")
		}
	})
}

func TestTheRefusalOfABrokerThatWentDownIsForgotten(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		b := s.grow(3)
		s.stop(b[1])
		again := s.start(flags(2, 2, 3), nil)
		s.advance(500 * time.Millisecond) // Broker 3 still considers broker 2 alive, and rejects its ID.
		s.stop(b[2])
		s.advance(10 * time.Second)
		third := s.start(flags(3, 3, 1), b[2])
		s.must(nil, s.outcome(again))
		s.awaitInSync(b[0], again, third)
	})
}

func TestABrokerWithoutSeedsDoesNotBecomeANewMember(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		b := s.grow(3)
		s.stop(b[2])
		s.wantRejected(s.start(flags(7, 3), nil), "has no broker 7; give --join")
	})
}

func TestASecondClusterIsReportedOnBothSides(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		b := s.grow(3)
		s.stop(b...)
		second := s.start(founder(), nil)
		s.awaitInSync(second)
		s.wantRejected(s.start(flags(2, 2, 1), b[1]), "bootstrapped a second cluster, stop that peer")
		f := second.Foreign()
		if f == nil || !f.IsSecond || f.Node != 2 || s.logs.FilterLevelExact(zap.ErrorLevel).Len() != 1 {
			s.t.Fatalf("the second cluster reports %+v", f)
		}
		two, three := s.start(flags(2, 2), b[1]), s.start(flags(3, 3), b[2])
		s.until("the first cluster reports it", func() bool { return two.Foreign() != nil && !two.Foreign().IsSecond })
		s.stop(second)
		s.awaitInSync(s.start(flags(1, 1), nil), two, three)
		s.until("the report has ended", func() bool { return two.Foreign() == nil })
	})
}

func TestAWholeClusterMoves(t *testing.T) {
	seeds.Long(t)
	for name, join := range map[string]func(n int) []int{
		"all name all":      func(int) []int { return []int{11, 12, 13, 14, 15} },
		"all name one":      func(int) []int { return []int{15} },
		"each names a next": func(n int) []int { return []int{11 + n%5} },
	} {
		t.Run(name, func(t *testing.T) {
			withNetwork(t, func(s *simNetwork) {
				b := s.grow(5)
				s.must(b[0].create("t", 5, -1))
				s.stop(b...)
				for i := range b {
					b[i] = s.start(flags(int32(i+1), i+11, join(i+1)...), b[i])
					s.advance(time.Second) // Its join requests end before the next broker listens.
				}
				s.awaitInSync(b...)
				s.until("clients are told the new addresses", func() bool {
					for i := range b {
						if b[0].View().Brokers[i].ClientAddr != clientAt(i+11) {
							return false
						}
					}
					return true
				})
			})
		})
	}
}

func TestBrokersSwapAddresses(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		b := s.grow(3)
		s.stop(b[1:]...)
		b[1], b[2] = s.start(flags(2, 3, 1), b[1]), s.start(flags(3, 2, 1), b[2])
		s.awaitInSync(b...)
		s.until("no address conflict is left", func() bool { return len(b[0].AddressConflicts()) == 0 })
		if isMeant, err := b[0].Reached(peerAt(3), b[1].Introduction()); !isMeant || err != nil {
			s.t.Errorf("broker 2 is not expected at its new address: %v", err)
		}
		if isMeant, err := b[0].Reached(peerAt(2), b[1].Introduction()); isMeant || err == nil {
			s.t.Error("broker 2 is expected at its old address")
		}
	})
}

func TestAnAddressIsNotAdvertisedTwice(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		b := s.grow(3)
		o := flags(4, 4, 1)
		o.ClientAddr = clientAt(2)
		s.wantRejected(s.start(o, nil), "broker 2 already advertises the client address "+clientAt(2))

		o = flags(4, 4, 1)
		o.PeerAddr = peerAt(2) // All responses go to broker 2.
		duplicate := s.start(o, nil)
		_, _ = duplicate.Reached(peerAt(2), b[1].Introduction())
		s.wantRejected(duplicate, "broker 2 already advertises the peer address "+peerAt(2))

		s.stop(b[2])
		o = flags(3, 3, 1)
		o.ClientAddr = clientAt(2)
		returned := s.start(o, b[2])
		s.until("the address conflict is reported", func() bool {
			c := b[0].AddressConflicts()
			return len(c) == 1 && c[0].Nodes == [2]int32{2, 3} && c[0].Addr == clientAt(2)
		})

		s.stop(returned) // The addresses of a dead broker are free.
		s.must(nil, s.outcome(s.start(flags(4, 3, 1), nil)))
	})
}

func TestConcurrentJoinsWithSameAddress(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		s.grow(1)
		o := flags(3, 3, 1)
		o.ClientAddr = clientAt(2)
		two, three := s.start(flags(2, 2, 1), nil), s.start(o, nil)
		if a, b := s.outcome(two), s.outcome(three); (a == nil) == (b == nil) {
			s.t.Errorf("they start with %v and %v", a, b)
		}
	})
}

func TestNewPartitionsGoToGroupsWithAQuorum(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		b := s.grow(5)
		v := b[0].View()
		s.stop(b[3:]...)
		s.until("two brokers are considered down", func() bool { v = b[0].View(); return !v.IsAlive(4) && !v.IsAlive(5) })
		for name, replicas := range map[string]int16{"three": 3, "one": 1, "five": 5} {
			topic, err := b[0].create(name, 24, replicas)
			s.must(nil, err)
			for i := range int32(24) {
				s.until("a partition of "+name+" has a leader", func() bool { return b[0].View().LeaderOf(topic, i).IsConfirmed })
			}
		}
		_, err := b[0].m.CreateTopic(replication.TopicSpec{
			Name: "listed", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {1, 4, 5}},
		}, false)
		s.must(nil, err) // A manual assignment is accepted even if a majority of its brokers is down.
		s.stop(b[2])
		s.until("a third broker is considered down", func() bool { return !b[0].View().IsAlive(3) })
		req := topology.PlacementRequest{Count: 1, ReplicationFactor: 5}
		if _, _, err := b[0].View().Place(b[0].m.Image(), req); !errors.Is(err, topology.ErrNoQuorum) {
			s.t.Errorf("without any quorum the placement gives %v", err)
		}
	})
}

func TestFrozenBrokerIsAliveButUnresponsive(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		b := s.grow(3)
		s.mu.Lock()
		delete(s.at, peerAt(3))
		s.mu.Unlock()
		ctx := s.t.Context()
		if !b[0].Responds(ctx, 2) || b[0].Responds(ctx, 3) || !b[0].View().IsAlive(3) {
			s.t.Error("a broker that receives nothing is not distinguished from a healthy broker")
		}
	})
}

func TestStringsOfClientsKeepTheirBytes(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		const id = "g\xff\xfe"
		b := s.grow(3)
		asked := b[b[0].View().Controller()%3]
		s.must(asked.Change(s.t.Context(), func(*metadata.Image) ([]metadata.Command, error) {
			return []metadata.Command{
				{SetGroupConfigs: &metadata.SetGroupConfigs{
					ID: id, Set: map[string]*string{metadata.ConfigConsumerSessionTimeout: new("50000")},
				}},
				{SetQuotas: &metadata.SetQuotas{
					Entity: map[string]*string{metadata.QuotaClientID: new(id)},
					Set:    map[string]*float64{metadata.QuotaProduced: new(1e6)},
				}},
			}, nil
		}))
		b = append(b, s.start(flags(4, 4, 1), nil))
		s.awaitInSync(b...)
		owner := metadata.QuotaEntity{ClientID: metadata.QuotaPart{Given: true, Name: id}}
		for _, p := range b {
			if image := p.m.Image(); image.Group(id) == nil || image.Quotas()[owner] == nil {
				s.t.Errorf("broker %d has the groups %v and the quotas %v", p.Node(), image.Groups(), image.Quotas())
			}
		}
	})
}

func TestListenersAreRegisteredBeforeABrokerServes(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		withListener := func(node int32, addr string) cluster.Options {
			o := flags(node, int(node), 1)
			o.ClientAddr, o.Security.Listeners = "", []metadata.Listener{{Name: "apps", Protocol: "ssl", Addr: addr}}
			return o
		}
		b := s.grow(3)
		s.stop(b[2])
		returned := s.start(withListener(3, clientAt(13)), b[2])
		s.must(nil, s.outcome(returned))
		if got := returned.View().Broker(3); got.AddrOn("apps") != clientAt(13) || got.ClientAddr != "" {
			s.t.Errorf("the broker serves with the registration %+v", got.Broker)
		}
		s.wantRejected(s.start(withListener(4, clientAt(13)), nil), "its own --advertised-listeners")
		s.must(nil, s.outcome(s.start(withListener(5, clientAt(15)), nil))) // Absent addresses do not conflict.
	})
}
