package assignor

import (
	"cmp"
	"slices"
)

// Uniform gives all members the same number of partitions, plus or minus one, as far as the
// subscriptions allow. It moves only the partitions needed for that. It has three phases:
//
//  1. Each member keeps its previous partitions of the topics that it still subscribes to.
//  2. Each remaining partition goes to one of the least loaded subscribers.
//  3. While a member can gain a partition at the expense of a member that has at least two more,
//     one is moved. The move may go through a chain of members that each receive one partition and
//     pass another on.
//
// When no such pair remains, no assignment is more even (the theorem behind optimal
// semi-matchings). With equal subscriptions no member both gives and receives, so the number of
// moves is minimal too.
func Uniform(members []Member, topics []Topic) []Assignment {
	b := newBalance(members, topics)
	for m := range members {
		b.keep(int32(m), members[m].Assigned)
	}
	b.place()
	b.level()
	return b.assignments()
}

// balance is the working state of Uniform. It refers to members and topics by index.
type balance struct {
	topics     []balanceTopic
	members    []balanceMember
	byLoad     ranking
	generation int     // number of the current search, used to mark visited nodes
	found      []int32 // members that the search has visited, in order
}

type balanceTopic struct {
	Topic
	subscribers int
	taken       []bool  // by partition
	shares      []share // by member
	seen        int
}

// share holds one member's partitions of one topic. Its previous partitions come first, and are the
// last to be moved.
type share struct {
	member     int32
	partitions []int32
}

type balanceMember struct {
	topics []int32 // subscribed
	// pulls counts the partitions that level has moved to the member. It rotates the topic at which
	// the search starts, so that the member receives partitions of different topics.
	pulls int
	// done means that the member's load is final. Searches skip such members.
	done bool

	// seen is the last search that visited the member. On that search's path, the member would pass a
	// partition of the topic via to the member to.
	seen    int
	via, to int32
}

func newBalance(members []Member, topics []Topic) *balance {
	b := &balance{
		topics:  make([]balanceTopic, len(topics)),
		members: make([]balanceMember, len(members)),
	}
	partitions := 0
	for t := range topics {
		b.topics[t].Topic = topics[t]
		b.topics[t].taken = make([]bool, topics[t].Partitions)
		partitions += int(topics[t].Partitions)
	}
	for m, own := range subscriptions(members, topics) {
		b.members[m].topics = own
		for _, t := range own {
			b.topics[t].subscribers++
		}
	}
	b.byLoad = newRanking(len(members), partitions)
	return b
}

func (b *balance) subscribes(m, t int32) bool {
	_, found := slices.BinarySearch(b.members[m].topics, t)
	return found
}

// keep gives a member its previous partitions, except those that no longer exist, are not
// subscribed to, or are already taken.
func (b *balance) keep(m int32, assigned Assignment) {
	for _, a := range assigned {
		t, found := slices.BinarySearchFunc(b.topics, a.Topic,
			func(t balanceTopic, id TopicID) int { return t.ID.Compare(id) })
		if !found || !b.subscribes(m, int32(t)) {
			continue
		}
		topic := &b.topics[t]
		for _, p := range a.Partitions {
			if p >= 0 && p < topic.Partitions && !topic.taken[p] {
				b.give(int32(t), p, m)
			}
		}
	}
}

func (b *balance) give(t, p, m int32) {
	topic := &b.topics[t]
	topic.taken[p] = true
	topic.share(m).add(p)
	b.byLoad.increase(m)
}

// share returns the member's share of the topic, creating it if needed.
func (t *balanceTopic) share(m int32) *share {
	i, found := slices.BinarySearchFunc(t.shares, m,
		func(s share, m int32) int { return cmp.Compare(s.member, m) })
	if !found {
		t.shares = slices.Insert(t.shares, i, share{member: m})
	}
	return &t.shares[i]
}

func (s *share) add(p int32) { s.partitions = append(s.partitions, p) }

func (s *share) take() int32 {
	last := len(s.partitions) - 1
	p := s.partitions[last]
	s.partitions = s.partitions[:last]
	return p
}

// place assigns the unassigned partitions. It starts with the topics that have the fewest
// subscribers, so that topics with more subscribers can even out the imbalance afterwards.
func (b *balance) place() {
	order := make([]int32, 0, len(b.topics))
	for t := range b.topics {
		if b.topics[t].subscribers > 0 {
			order = append(order, int32(t))
		}
	}
	slices.SortStableFunc(order, func(x, y int32) int {
		return cmp.Compare(b.topics[x].subscribers, b.topics[y].subscribers)
	})
	for _, t := range order {
		b.placeTopic(t)
	}
}

// placeTopic deals a topic's free partitions to its subscribers, least loaded first. It returns to
// the first subscriber when the next one is at least as loaded.
func (b *balance) placeTopic(t int32) {
	topic := &b.topics[t]
	free := int(topic.Partitions)
	for _, s := range topic.shares {
		free -= len(s.partitions)
	}
	members := b.leastLoadedSubscribers(t, free)
	load := b.byLoad.load
	next := 0
	for p, taken := range topic.taken {
		if taken {
			continue
		}
		b.give(t, int32(p), members[next])
		next++
		if next == len(members) || load[members[next]] >= load[members[0]] {
			next = 0
		}
	}
}

func (b *balance) leastLoadedSubscribers(t int32, countMax int) []int32 {
	var found []int32
	for _, m := range b.byLoad.order {
		if len(found) == countMax {
			break
		}
		if b.subscribes(m, t) {
			found = append(found, m)
		}
	}
	return found
}

// level moves partitions until the loads are as even as possible.
func (b *balance) level() {
	for {
		receiver, busiest, ok := b.extremes()
		if !ok || b.byLoad.load[busiest]-b.byLoad.load[receiver] < 2 {
			return
		}
		giver := b.search(receiver, b.byLoad.load[busiest])
		if b.byLoad.load[giver]-b.byLoad.load[receiver] < 2 {
			// No member reachable from the receiver has two partitions more than it. These members can
			// neither gain nor spare a partition, so their loads are final.
			for _, m := range b.found {
				b.members[m].done = true
			}
			continue
		}
		b.shift(giver, receiver)
	}
}

// extremes returns the least and the most loaded of the members that are not done.
func (b *balance) extremes() (receiver, busiest int32, ok bool) {
	open := func(m int32) bool { return !b.members[m].done }
	i := slices.IndexFunc(b.byLoad.order, open)
	if i < 0 {
		return 0, 0, false
	}
	j := len(b.byLoad.order) - 1
	for !open(b.byLoad.order[j]) {
		j--
	}
	return b.byLoad.order[i], b.byLoad.order[j], true
}

// search finds the most loaded member that can pass a partition to receiver, directly or through a
// chain of subscribers. It searches breadth first, and stops early at a member whose load is
// maxLoad.
func (b *balance) search(receiver int32, maxLoad int) (giver int32) {
	b.generation++
	b.members[receiver].seen = b.generation
	giver = receiver
	b.found = append(b.found[:0], receiver)
	for next := 0; next < len(b.found); next++ {
		to := b.found[next]
		own := b.members[to].topics
		for i := range own {
			t := own[(i+b.members[to].pulls)%len(own)]
			if b.topics[t].seen == b.generation {
				continue
			}
			b.topics[t].seen = b.generation
			for _, s := range b.topics[t].shares {
				m := &b.members[s.member]
				if len(s.partitions) == 0 || m.done || m.seen == b.generation {
					continue
				}
				m.seen, m.via, m.to = b.generation, t, to
				b.found = append(b.found, s.member)
				if b.byLoad.load[s.member] > b.byLoad.load[giver] {
					giver = s.member
				}
				if b.byLoad.load[s.member] == maxLoad {
					return s.member
				}
			}
		}
	}
	return giver
}

// shift passes partitions along the chain that the search has found.
func (b *balance) shift(giver, receiver int32) {
	for from := giver; from != receiver; {
		m := &b.members[from]
		topic := &b.topics[m.via]
		p := topic.share(from).take()
		topic.share(m.to).add(p)
		from = m.to
	}
	b.members[receiver].pulls++
	b.byLoad.decrease(giver)
	b.byLoad.increase(receiver)
}

func (b *balance) assignments() []Assignment {
	all := make([]Assignment, len(b.members))
	for i := range b.topics {
		for _, s := range b.topics[i].shares {
			slices.Sort(s.partitions)
			all[s.member] = all[s.member].with(b.topics[i].ID, s.partitions)
		}
	}
	return all
}
