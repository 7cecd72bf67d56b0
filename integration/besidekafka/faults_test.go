package besidekafka

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/apachekafka"
	"github.com/chronosdb/chronosdb/integration/harness"
)

// pair is the two instances of one route.
type pair [2]*relay

// awaitWork waits until one instance copies records and the other stands by.
func (p pair) awaitWork() (active, standby *relay) {
	if active, standby = p[0], p[1]; active.awaitWell("active", "standby").Role == "standby" {
		active, standby = standby, active
	}
	active.awaitCopied(active.awaitWell("active").Copied + 1000)
	standby.awaitWell("standby")
	return active, standby
}

func (p pair) kill() {
	active, standby := p.awaitWork()
	active.Kill()
	standby.awaitWell("active")
	active.up()
}

func (p pair) freeze() {
	active, standby := p.awaitWork()
	must(active.t, syscall.Kill(active.Pid(), syscall.SIGSTOP))
	standby.awaitCopied(standby.awaitWell("active").Copied + 1)
	must(active.t, syscall.Kill(active.Pid(), syscall.SIGCONT))
	active.awaitWell("standby")
}

func TestNothingIsLostDoubledOrEarly(t *testing.T) {
	k, h := startKafka(t, apachekafka.Node{}), newHome(t)
	c := harness.StartSettledCluster(t, 3)
	brokers := strings.Join(c.Addrs(), ",")
	at(t, k.addr).create("reminders.in", 6, nil)
	at(t, k.addr).create("reminders", 4, nil)
	var in, out pair
	for i := range in {
		in[i], out[i] = h.relay(k.addr, brokers, "reminders.in:reminders"), h.relay(brokers, k.addr, "reminders")
	}
	out[0].awaitWell("active", "standby")
	load := startTraffic(at(t, k.addr))
	for _, fault := range []struct {
		name   string
		inject func()
	}{
		{"kill the relay from Kafka", in.kill},
		{"kill the relay to Kafka", out.kill},
		{"freeze the relay from Kafka", in.freeze},
		{"freeze the relay to Kafka", out.freeze},
		{"kill a broker", func() {
			leader := c.Broker(c.Leader("reminders", 0))
			leader.Kill()
			load.awaitFlow()
			leader.Up()
		}},
		{"kill Kafka", func() { k.Kill(); k.up(t) }},
	} {
		began := time.Now()
		fault.inject()
		load.awaitFlow()
		t.Logf("%s: caught up after %v", fault.name, time.Since(began).Round(time.Second))
	}
	load.finish()
	for _, r := range append(in[:], out[:]...) {
		r.awaitWell("active", "standby")
		must(t, r.Stop())
	}
}
