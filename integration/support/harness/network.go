package harness

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const (
	// All brokers in a Network use the same ports, because each has its own IP address.
	kafkaPort, peerPort, httpPort = "9092", "9093", "8080"
	// testHost is the test's host number in the subnet. blackholeHost is unassigned, so packets routed
	// through it are dropped silently.
	testHost, blackholeHost = 254, 253
	blackholeTable          = "7"
	subnets, subnetTries    = 512, 100
)

// Network puts each broker in its own network namespace, and connects the brokers and the test with
// a bridge. Links between brokers can be cut. The test and its clients always reach every broker.
type Network struct {
	tb     testing.TB
	name   string // names both the bridge's namespace and the test's interface
	subnet string // the first three octets
	size   int
	cuts   [][2]int32
}

// NewNetwork creates a Network and removes it when the test ends. It skips the test if it cannot
// create namespaces.
func NewNetwork(tb testing.TB, size int) *Network {
	tb.Helper()
	n := &Network{tb: tb, name: fmt.Sprintf("chronos%08x", rand.Uint32()), size: size}
	n.subnet = freeSubnet(tb)
	if out, err := exec.Command("ip", "netns", "add", n.name).CombinedOutput(); err != nil {
		Skip(tb, "this test cuts links between network namespaces, which takes Linux, root and iproute2:"+
			" ip netns add: %v %s", err, out)
	}
	tb.Cleanup(func() { n.ip("netns del %s", n.name) })
	n.ip("-n %s link add name hub up type bridge", n.name)
	n.ip("link add name %s type veth peer name test netns %[1]s", n.name)
	tb.Cleanup(func() { n.ip("link del dev %s", n.name) })
	n.ip("-n %s link set dev test master hub up", n.name)
	n.ip("addr add %s/24 dev %s", n.Host(testHost), n.name)
	n.ip("link set dev %s up", n.name)
	for node := int32(1); int(node) <= size; node++ {
		namespace := n.Namespace(node)
		n.ip("netns add %s", namespace)
		tb.Cleanup(func() { n.ip("netns del %s", namespace) })
		n.ip("-n %s link add name port%d type veth peer name eth0 netns %s", n.name, node, namespace)
		n.ip("-n %s link set dev port%d master hub up", n.name, node)
		n.ip("-n %s addr add %s/24 dev eth0", namespace, n.Host(node))
		n.ip("-n %s link set dev eth0 up", namespace)
		n.ip("-n %s link set dev lo up", namespace)
		n.ip("-n %s neigh add %s lladdr 02:00:00:00:00:fd dev eth0 nud permanent", namespace,
			n.Host(blackholeHost))
		n.ip("-n %s route add default via %s table %s", namespace, n.Host(blackholeHost), blackholeTable)
	}
	return n
}

// freeSubnet returns a /24 in the benchmarking range (RFC 2544) that this machine does not use. It
// reserves the subnet until the test ends, with a UDP port above those of FreeAddr.
func freeSubnet(tb testing.TB) string {
	tb.Helper()
	own, err := net.InterfaceAddrs()
	if err != nil {
		tb.Fatal(err)
	}
	for range subnetTries {
		n := rand.IntN(subnets)
		subnet := fmt.Sprintf("198.%d.%d", 18+n/256, n%256)
		if slices.ContainsFunc(own, func(a net.Addr) bool {
			in, ok := a.(*net.IPNet)
			return ok && in.Contains(net.ParseIP(subnet+".1"))
		}) {
			continue
		}
		// Another test may have chosen the subnet without having added its address yet.
		if hold, err := net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", portMax+n)); err == nil {
			tb.Cleanup(func() { _ = hold.Close() })
			return subnet
		}
	}
	Skip(tb, "this test needs an unused /24 in 198.18.0.0/15, and found none")
	return ""
}

// Host returns the address of a node.
func (n *Network) Host(node int32) string { return fmt.Sprintf("%s.%d", n.subnet, node) }

// Namespace returns the name of a node's network namespace.
func (n *Network) Namespace(node int32) string { return fmt.Sprintf("%s-%d", n.name, node) }

// StartCluster is like the package-level StartCluster, but runs each broker in its namespace. args
// must include certificates or --peer-allow-plaintext.
func (n *Network) StartCluster(args ...string) *Cluster {
	n.tb.Helper()
	c := n.PrepareCluster(args...)
	c.UpAll()
	return c
}

// PrepareCluster is like StartCluster, but does not start the brokers.
func (n *Network) PrepareCluster(args ...string) *Cluster {
	n.tb.Helper()
	c := &Cluster{tb: n.tb}
	for i := range n.size {
		c.PeerAddrs = append(c.PeerAddrs, net.JoinHostPort(n.Host(int32(i+1)), peerPort))
	}
	for i := range n.size {
		host, s := n.Host(int32(i+1)), Prepare(n.tb, Options{})
		s.addr, s.launch.HTTPAddr = net.JoinHostPort(host, kafkaPort), net.JoinHostPort(host, httpPort)
		// ip execs the server, so signals to this process ID reach the server.
		s.launch.Args = append([]string{
			"netns", "exec", n.Namespace(int32(i + 1)), s.launch.Binary, "serve", "--data-dir", s.dataDir,
			"--kafka-addr", s.addr, "--http-addr", s.launch.HTTPAddr,
		}, c.bootstrapArgs(i+1, args)...)
		s.launch.Binary = "ip"
		c.Brokers = append(c.Brokers, s)
	}
	return c
}

// Mute drops all packets from one broker to another's peer port. Connections in the opposite
// direction keep working.
func (n *Network) Mute(from, to int32) {
	n.tb.Helper()
	n.cuts = append(n.cuts, [2]int32{from, to})
	n.rule("add", from, to)
}

// Cut applies Mute in both directions between node and each of others.
func (n *Network) Cut(node int32, others ...int32) {
	n.tb.Helper()
	for _, other := range others {
		n.Mute(node, other)
		n.Mute(other, node)
	}
}

// Throttle limits what a broker sends to anyone, with a rate such as "2mbit". Heal leaves it.
func (n *Network) Throttle(node int32, rate string) {
	n.tb.Helper()
	n.ip("netns exec %s tc qdisc add dev eth0 root tbf rate %s burst 32kb latency 400ms",
		n.Namespace(node), rate)
}

// Heal undoes every Mute and Cut.
func (n *Network) Heal() {
	n.tb.Helper()
	for _, cut := range n.cuts {
		n.rule("del", cut[0], cut[1])
	}
	n.cuts = nil
}

func (n *Network) rule(verb string, from, to int32) {
	n.tb.Helper()
	n.ip("-n %s rule %s to %s ipproto tcp dport %s table %s", n.Namespace(from), verb, n.Host(to),
		peerPort, blackholeTable)
}

func (n *Network) ip(format string, args ...any) {
	n.tb.Helper()
	line := fmt.Sprintf(format, args...)
	if out, err := exec.Command("ip", strings.Fields(line)...).CombinedOutput(); err != nil {
		n.tb.Fatalf("ip %s: %v\n%s", line, err, out)
	}
}
