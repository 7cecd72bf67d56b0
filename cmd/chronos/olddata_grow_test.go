package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

// lastSingle is a data directory written by the last commit without cluster support.
const lastSingle = "testdata/data-65959b8.tar.zst"

// TestOldDataGrows expands the data directory of a single node into a cluster of three brokers. The
// cluster must serve all acknowledged data, both with the first broker and after that broker is
// killed. The brokers' clocks continue from the time when the single node stopped, because its open
// transactions and message IDs have long expired in real time.
func TestOldDataGrows(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, isKilled := range map[string]bool{"three brokers": false, "the first is killed": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := growOld(t)
			if isKilled {
				g.kill(0)
				g.awaitISR(1, 2)
			}
			g.compare()
			g.sendDuplicates()
			clear(g.want)
			g.compare() // None of the duplicates was stored.
			g.endTxnsAndResume()
			g.awaitValues(nil)
			g.advanceDays()
		})
	}
}

// grownCluster is a cluster of broker processes in which the first broker uses an old data
// directory.
type grownCluster struct {
	*oldFixture
	behind  time.Duration // how far the brokers' clocks are behind real time
	args    [3][]string
	brokers [3]*serverProcess // nil while the broker is down
}

func growOld(t *testing.T) *grownCluster {
	t.Helper()
	g := &grownCluster{oldFixture: newOldFixture(t, lastSingle)}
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
	g.awaitISR(0, 1, 2)
	return g
}

// freeAddrs returns n unused addresses below the ephemeral port range. An outgoing connection could
// take an ephemeral port while its broker is down. The UDP port of the same number reserves each
// one until the test ends, also against other processes.
func freeAddrs(t *testing.T, n int) (addrs []string) {
	t.Helper()
	for port := 10_000 + os.Getpid()%9000; len(addrs) < n; port++ {
		addr := fmt.Sprint("127.0.0.1:", port)
		hold, err := net.ListenPacket("udp", addr)
		var probe net.Listener
		if err == nil {
			t.Cleanup(func() { _ = hold.Close() })
			probe, err = net.Listen("tcp", addr)
		}
		if err == nil {
			addrs, err = append(addrs, addr), probe.Close()
		}
		if err != nil && !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatal(err)
		}
	}
	return addrs
}

// start starts the given brokers concurrently, because a broker is not ready until a quorum is up.
func (g *grownCluster) start(some ...int) {
	g.t.Helper()
	for _, i := range some {
		cmd := command(g.t, append([]string{g.behind.String()}, g.args[i]...)...)
		cmd.Env = append(cmd.Env, asCommand+"=in-the-past")
		r := spawnCommand(g.t, cmd)
		g.brokers[i] = r
		g.t.Cleanup(func() {
			_ = cmd.Wait() // The test's end has killed it.
			if g.t.Failed() {
				g.t.Logf("broker %d has logged:\n%s", i+1, r.stderr.String())
			}
		})
	}
	for _, i := range some {
		g.brokers[i].awaitBanner(g.t)
	}
}

func (g *grownCluster) kill(i int) {
	g.brokers[i].stop(g.t, syscall.SIGKILL)
	g.brokers[i] = nil
}

// awaitISR waits until each of the given brokers reports exactly these brokers as in sync. It
// leaves the client connected to the last one.
func (g *grownCluster) awaitISR(some ...int) {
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

// inSync checks the ISR and leader of every partition, including internal ones, and the voters of
// the metadata quorum.
func (g *grownCluster) inSync(want []int32) error {
	broker := g.client.SeedBrokers()[0]
	all, err := kmsg.NewPtrMetadataRequest().RequestWith(g.timeoutCtx(), broker)
	if err != nil {
		return err
	}
	if len(all.Brokers) != len(want) || len(all.Topics) < len(g.Topics) {
		return fmt.Errorf("there are %d brokers and %d topics", len(all.Brokers), len(all.Topics))
	}
	for _, topic := range all.Topics {
		for _, p := range topic.Partitions {
			slices.Sort(p.ISR)
			if !slices.Equal(p.ISR, want) || !slices.Contains(want, p.Leader) {
				return fmt.Errorf("%s-%d has %v in sync, and %d leads", *topic.Topic, p.Partition, p.ISR, p.Leader)
			}
		}
	}
	r := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
	}}
	quorum, err := r.RequestWith(g.timeoutCtx(), broker)
	if err != nil || len(quorum.Topics) != 1 || len(quorum.Topics[0].Partitions[0].CurrentVoters) != len(g.brokers) {
		return errors.Join(err, fmt.Errorf("not all brokers are voters of the metadata quorum: %+v", quorum))
	}
	return nil
}

// awaitValues waits until read_committed consumers see each value the expected number of times. A
// recurring value must appear at least once, and up to recurring[value] more times, because
// occurrences during an outage may be skipped.
func (g *grownCluster) awaitValues(recurring map[string]int) {
	g.t.Helper()
	g.await("consumers see every record exactly once", func() (err error) {
		got := map[string]int{}
		for _, topic := range []string{topicPlain, topicWaiting, topicPaused, topicIDs, topicForgotten, topicTransactions} {
			for _, r := range g.records(topic, kgo.ReadCommitted()) {
				got[string(r.Value)]++
			}
		}
		for _, values := range []map[string]int{g.want, got} {
			for value := range values {
				if got[value] < g.want[value] || got[value] > g.want[value]+recurring[value] {
					err = errors.Join(err, fmt.Errorf("%q was delivered %d times, want %d", value, got[value], g.want[value]))
				}
			}
		}
		return err
	})
}

// advanceDays restarts the running brokers with their clocks past the due times of the cancelled
// and replaced records, and checks the deliveries.
func (g *grownCluster) advanceDays() {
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
	g.awaitISR(up...)
	further := map[string]int{}
	for _, next := range g.due() {
		if next.at.Sub(g.Stopped) > days {
			break
		}
		if _, seen := further[next.value]; seen {
			further[next.value]++
		} else {
			further[next.value] = 0
			g.want[next.value]++
		}
	}
	g.awaitValues(further)
}

// pastClock runs at the speed of the real clock but shows an earlier time.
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

// serveInThePast runs a server until the process is killed. The clock of its data layers lags by
// the duration behind. Its connections use the real clock, because socket deadlines are in real
// time.
func serveInThePast(behind string, args []string) error {
	c, flags := config.Default(), pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Register(flags)
	by, err := time.ParseDuration(behind)
	if err := errors.Join(err, flags.Parse(args), c.Check()); err != nil {
		return err
	}
	log, err := newLog(c.LogLevel, c.LogFormat)
	if err != nil {
		return err
	}
	return serve(context.Background(), server.Options{
		Config: c, Logger: log.logger, OnFailure: log.fail, Banner: os.Stdout, Clock: pastClock{clock.Real(), by},
	})
}
