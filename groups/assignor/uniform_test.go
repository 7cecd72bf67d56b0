package assignor

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// spec is the input of an assignor.
type spec struct {
	members []Member
	topics  []Topic
}

// randomSpec returns a random group without assignments, within the given limits. equal gives all
// members the same subscription.
func randomSpec(rng *rand.Rand, equal bool, membersMax, topicsMax, partitionsMax int) spec {
	s := spec{members: make([]Member, 1+rng.IntN(membersMax))}
	for t := range 1 + rng.IntN(topicsMax) {
		s.topics = append(s.topics, Topic{id(t + 1), int32(rng.IntN(partitionsMax + 1))})
	}
	for m := range s.members {
		s.members[m].ID = fmt.Sprintf("member %04d", m)
		s.members[m].Topics = s.randomTopics(rng)
		if equal {
			s.members[m].Topics = s.members[0].Topics
		}
	}
	return s
}

func (s *spec) randomTopics(rng *rand.Rand) (topics []TopicID) {
	for t := range s.topics {
		if rng.IntN(3) > 0 {
			topics = append(topics, s.topics[t].ID)
		}
	}
	if rng.IntN(10) == 0 {
		topics = append(topics, id(200)) // does not exist
	}
	return topics
}

// assign runs an assignor and makes its result the members' assignments.
func (s *spec) assign(a Assignor) {
	for m, assigned := range a(s.members, s.topics) {
		s.members[m].Assigned = assigned
	}
}

// change makes a random change to the members, subscriptions or topics.
func (s *spec) change(rng *rand.Rand, equal bool) {
	switch rng.IntN(5) {
	case 0:
		m := Member{ID: fmt.Sprintf("new %04d", rng.IntN(10000)), Topics: s.randomTopics(rng)}
		if equal {
			m.Topics = s.members[0].Topics
		}
		s.members = slices.Insert(slices.Clone(s.members), rng.IntN(len(s.members)+1), m)
	case 1:
		if len(s.members) > 1 {
			i := rng.IntN(len(s.members))
			s.members = slices.Delete(slices.Clone(s.members), i, i+1)
		}
	case 2:
		topics := s.randomTopics(rng)
		for m := range s.members {
			if equal || rng.IntN(3) == 0 {
				s.members[m].Topics = topics
			}
		}
	case 3:
		s.topics = slices.Clone(s.topics)
		s.topics[rng.IntN(len(s.topics))].Partitions += int32(rng.IntN(3))
	default:
		if len(s.topics) > 1 {
			i := rng.IntN(len(s.topics))
			s.topics = slices.Delete(slices.Clone(s.topics), i, i+1)
		}
	}
}

// checkComplete checks that each partition of a subscribed topic has exactly one owner, and that no
// other partition has any.
func checkComplete(t *testing.T, s *spec) {
	t.Helper()
	owned := make(map[string]string)
	subscribed := make(map[TopicID]bool)
	for _, m := range s.members {
		checkCanonical(t, m.Assigned)
		for _, topic := range m.Topics {
			subscribed[topic] = true
		}
		for topic, p := range m.Assigned.All() {
			if !slices.Contains(m.Topics, topic) {
				t.Fatalf("%s has a partition of topic %d, to which it does not subscribe", m.ID, topic[15])
			}
			if other, twice := owned[key(topic, p)]; twice {
				t.Fatalf("%s belongs to %s and to %s", key(topic, p), other, m.ID)
			}
			owned[key(topic, p)] = m.ID
		}
	}
	want := 0
	for _, topic := range s.topics {
		if !subscribed[topic.ID] {
			continue
		}
		for p := range topic.Partitions {
			want++
			if owned[key(topic.ID, p)] == "" {
				t.Fatalf("%s is unassigned", key(topic.ID, p))
			}
		}
	}
	if len(owned) != want {
		t.Fatalf("%d partitions are assigned, there are %d", len(owned), want)
	}
}

// kept returns the previous partitions that each member may keep.
func (s *spec) kept() []Assignment {
	all := make([]Assignment, len(s.members))
	for m := range s.members {
		all[m] = s.members[m].Assigned.Filter(func(topic TopicID, p int32) bool {
			i := slices.IndexFunc(s.topics, func(t Topic) bool { return t.ID == topic })
			return i >= 0 && p < s.topics[i].Partitions && slices.Contains(s.members[m].Topics, topic)
		})
	}
	return all
}

// taken counts the partitions that members lost though they could have kept them.
func (s *spec) taken(kept []Assignment) int {
	n := 0
	for m := range s.members {
		n += kept[m].Minus(s.members[m].Assigned).Count()
	}
	return n
}

// TestUniformWithEqualSubscriptions: balanced within one, and with the fewest moves possible.
func TestUniformWithEqualSubscriptions(t *testing.T) {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	for range 300 {
		s := randomSpec(rng, true, 12, 5, 12)
		for range 10 {
			kept := s.kept()
			s.assign(Uniform)
			checkComplete(t, &s)
			minLoad, maxLoad := loads(&s)
			if maxLoad-minLoad > 1 {
				t.Fatalf("a member has %d partitions, another %d", minLoad, maxLoad)
			}
			if got, want := s.taken(kept), fewestTaken(&s, kept); got != want {
				t.Fatalf("%d partitions moved, %d are enough", got, want)
			}
			s.change(rng, true)
		}
	}
}

func loads(s *spec) (minLoad, maxLoad int) {
	minLoad = s.members[0].Assigned.Count()
	for _, m := range s.members {
		minLoad, maxLoad = min(minLoad, m.Assigned.Count()), max(maxLoad, m.Assigned.Count())
	}
	return minLoad, maxLoad
}

// fewestTaken returns the minimum number of moves for a balanced assignment. It gives the remainder
// to the members that had the most partitions.
func fewestTaken(s *spec, kept []Assignment) int {
	total := 0
	had := make([]int, len(kept))
	for m := range kept {
		total += s.members[m].Assigned.Count()
		had[m] = kept[m].Count()
	}
	slices.SortFunc(had, func(a, b int) int { return cmp.Compare(b, a) })
	fewest := 0
	for i, n := range had {
		quota := total / len(had)
		if i < total%len(had) {
			quota++
		}
		fewest += max(n-quota, 0)
	}
	return fewest
}

// An exhaustive search must find no assignment that is more even. Uniform may move at most 5% more
// partitions than the optimum.
func TestUniformWithDifferentSubscriptions(t *testing.T) {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	moved, fewest, worst := 0, 0, 0
	for range 1000 {
		s := randomSpec(rng, false, 4, 3, 3)
		for range 4 {
			kept := s.kept()
			s.assign(Uniform)
			checkComplete(t, &s)
			best := enumerate(&s, kept)
			if got := unevenness(&s); got != best.unevenness {
				t.Fatalf("the squares of the loads sum up to %d, %d is possible: %+v",
					got, best.unevenness, s)
			}
			moved += s.taken(kept)
			fewest += best.taken
			worst = max(worst, s.taken(kept)-best.taken)
			s.change(rng, false)
			if len(s.members) > 4 {
				s.members = s.members[:4]
			}
		}
	}
	t.Logf("%d moved, %d had to, at most %d too many at once", moved, fewest, worst)
	if moved*100 > fewest*105 {
		t.Errorf("%d partitions moved, %d are enough", moved, fewest)
	}
}

func unevenness(s *spec) int {
	sum := 0
	for _, m := range s.members {
		sum += m.Assigned.Count() * m.Assigned.Count()
	}
	return sum
}

// outcome rates an assignment, first by balance and then by stickiness.
type outcome struct{ unevenness, taken int }

// enumerate tries every assignment and returns the best outcome.
func enumerate(s *spec, kept []Assignment) outcome {
	type partition struct {
		had  int // the member that may keep it, or -1
		open []int
	}
	var partitions []partition
	for _, topic := range s.topics {
		for p := range topic.Partitions {
			one := partition{had: -1}
			for m := range s.members {
				if slices.Contains(s.members[m].Topics, topic.ID) {
					one.open = append(one.open, m)
				}
				if setOf(kept[m])[key(topic.ID, p)] {
					one.had = m
				}
			}
			if len(one.open) > 0 {
				partitions = append(partitions, one)
			}
		}
	}
	best := outcome{unevenness: 1 << 30}
	load := make([]int, len(s.members))
	var try func(i int, now outcome)
	try = func(i int, now outcome) {
		if now.unevenness > best.unevenness {
			return // the unevenness can only increase
		}
		if i == len(partitions) {
			if now.unevenness < best.unevenness || now.taken < best.taken {
				best = now
			}
			return
		}
		for _, m := range partitions[i].open {
			next := outcome{now.unevenness + 2*load[m] + 1, now.taken}
			if had := partitions[i].had; had >= 0 && had != m {
				next.taken++
			}
			load[m]++
			try(i+1, next)
			load[m]--
		}
	}
	try(0, outcome{})
	return best
}

// No partition moves if the input is unchanged.
func TestUniformIsStable(t *testing.T) {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	for range 300 {
		s := randomSpec(rng, rng.IntN(2) == 0, 30, 20, 20)
		s.assign(Uniform)
		checkComplete(t, &s)
		kept := s.kept()
		s.assign(Uniform)
		if n := s.taken(kept); n > 0 {
			t.Fatalf("%d partitions moved for nothing", n)
		}
	}
}

// TestUniformSpreadsTopics: a member gets some of each topic, not all of one, at the first
// assignment and when it joins later.
func TestUniformSpreadsTopics(t *testing.T) {
	s := spec{topics: []Topic{{id(1), 6}, {id(2), 6}, {id(3), 6}}}
	subscribed := []TopicID{id(1), id(2), id(3)}
	s.members = []Member{{ID: "a", Topics: subscribed}, {ID: "b", Topics: subscribed}}
	s.assign(Uniform)
	s.members = append(s.members, Member{ID: "c", Topics: subscribed})
	s.assign(Uniform)
	for _, m := range s.members {
		if len(m.Assigned) != 3 {
			t.Errorf("%s has partitions of %d topics: %v", m.ID, len(m.Assigned), m.Assigned)
		}
	}
}

// BenchmarkUniform: one member joins a group of 500 over 1,000 partitions.
func BenchmarkUniform(b *testing.B) {
	for _, topics := range []int{1, 100, 1000} {
		for _, equal := range []bool{true, false} {
			b.Run(fmt.Sprintf("topics=%d/equal=%v", topics, equal), func(b *testing.B) {
				s := largeGroup(topics, equal)
				last := s.members[499]
				s.members = s.members[:499]
				s.assign(Uniform)
				s.members = append(s.members, last)
				for b.Loop() {
					Uniform(s.members, s.topics)
				}
			})
		}
	}
}

func largeGroup(topics int, equal bool) spec {
	var s spec
	all := make([]TopicID, topics)
	for t := range all {
		all[t] = TopicID{14: byte(t >> 8), 15: byte(t)}
		s.topics = append(s.topics, Topic{all[t], int32(1000 / topics)})
	}
	for m := range 500 {
		own := all
		if !equal {
			own = slices.Clone(all[:1+(m*7)%topics])
		}
		s.members = append(s.members, Member{ID: fmt.Sprint(m), Topics: own})
	}
	return s
}
