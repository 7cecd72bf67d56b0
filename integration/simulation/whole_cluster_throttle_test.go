package simulation

import (
	"testing"

	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/throttle"
)

// setReceiveRate sets the rate of a broker through another one.
func (o *scenario) setReceiveRate(via *machine, node int32, rate string) {
	change := replication.BrokerChange{Node: node, Configs: func(map[string]string) (map[string]*string, error) {
		return map[string]*string{metadata.ConfigReceiveRate: &rate}, nil
	}}
	if err := o.do(via, func() error { return via.m.ChangeBroker(change, false) }); err != nil {
		o.fail("set the rate: %w", err)
	}
}

// TestWritesOutrunTheThrottle refills an empty disk while a client writes several times as much as the rate.
func TestWritesOutrunTheThrottle(t *testing.T) {
	const rate, records = 200, 50
	inFleet(t, func(o *scenario, m []*machine) {
		topic := o.create(m[0], onBrokers("t", 1, 2, 3))
		for range records {
			o.postToAll(topic.ID, 1)
		}
		o.setReceiveRate(m[0], 3, "200")
		o.converge()
		o.wipe(m[2])
		o.limits.MessageBytes = 512 // Otherwise all of this small backlog would follow as marks.
		o.start(m[2])
		o.until("the copy begins", func() bool { return m[2].isUp() && m[2].m.ClusterReport().Received.Running > 0 })
		rounds, v := 0, victim{o, topic}
		o.until("the copy ends", func() bool {
			rounds++
			o.post(&message{topic: topic.ID})
			return len(v.member(m[0]).InSync) == 3 && len(v.member(m[0]).Learners) == 0
		})
		// The backlog, at least 61 bytes for each record, shrinks at the rate. Less than half of it may follow as marks.
		received := m[2].m.ClusterReport().Received
		if rounds*rate/throttle.TicksPerSecond < records*61/2 || received.Rate != rate || received.Bytes < records*61 {
			o.fail("the copy took %d rounds, and has %+v", rounds, received)
		}
		o.converge()
	})
}
