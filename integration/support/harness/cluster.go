package harness

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// Cluster holds the brokers of one test. Node IDs start at 1.
type Cluster struct {
	tb        testing.TB
	Brokers   []*Server
	PeerAddrs []string
	forgotten []int32
}

// StartCluster bootstraps a cluster of size brokers, and stops them when the test ends. In args,
// {n} is replaced by the node ID.
func StartCluster(tb testing.TB, size int, args ...string) *Cluster {
	tb.Helper()
	c := PrepareCluster(tb, make([]string, size), args...)
	c.UpAll()
	return c
}

// StartSettledCluster is StartCluster for a test that an unexpected change of leaders would break,
// such as one that holds record locks. A new cluster has no replica groups before its first topic,
// so this creates the group coordinator's topic, and then waits for the preferred leaders.
func StartSettledCluster(tb testing.TB, size int, args ...string) *Cluster {
	tb.Helper()
	c := StartCluster(tb, size, args...)
	c.Coordinator(GroupCoordinator, "any")
	c.AwaitPreferred()
	return c
}

// PrepareCluster configures one broker per data directory without starting them. An empty name
// selects a temporary directory.
func PrepareCluster(tb testing.TB, dirs []string, args ...string) *Cluster {
	tb.Helper()
	c := &Cluster{tb: tb}
	for range dirs {
		c.PeerAddrs = append(c.PeerAddrs, mustFreeAddr(tb))
	}
	for i, dir := range dirs {
		c.Brokers = append(c.Brokers,
			Prepare(tb, Options{DataDir: dir, Args: c.bootstrapArgs(i+1, args)}))
	}
	return c
}

// PrepareSingle is like PrepareCluster, but configures a single node, which has no peer address.
func PrepareSingle(tb testing.TB, args ...string) *Cluster {
	tb.Helper()
	return &Cluster{tb: tb, Brokers: []*Server{Prepare(tb, Options{Args: argsOf(1, args)})}}
}

// Peers returns the value of --peers for all brokers.
func (c *Cluster) Peers() string {
	var peers []string
	for i, addr := range c.PeerAddrs {
		peers = append(peers, fmt.Sprintf("%d@%s", i+1, addr))
	}
	return strings.Join(peers, ",")
}

func (c *Cluster) bootstrapArgs(node int, args []string) []string {
	own := BrokerArgs(node, c.PeerAddrs[node-1], "--peers", c.Peers())
	return append(own, argsOf(node, args)...)
}

func argsOf(node int, args []string) (own []string) {
	for _, arg := range args {
		own = append(own, strings.ReplaceAll(arg, "{n}", fmt.Sprint(node)))
	}
	return own
}

// BrokerArgs returns the flags that make a server a broker.
func BrokerArgs(node int, peerAddr string, more ...string) []string {
	return append([]string{"--node-id", fmt.Sprint(node), "--peer-addr", peerAddr}, more...)
}

// Grow starts a stopped single-node server as the first broker of a cluster.
func Grow(tb testing.TB, single *Server) *Cluster {
	tb.Helper()
	c := &Cluster{tb: tb, Brokers: []*Server{single}, PeerAddrs: []string{mustFreeAddr(tb)}}
	single.launch.Args = append(single.launch.Args, "--peer-addr", c.PeerAddrs[0])
	single.Up()
	return c
}

// Join starts one more broker. In args, {n} is replaced by its node ID.
func (c *Cluster) Join(args ...string) *Server {
	c.tb.Helper()
	addr := mustFreeAddr(c.tb)
	node := len(c.Brokers) + 1
	own := BrokerArgs(node, addr, "--join", c.PeerAddrs[c.Nodes()[0]-1])
	s := Start(c.tb, Options{Args: append(own, argsOf(node, args)...)})
	c.Brokers, c.PeerAddrs = append(c.Brokers, s), append(c.PeerAddrs, addr)
	return s
}

// Forget makes the other methods ignore a broker that is being removed from the cluster. It stays
// in Brokers and Addrs.
func (c *Cluster) Forget(node int32) { c.forgotten = append(c.forgotten, node) }

// Nodes returns the node IDs of the brokers, except the forgotten ones.
func (c *Cluster) Nodes() (nodes []int32) {
	for i := range int32(len(c.Brokers)) {
		if !slices.Contains(c.forgotten, i+1) {
			nodes = append(nodes, i+1)
		}
	}
	return nodes
}

func (c *Cluster) members() (all []*Server) {
	for _, node := range c.Nodes() {
		all = append(all, c.Broker(node))
	}
	return all
}

// UpAll starts all stopped brokers concurrently, because none becomes ready without a quorum.
func (c *Cluster) UpAll() {
	c.tb.Helper()
	down := slices.DeleteFunc(c.members(), func(s *Server) bool {
		return s.process != nil
	})
	for _, s := range down {
		s.Spawn()
	}
	for _, s := range down {
		s.AwaitUp()
	}
}

// Broker returns the broker with the given node ID.
func (c *Cluster) Broker(node int32) *Server { return c.Brokers[node-1] }

// Addrs returns the Kafka addresses of all brokers.
func (c *Cluster) Addrs() (addrs []string) {
	for _, s := range c.Brokers {
		addrs = append(addrs, s.addr)
	}
	return addrs
}

func mustFreeAddr(tb testing.TB) string {
	tb.Helper()
	addr, err := FreeAddr()
	if err != nil {
		tb.Fatal(err)
	}
	return addr
}
