package besidekafka

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

var (
	faultsFor = flag.Duration("relay.for", 0, "repeat the events of TestCancellationsWin for this long, on each ChronosDB")
	separate  = flag.Bool("relay.separate", false, "run a command with --from for each direction")
	onlyEvent = flag.String("relay.events", "", "run only the events that match this expression")
)

// deployment is three Kafka brokers, ChronosDB, and two instances of the relay, under traffic.
type deployment struct {
	home
	rng       *rand.Rand
	kafkas    []*kafka
	admin     *kadm.Client
	servers   []*harness.Server
	bootstrap string // of ChronosDB
	relays    []*relay
	load      *traffic
}

func deploy(t *testing.T, servers int) *deployment {
	seed := seeds.New(t)
	d := &deployment{home: newHome(t), rng: rand.New(rand.NewPCG(seed, 1)), kafkas: startKafkas(t, 3)}
	var kafkas, addrs []string
	for _, k := range d.kafkas {
		kafkas = append(kafkas, k.addr)
	}
	if servers == 1 {
		d.servers = append(d.servers, harness.Start(t, harness.Options{}))
	} else {
		c := harness.StartSettledCluster(t, servers)
		for node := range int32(servers) {
			d.servers = append(d.servers, c.Broker(node+1))
		}
	}
	for _, s := range d.servers {
		addrs = append(addrs, s.Addr())
	}
	kafka, k := strings.Join(kafkas, ","), at(t, strings.Join(kafkas, ","))
	d.bootstrap, d.admin = strings.Join(addrs, ","), kadm.NewClient(k.open())
	create := func(topic string, partitions int32, timestamps string) {
		must(t, harness.Eventually(testenv.Patience, func() error { // It takes all three brokers.
			_, err := d.admin.CreateTopic(bounded(t), partitions, 3, map[string]*string{"message.timestamp.type": &timestamps}, topic)
			return err
		}))
	}
	create("reminders.in", 6, "LogAppendTime")
	create("reminders", 4, "CreateTime")
	for range 2 {
		if *separate {
			d.relays = append(d.relays, d.relay(kafka, d.bootstrap, "reminders.in:reminders"), d.relay(d.bootstrap, kafka, "reminders"))
		} else {
			d.relays = append(d.relays, d.beside(kafka, d.bootstrap, "reminders"))
		}
	}
	d.settle()
	d.load = startTraffic(k, seed)
	d.load.awaitFlow()
	return d
}

func pick[T any](d *deployment, all []T) T { return all[d.rng.IntN(len(all))] }

// settle waits until every part is well, so that the next event finds all replicas.
func (d *deployment) settle() {
	must(d.t, harness.Eventually(testenv.Patience, func() error {
		topics, err := d.admin.ListTopicsWithInternal(bounded(d.t))
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if len(p.ISR) < len(p.Replicas) {
				err = fmt.Errorf("%s-%d is in sync only on %v", p.Topic, p.Partition, p.ISR)
			}
		})
		return err
	}))
	d.run(0, "chronos cluster wait --timeout 100s --bootstrap", d.bootstrap)
	for _, r := range d.relays {
		r.awaitWell("active", "standby")
	}
}

// moveLeaders gives every partition of Kafka another leader, and so moves the coordinators too.
func (d *deployment) moveLeaders() {
	ctx := bounded(d.t)
	before, err := d.admin.ListTopicsWithInternal(ctx)
	must(d.t, err)
	var request kadm.AlterPartitionAssignmentsReq
	before.EachPartition(func(p kadm.PartitionDetail) {
		i := slices.Index(p.Replicas, p.Leader) + 1
		request.Assign(p.Topic, p.Partition, slices.Concat(p.Replicas[i:], p.Replicas[:i]))
	})
	_, err = d.admin.AlterPartitionAssignments(ctx, request)
	must(d.t, err)
	must(d.t, harness.Eventually(testenv.Patience, func() error {
		_, _ = d.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, before.TopicsSet()) // The metadata shows the result.
		after, err := d.admin.ListTopicsWithInternal(ctx)
		after.EachPartition(func(p kadm.PartitionDetail) {
			if old := before[p.Topic].Partitions[p.Partition]; len(p.Replicas) > 1 && p.LeaderEpoch == old.LeaderEpoch {
				err = errors.Join(err, fmt.Errorf("%s-%d still has the leader %d", p.Topic, p.Partition, p.Leader))
			}
		})
		return err
	}))
}

// freeze stops processes until the pending records are overdue, or until the others have taken over.
func (d *deployment) freeze(await func(), pids ...int) {
	for _, pid := range pids {
		must(d.t, syscall.Kill(pid, syscall.SIGSTOP))
	}
	await()
	for _, pid := range pids {
		must(d.t, syscall.Kill(pid, syscall.SIGCONT))
	}
}

// outlast waits for records to fall due in an outage. If there are spares, those must deliver.
func (d *deployment) outlast(hasSpares bool) func() {
	return func() {
		d.load.awaitOverdue()
		if hasSpares {
			d.load.awaitFlow()
		}
	}
}

// restoreNode follows the manual. The route from Kafka must need no operator.
func (d *deployment) restoreNode() {
	s, began := d.servers[0], time.Now()
	d.run(0, "rm -rf backup; chronos backup create ./backup --bootstrap", s.Addr())
	d.load.awaitOverdue()
	d.restore(s)
	d.load.mu.Lock()
	d.load.restored = append(d.load.restored, period{began, time.Now()})
	d.load.mu.Unlock()
	d.run(0, "chronos restore finish --overdue deliver --bootstrap", s.Addr())
	code := regexp.MustCompile(`--resume \S+`)
	var resume string
	must(d.t, harness.Eventually(testenv.Patience, func() error {
		for _, r := range d.relays {
			problems := r.await("any health", func(health) bool { return true }).Problems
			if resume = code.FindString(strings.Join(problems, " ")); resume != "" {
				return nil
			}
		}
		return errors.New("no relay asks for --resume")
	}))
	for _, r := range d.relays {
		must(d.t, r.Stop())
		r.command += " " + resume
	}
	for _, r := range d.relays {
		r.up()
	}
}

// replaceKafkaDisk takes a broker's copies of the two topics away.
func (d *deployment) replaceKafkaDisk() {
	k := pick(d, d.kafkas)
	must(d.t, k.Stop())
	dirs, err := filepath.Glob(filepath.Join(k.dir, "logs", "*reminders*"))
	must(d.t, err)
	for _, dir := range dirs {
		must(d.t, os.RemoveAll(dir))
	}
	k.up(d.t)
}

type event struct {
	name   string
	inject func()
}

func (d *deployment) events() []event {
	isCluster := len(d.servers) > 1
	all := []event{
		{"move Kafka's leaders", d.moveLeaders},
		{"replace a disk of Kafka", d.replaceKafkaDisk},
		{"kill a Kafka broker", func() { k := pick(d, d.kafkas); k.Kill(); d.outlast(true)(); k.up(d.t) }},
		{"freeze a Kafka broker", func() { d.freeze(d.outlast(true), pick(d, d.kafkas).Pid()) }},
		{"restart a server", func() { s := pick(d, d.servers); s.Stop(); d.outlast(isCluster)(); s.Up() }},
		{"kill a server", func() { s := pick(d, d.servers); s.Kill(); d.outlast(isCluster)(); s.Up() }},
		{"freeze a server", func() { d.freeze(d.outlast(isCluster), pick(d, d.servers).Process().Pid()) }},
		{"kill a relay", func() { r := d.activeRelay(); r.Kill(); d.outlast(true)(); r.up() }},
		{"freeze a relay", func() { d.freeze(d.outlast(true), d.activeRelay().Pid()) }},
		{"restart all relays", func() {
			for _, r := range d.relays {
				must(d.t, r.Stop())
			}
			d.load.awaitOverdue()
			for _, r := range d.relays {
				r.up()
			}
		}},
	}
	if isCluster {
		return append(all, event{"replace a server's disk", func() { s := pick(d, d.servers); s.Kill(); s.Wipe(); s.Up() }})
	}
	return append(all, event{"restore the server", d.restoreNode})
}

func (d *deployment) activeRelay() *relay {
	for _, r := range d.relays {
		if r.awaitWell("active", "standby").Role == "active" {
			return r
		}
	}
	return d.relays[0]
}

// TestCancellationsWin runs each event at least once, in a seeded order.
func TestCancellationsWin(t *testing.T) {
	for name, servers := range map[string]int{"node": 1, "cluster": 3} {
		t.Run(name, func(t *testing.T) {
			d := deploy(t, servers)
			chosen := regexp.MustCompile(*onlyEvent)
			all := slices.DeleteFunc(d.events(), func(e event) bool { return !chosen.MatchString(e.name) })
			for i, end := 0, time.Now().Add(*faultsFor); i < len(all) || time.Now().Before(end); i++ {
				if i%len(all) == 0 {
					d.rng.Shuffle(len(all), func(a, b int) { all[a], all[b] = all[b], all[a] })
				}
				e, began := all[i%len(all)], time.Now()
				t.Logf("%s: %s", began.Format(time.StampMilli), e.name)
				e.inject()
				d.load.awaitFlow()
				d.settle()
			}
			d.load.finish()
		})
	}
}

func TestLeaderMovesAbortNothing(t *testing.T) {
	d := deploy(t, 1)
	for range 20 {
		d.moveLeaders()
		d.load.awaitFlow()
	}
	d.load.finish()
	d.load.wantNoDuplicate()
}
