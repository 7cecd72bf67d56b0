package placement

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// addTopic places a topic as a broker does, with one partition for each of the loads.
func (c *Cluster) addTopic(topic, factor int, loads []PartitionLoad) {
	var pool []Group
	var nextGroup uint32
	var nextPartition uint64
	for _, g := range c.Groups {
		nextGroup = max(nextGroup, g.ID)
		nextPartition += uint64(len(g.Partitions))
		if g.ReplicationFactor == factor {
			pool = append(pool, Group{ID: g.ID, Members: g.Members, Partitions: len(g.Partitions)})
		}
	}
	for _, g := range MoreGroups(pool, factor, c.Brokers, nextGroup+1) {
		pool = append(pool, g)
		c.Groups = append(c.Groups, GroupLoad{ID: g.ID, Members: g.Members, ReplicationFactor: factor})
	}
	for i, id := range Spread(topicID(topic), nil, len(loads), pool, c.Brokers) {
		p, g := loads[i], c.group(id)
		p.Topic, p.Number = topicID(topic), nextPartition+uint64(i)
		g.Partitions = append(g.Partitions, p)
	}
}

func (c *Cluster) group(id uint32) *GroupLoad {
	return &c.Groups[slices.IndexFunc(c.Groups, func(g GroupLoad) bool { return g.ID == id })]
}

func alike(n int, bytes, written int64) []PartitionLoad {
	return slices.Repeat([]PartitionLoad{{Bytes: bytes, Written: written}}, n)
}

// logNormal returns partitions with a median of 100 MB, whose traffic roughly follows their size.
func logNormal(r *rand.Rand, n int) []PartitionLoad {
	loads := make([]PartitionLoad, n)
	for i := range loads {
		size := 100e6 * math.Exp(r.NormFloat64())
		loads[i] = PartitionLoad{Bytes: int64(size), Written: int64(size / 1000 * math.Exp(r.NormFloat64()/2))}
	}
	return loads
}

// after checks that the moves are well-formed, and returns the cluster that they lead to.
func after(t testing.TB, c Cluster, moves []Move) Cluster {
	t.Helper()
	next := c
	next.Groups = slices.Clone(c.Groups)
	var lastID uint32
	for _, g := range c.Groups {
		lastID = max(lastID, g.ID)
	}
	// The splits go first, because the move of a rest covers what they leave.
	for _, m := range slices.Backward(moves) {
		old, g := c.group(m.Group), next.group(m.Group)
		if !slices.Equal(m.From, old.Members) || !slices.Equal(m.From, g.Members) || !slices.IsSorted(m.Partitions) ||
			distinct(m.To, math.MaxInt) != len(m.To) {
			t.Fatalf("malformed move %+v of a group on %v", m, old.Members)
		}
		if m.Partitions != nil {
			lastID++
			part := GroupLoad{ID: lastID}
			g.Partitions = slices.DeleteFunc(slices.Clone(g.Partitions), func(p PartitionLoad) bool {
				_, isListed := slices.BinarySearch(m.Partitions, p.Number)
				if isListed {
					part.Partitions = append(part.Partitions, p)
				}
				return isListed
			})
			if len(part.Partitions) != len(m.Partitions) || len(m.Partitions) == 0 {
				t.Fatalf("move %+v lists partitions that its group does not have", m)
			}
			next.Groups = append(next.Groups, part)
			g = &next.Groups[len(next.Groups)-1]
		}
		g.Members, g.ReplicationFactor = m.To, m.ReplicationFactor
		var bytes int64
		for _, id := range without(m.To, m.From) {
			if !slices.ContainsFunc(c.Brokers, func(b Broker) bool { return b.ID == id }) {
				t.Fatalf("move %+v adds broker %d, which may get no replica", m, id)
			}
			for _, p := range g.Partitions {
				bytes += p.Bytes
			}
		}
		if bytes != m.Bytes {
			t.Fatalf("move %+v copies %d bytes", m, bytes)
		}
	}
	if got, want := Loads(c, moves), Loads(next, nil); !slices.Equal(got, want) {
		t.Fatalf("Loads predicts %v, but the moves lead to %v", got, want)
	}
	return next
}

func without(ids, drop []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(drop, id) })
}

func brokerIDs(brokers []Broker) (ids []int32) {
	for _, b := range brokers {
		ids = append(ids, b.ID)
	}
	return ids
}

// peak returns the highest value of a broker relative to its share. All brokers must be up.
func peak(c Cluster, value func(BrokerLoad) int64) float64 {
	var values []int
	for _, load := range Loads(c, nil) {
		values = append(values, int(value(load)))
	}
	return fullest(values, c.Brokers)
}

func stored(l BrokerLoad) int64   { return l.Bytes }
func written(l BrokerLoad) int64  { return l.Written }
func replicas(l BrokerLoad) int64 { return int64(l.Replicas) }
func leaders(l BrokerLoad) int64  { return int64(l.Leaders) }

// copied returns the bytes that the moves copy, relative to the bytes that the brokers lack.
func copied(c Cluster, moves []Move) float64 {
	var total, bytes int64
	loads := Loads(c, nil)
	for _, load := range loads {
		total += load.Bytes
	}
	necessary := 1.0
	for i, share := range shares(int(total), c.Brokers) {
		necessary += max(share-float64(loads[i].Bytes), 0)
	}
	for _, m := range moves {
		bytes += m.Bytes
	}
	return float64(bytes) / necessary
}

// balanced runs a balance, and checks that a second one plans nothing.
func balanced(t *testing.T, c Cluster) (Cluster, []Move) {
	t.Helper()
	moves := PlanBalance(c)
	next := after(t, c, moves)
	if again := PlanBalance(next); len(again) > 0 {
		t.Fatalf("a second balance plans %+v", again)
	}
	return next, moves
}

// TestGrowth prints the second table of doc.go.
func TestGrowth(t *testing.T) {
	const runs = 10
	sizes := []int{3, 4, 6, 12, 50}
	means := make([][4]float64, len(sizes))
	for seed := range uint64(runs) {
		r, c := rand.New(rand.NewPCG(seed, 1)), Cluster{Brokers: cluster(3, 0)}
		for topic := range 100 {
			c.addTopic(topic, 3, logNormal(r, 20))
		}
		for i, n := range sizes {
			c.Brokers = cluster(n, 0)
			next, moves := balanced(t, c)
			figures := []float64{peak(next, stored), peak(next, written), copied(c, moves), float64(len(next.Groups))}
			atMost(t, "bytes stored", figures[0], 1.051)
			atMost(t, "bytes copied", figures[2], 1.1)
			atMost(t, "groups", figures[3], float64(ledMax*n))
			for k, figure := range figures {
				means[i][k] += figure / runs
			}
			c = next
		}
	}
	for i, m := range means {
		t.Logf("%2d brokers: stored %.2f, led %.2f, copied %.2f, groups %.0f", sizes[i], m[0], m[1], m[2], m[3])
		// A single partition can take more than a broker's share of the writes, so only the mean is bounded.
		atMost(t, "bytes led", m[1], 1.15)
	}
}

func TestThreeBrokersBecomeSix(t *testing.T) {
	for _, racks := range []int{0, 3} {
		for _, n := range []int{6, 12, 16, 20, 24, 30, 48, 49, 50, 64, 100, 500} {
			for seed := range 8 {
				r, c := rand.New(rand.NewPCG(uint64(seed), 2)), Cluster{Brokers: cluster(3, racks)}
				c.addTopic(1000+seed, 3, alike(50, 300, 0))
				c.addTopic(2000+seed, 3, alike(50, 0, 0))
				loads := alike(n, 40<<20, int64(seed%2)<<20)
				if seed >= 4 && n >= 48 {
					loads = logNormal(r, n)
				}
				c.addTopic(seed, 3, loads)
				c.Brokers = cluster(6, racks)
				if seed%4 >= 2 {
					c.addTopic(3000, 3, alike(1, 0, 0)) // This adds 18 empty groups.
				}
				next, moves := balanced(t, c)
				what := fmt.Sprintf("%d racks, %d partitions, seed %d: bytes ", racks, n, seed)
				atMost(t, what+"stored", peak(next, stored), 1.1)
				atMost(t, what+"copied", copied(c, moves), 1.1)
			}
		}
	}
}

func TestEmptyClusterIsBalancedByCounts(t *testing.T) {
	c := Cluster{Brokers: cluster(3, 0)}
	c.addTopic(1, 3, alike(120, 0, 0))
	equal(t, "moves of a new cluster", PlanBalance(c), nil)
	c.Brokers = cluster(5, 0)
	c, _ = balanced(t, c)
	atMost(t, "replicas", peak(c, replicas), 1.05)
	atMost(t, "leaders", peak(c, leaders), 1.1)
}

func TestBalanceFollowsWeightsAndSpreadsTopics(t *testing.T) {
	r, c := rand.New(rand.NewPCG(1, 3)), Cluster{Brokers: cluster(3, 0)}
	for topic := range 5 {
		c.addTopic(topic, 3, logNormal(r, 192))
	}
	c.Brokers = cluster(8, 0, 100, 200)
	c, _ = balanced(t, c)
	atMost(t, "bytes stored", peak(c, stored), 1.051)
	atMost(t, "bytes led", peak(c, written), 1.15)
	for _, g := range c.Groups {
		counts := make([]int, 5)
		for _, p := range g.Partitions {
			counts[p.Topic[0]]++
		}
		atMost(t, "difference between a group's topics", float64(slices.Max(counts)-slices.Min(counts)), 2)
	}
}

// One more broker lowers the others' shares by less than the tolerance.
func TestOneNewBrokerAmongManyGetsItsShare(t *testing.T) {
	c := Cluster{Brokers: cluster(40, 0)}
	c.addTopic(1, 3, logNormal(rand.New(rand.NewPCG(1, 4)), 4000))
	c, _ = balanced(t, c)
	c.Brokers = cluster(41, 0)
	c, _ = balanced(t, c)
	loads := Loads(c, nil)
	atMost(t, "bytes stored by an old broker", float64(loads[0].Bytes), 1.2*float64(loads[40].Bytes))
	atMost(t, "bytes led by an old broker", float64(loads[0].Written), 1.5*float64(loads[40].Written))
}

func TestRemovalSpreadsReplicasAndLeaders(t *testing.T) {
	c := Cluster{Brokers: cluster(12, 3)}
	c.addTopic(1, 3, logNormal(rand.New(rand.NewPCG(1, 5)), 2000))
	c, _ = balanced(t, c)
	moves, err := PlanRemoval(c, []int32{10, 11, 12})
	equal(t, "error", err, nil)
	c = after(t, c, moves)
	c.Brokers = c.Brokers[:9]
	atMost(t, "bytes stored", peak(c, stored), 1.08)
	atMost(t, "bytes led", peak(c, written), 1.15)
}

func TestTooFewBrokers(t *testing.T) {
	refused := func(moves []Move, err error) string {
		t.Helper()
		if moves != nil || !errors.Is(err, ErrTooFewBrokers) {
			t.Fatalf("got %v, %v", moves, err)
		}
		return err.Error()
	}
	c := Cluster{Brokers: cluster(3, 0)}
	c.addTopic(1, 3, alike(1, 10, 0))
	c.Groups = slices.DeleteFunc(c.Groups, func(g GroupLoad) bool { return len(g.Partitions) == 0 })
	equal(t, "removal", refused(PlanRemoval(c, []int32{2})), fmt.Sprintf("too few brokers: replica group %d has 3 "+
		"replicas, but only 2 of the remaining brokers can hold one; first add a broker, or lower the replication "+
		"factor with chronos topic replicas", c.Groups[0].ID))
	c.Others = cluster(4, 0)[3:]
	equal(t, "advice", strings.Contains(refused(PlanRemoval(c, []int32{2})), "start the brokers that are down"), true)
	equal(t, "factor", refused(PlanReplicas(c, topicID(1), 4)), "too few brokers: replication factor 4 needs 4 "+
		"brokers, but only 3 can hold a replica; add brokers, start those that are down, or choose a lower factor")
}

func TestReplicasReuseListsOfExistingGroups(t *testing.T) {
	c := Cluster{Brokers: cluster(6, 3), Groups: []GroupLoad{
		{ID: 1, Members: []int32{1}, ReplicationFactor: 1, Partitions: []PartitionLoad{{Number: 7, Bytes: 10}}},
		{ID: 2, Members: []int32{1, 4, 2}, ReplicationFactor: 3}, // Brokers 1 and 4 share a rack.
		{ID: 3, Members: []int32{2, 1, 3}, ReplicationFactor: 3},
		{ID: 4, Members: []int32{1, 6, 5}, ReplicationFactor: 3, Partitions: []PartitionLoad{{Topic: topicID(1)}}},
	}}
	moves, err := PlanReplicas(c, topicID(0), 3)
	equal(t, "error", err, nil)
	equal(t, "moves", moves, []Move{{
		Group: 1, Partitions: []uint64{7}, From: []int32{1}, To: []int32{1, 6, 5}, ReplicationFactor: 3, Bytes: 20,
	}})
}

func BenchmarkPlans(b *testing.B) {
	for _, from := range []int{3, 200, 250} {
		r, c := rand.New(rand.NewPCG(1, 6)), Cluster{Brokers: cluster(from, 3)}
		for topic := range 100 {
			c.addTopic(topic, 3, logNormal(r, 1000))
		}
		c.Brokers = cluster(250, 3)
		for name, plan := range map[string]func(){
			"balance":  func() { PlanBalance(c) },
			"removal":  func() { _, _ = PlanRemoval(c, []int32{1, 2, 3}) },
			"replicas": func() { _, _ = PlanReplicas(c, topicID(1), 5) },
		} {
			b.Run(fmt.Sprintf("%s/placed on %d brokers", name, from), func(b *testing.B) {
				for b.Loop() {
					plan()
				}
			})
		}
	}
}
