package overview

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer"
)

// A census is reused for reuseFactor times as long as it took, so that it takes 0.2 % of a core.
// The limits keep the numbers of a small server current, even if a busy machine delays its census.
const (
	reuseFactor          = 500
	reusePerPartitionMax = 2 * time.Millisecond
	reuseMax             = 10 * time.Second
)

// census is the result of a visit to each partition of a broker.
type census struct {
	id int64 // random and positive, or 0 if the disk has hung since before the first census
	// topics covers the partitions that the broker leads, so that a sum over all brokers counts each
	// record once. It has only the topics that are paused or have pending records.
	topics    []Topic
	fullest   Limit // the led partition that is closest to its limit of pending records, if any
	dataBytes int64
}

// censusCache holds the last census. Only one goroutine at a time may call get.
type censusCache struct {
	census
	expires time.Duration
	// The census is void once these have changed.
	image *metadata.Image
	led   []metadata.ReplicaGroupID
}

func (c *censusCache) get(o *Options) census {
	image, led := o.Replicas.Image(), ledGroups(o.Replicas)
	_, began := o.Clock.Read()
	if began < c.expires && image == c.image && slices.Equal(led, c.led) {
		return c.census
	}
	c.census, c.image, c.led = census{id: 1 + rand.Int64N(math.MaxInt64)}, image, led
	for t := range image.EachTopic() {
		c.addTopic(o.Replicas, t)
	}
	_, now := o.Clock.Read()
	c.expires = now + min(reuseFactor*(now-began), reuseMax,
		time.Duration(image.Partitions())*reusePerPartitionMax)
	return c.census
}

func ledGroups(m *replication.Manager) (led []metadata.ReplicaGroupID) {
	if m.Broker() == nil {
		return nil
	}
	view := m.Broker().View()
	for _, g := range view.Image.ReplicaGroups() {
		if l := view.Leadership(g.ID); l.Node == view.Self && l.IsConfirmed {
			led = append(led, g.ID)
		}
	}
	return led
}

func (c *census) addTopic(m *replication.Manager, t *metadata.Topic) {
	sum, most, maxPending := Topic{Topic: t.Name}, int64(0), int64(0)
	var waiting []*timer.Schedule
	for i := range t.Partitions {
		p, err := m.Partition(t.ID, int32(i))
		if err != nil {
			continue // It is on other brokers, or a health condition reports it as offline.
		}
		c.dataBytes += p.DiskBytes()
		if s := p.Schedule(); s != nil && (m.Broker() == nil || p.IsLeader()) {
			sum.Paused = sum.Paused || s.IsPaused()
			if pending := s.Pending(); pending > 0 {
				sum.Pending, most, waiting = sum.Pending+pending, max(most, pending), append(waiting, s)
				maxPending = p.Config().ScheduleMaxPending
			}
		}
	}
	if sum.Pending == 0 && !sum.Paused {
		return
	}
	sum.NextDueMs = firstDue(waiting)
	c.topics = append(c.topics, sum)
	limit := Limit{Used: most, Limit: maxPending, Unit: unitCount}
	if limit.Limit < math.MaxInt64 && limit.ratio() > c.fullest.ratio() {
		limit.Name = "Pending records in a partition"
		limit.Remedy = fmt.Sprintf("cancel pending records of topic %s, or raise its %s", t.Name,
			metadata.ConfigScheduleMaxPending)
		c.fullest = limit
	}
}

// firstDue returns the earliest due time in the schedules, or 0. It reads the index only of those
// whose lower bound leaves a chance of an earlier time.
func firstDue(schedules []*timer.Schedule) (first timer.UnixMs) {
	type bounded struct {
		schedule *timer.Schedule
		bound    timer.UnixMs
	}
	all := make([]bounded, len(schedules))
	for i, s := range schedules {
		bound, _ := s.NextDue()
		all[i] = bounded{s, bound}
	}
	slices.SortFunc(all, func(a, b bounded) int { return cmp.Compare(a.bound, b.bound) })
	for _, one := range all {
		if first != 0 && first <= one.bound {
			break
		}
		// A failed index takes its partition offline, which a health condition reports.
		if due, err := one.schedule.FirstRun(); err == nil {
			first = earlier(first, due)
		}
	}
	return first
}

// earlier returns the earlier of two times, of which 0 means none.
func earlier(a, b timer.UnixMs) timer.UnixMs {
	return min(cmp.Or(a, b), cmp.Or(b, a))
}
