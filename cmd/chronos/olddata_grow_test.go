package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/log/clock"
)

// lastSingle was written by the last commit before there were clusters.
const lastSingle = "testdata/data-65959b8.tar.zst"

// TestOldDataGrows: a single node's directory becomes three brokers, which have all that it has promised, with the
// first one and after that is killed. Their clocks go on from the single node's end: by the real one its open
// transactions and its message ids have long expired.
func TestOldDataGrows(t *testing.T) {
	for name, isKilled := range map[string]bool{"three brokers": false, "the first is killed": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := growOld(t)
			if isKilled {
				g.kill(0)
				g.meet(1, 2)
			}
			g.compare()
			g.repeat()
			clear(g.want)
			g.compare() // Nothing of that was stored.
			g.end()
			g.awaitValues(nil)
			g.passDays()
		})
	}
}

// grown is brokers, each a process, of which the first has an old data directory.
type grown struct {
	*oldWorld
	behind  time.Duration // their clocks, after the real one
	args    [3][]string
	brokers [3]*running // nil: it is down
}

func growOld(t *testing.T) *grown {
	t.Helper()
	g := &grown{oldWorld: newOldWorld(t, lastSingle)}
	g.behind = time.Since(g.Stopped.Time())
	addrs := freeAddrs(t, 2*len(g.args))
	for i, dir := range []string{g.dir, t.TempDir(), t.TempDir()} {
		g.args[i] = []string{
			"--data-dir", dir, "--node-id", fmt.Sprint(i + 1), "--peer-addr", addrs[2*i], "--kafka-addr", addrs[2*i+1],
			"--http-addr=127.0.0.1:0", "--journal-size=64MiB", "--max-downtime=0", "--max-clock-jump=0",
		}
		if i > 0 {
			g.args[i] = append(g.args[i], "--join", addrs[0])
		}
		g.start(i)
	}
	g.meet(0, 1, 2)
	return g
}

// portsTried keeps tests that run side by side from the same ports.
var portsTried atomic.Int32

// freeAddrs are below the ports of outgoing connections, which could take one while its broker is down.
func freeAddrs(t *testing.T, n int) (addrs []string) {
	t.Helper()
	for len(addrs) < n {
		port := 10_000 + os.Getpid()%900*10 + int(portsTried.Add(1))
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			addrs = append(addrs, l.Addr().String())
			defer l.Close()
		} else if !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatal(err)
		}
	}
	return addrs
}

// start starts some brokers together: none is ready without most others.
func (g *grown) start(some ...int) {
	g.t.Helper()
	for _, i := range some {
		cmd := command(g.t, append([]string{g.behind.String()}, g.args[i]...)...)
		cmd.Env = append(cmd.Env, asCommand+"=in-the-past")
		cmd.Cancel = nil // It lives through many waits, and ends with the test.
		r := beginCommand(g.t, cmd)
		g.brokers[i] = r
		g.t.Cleanup(func() {
			_, _ = cmd.Process.Kill(), cmd.Wait() // It may have ended.
			if g.t.Failed() {
				g.t.Logf("broker %d has logged:\n%s", i+1, r.stderr.String())
			}
		})
	}
	for _, i := range some {
		g.brokers[i].awaitBanner(g.t)
	}
}

func (g *grown) kill(i int) {
	g.brokers[i].stop(g.t, syscall.SIGKILL)
	g.brokers[i] = nil
}

// meet waits until each of some brokers says that just they are in sync, and then asks the last one.
func (g *grown) meet(some ...int) {
	g.t.Helper()
	var want []int32
	for _, i := range some {
		want = append(want, int32(i+1))
	}
	for _, i := range some {
		g.dataClient = newDataClient(g.t, g.brokers[i].kafka, g.brokers[i].http)
		g.await("all are in sync", func() error { return g.inSync(want) })
	}
}

// inSync looks at all partitions, the internal ones included, and at the metadata.
func (g *grown) inSync(want []int32) error {
	asked := g.client.SeedBrokers()[0]
	all, err := kmsg.NewPtrMetadataRequest().RequestWith(g.within(), asked)
	if err != nil {
		return err
	}
	if len(all.Brokers) != len(want) || len(all.Topics) < len(g.Topics) {
		return fmt.Errorf("there are %d brokers and %d topics", len(all.Brokers), len(all.Topics))
	}
	for _, topic := range all.Topics {
		for _, p := range topic.Partitions {
			if slices.Sort(p.ISR); !slices.Equal(p.ISR, want) || !slices.Contains(want, p.Leader) {
				return fmt.Errorf("%s-%d has %v in sync, and %d leads", *topic.Topic, p.Partition, p.ISR, p.Leader)
			}
		}
	}
	r := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
	}}
	quorum, err := r.RequestWith(g.within(), asked)
	if err != nil || len(quorum.Topics) != 1 || len(quorum.Topics[0].Partitions[0].CurrentVoters) != len(g.brokers) {
		return errors.Join(err, fmt.Errorf("the metadata has not all for its voters: %+v", quorum))
	}
	return nil
}

// await looks until nothing is amiss. Nothing tells a client when to look again.
func (g *grown) await(what string, look func() error) {
	g.t.Helper()
	ctx, next := g.within(), clock.Real().NewTimer(0)
	for err := look(); err != nil; err = look() {
		next.Reset(20 * time.Millisecond)
		select {
		case <-next.C():
		case <-ctx.Done():
			g.t.Fatalf("waited in vain until %s: %v", what, err)
		}
	}
}

// awaitValues waits until readers of committed records see each value as often as they should. Values that recur
// come once at least, and runs that fell into an outage may be left out.
func (g *grown) awaitValues(recurring map[string]int) {
	g.t.Helper()
	g.await("readers see all, once", func() (err error) {
		got := map[string]int{}
		for _, topic := range []string{topicPlain, topicWaiting, topicPaused, topicIDs, topicForgotten, topicTransactions} {
			for _, r := range g.records(topic, kgo.ReadCommitted()) {
				got[string(r.Value)]++
			}
		}
		for _, values := range []map[string]int{g.want, got} {
			for value := range values {
				if got[value] < g.want[value] || got[value] > g.want[value]+recurring[value] {
					err = errors.Join(err, fmt.Errorf("%q has come %d times, want %d", value, got[value], g.want[value]))
				}
			}
		}
		return err
	})
}

// passDays starts the brokers that are up again, when what was cancelled or replaced would have been due.
func (g *grown) passDays() {
	const days = 4*24*time.Hour + time.Hour
	var up []int
	for i, r := range g.brokers {
		if r != nil {
			g.kill(i)
			up = append(up, i)
		}
	}
	g.behind -= days
	g.start(up...)
	g.meet(up...)
	further := map[string]int{}
	for _, next := range g.due() {
		if next.at.Sub(g.Stopped) > days {
			break
		}
		if _, hasCome := further[next.value]; hasCome {
			further[next.value]++
		} else {
			further[next.value] = 0
			g.want[next.value]++
		}
	}
	g.awaitValues(further)
}

// pastClock runs like the real one, and shows an earlier time.
type pastClock struct {
	clock.Clock
	behind time.Duration
}

func (c pastClock) Now() time.Time { return c.Clock.Now().Add(-c.behind) }

func (c pastClock) NowFor(time.Duration) clock.UnixMs { return clock.ToMs(c.Now()) }

func (c pastClock) Read() (now time.Time, running time.Duration) {
	now, running = c.Clock.Read()
	return now.Add(-c.behind), running
}

// serveInThePast is serve for a process that gets killed. Its data has a clock that is so far behind; its
// connections have the real one, whose times their deadlines are.
func serveInThePast(behind string, args []string) error {
	c, flags := config.Default(), pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Register(flags)
	by, err := time.ParseDuration(behind)
	if err := errors.Join(err, flags.Parse(args), c.Check()); err != nil {
		return err
	}
	logger, err := newLogger(c.LogLevel, c.LogFormat)
	if err != nil {
		return err
	}
	return serve(context.Background(), server.Options{
		Config: c, Logger: logger, Banner: os.Stdout, Clock: pastClock{clock.Real(), by},
	})
}
