package config

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/peer"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

// Cluster is what makes a server a broker. Without PeerAddr it is a single node.
type Cluster struct {
	PeerAddr, AdvertisedPeerAddr string
	Peers, Join                  string // lists
	Rack                         string
	Weight                       int64
	Cert, Key, CA                string // files
	AllowPlaintext, AcceptLoss   bool
}

const weightDefault = 100

// IsOn says whether the server is a broker of a cluster.
func (c *Cluster) IsOn() bool { return c.PeerAddr != "" }

func (c *Cluster) register(f *pflag.FlagSet) {
	text := func(target *string, kind string) pflag.Value {
		return flagvalue.Optional(flagvalue.Text(target, kind))
	}
	f.Var(flagvalue.Optional(flagvalue.Address(&c.PeerAddr)), "peer-addr",
		"where to listen for other brokers; makes this server a broker of a cluster, for good")
	f.Var(text(&c.Peers, "list"), "peers",
		"the brokers that begin a cluster together, as 1@host:9093,2@host:9093,3@host:9093")
	f.Var(text(&c.Join, "list"), "join", "peer addresses of brokers whose cluster this one joins")
	f.Var(flagvalue.Advertised(&c.AdvertisedPeerAddr), "advertised-peer-addr",
		"address that other brokers are told (default: this one's in --peers, or --peer-addr)")
	f.Var(text(&c.Rack, "name"), "rack",
		"rack or zone: copies go to different ones, and consumers with this client.rack read here")
	f.Var(flagvalue.Integer(&c.Weight, 1, cluster.WeightMax), "weight",
		"this broker's share of new partitions, beside the others'")
	f.Var(text(&c.Cert, "file"), "peer-cert", "this broker's certificate for mutual TLS, in PEM")
	f.Var(text(&c.Key, "file"), "peer-key", "its private key")
	f.Var(text(&c.CA, "file"), "peer-ca", "certificate of the authority that signs those of brokers")
	f.Var(flagvalue.Boolean(&c.AllowPlaintext), "peer-allow-plaintext",
		"talk to brokers on other machines without TLS: whoever reaches --peer-addr can be one")
	f.Lookup("peer-allow-plaintext").NoOptDefVal = "true"
	f.Var(flagvalue.Boolean(&c.AcceptLoss), "accept-loss",
		"let an empty data directory take this broker's place, though partitions are lost with the old"+
			" one")
	f.Lookup("accept-loss").NoOptDefVal = "true"
}

// items splits a list as people write one.
func items(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool {
		return r == ',' || r == ';' || unicode.IsSpace(r)
	})
}

// JoinList returns the addresses of --join. One that is copied from --peers may have its id.
func (c *Cluster) JoinList() (addrs []string) {
	for _, item := range items(c.Join) {
		addrs = append(addrs, item[strings.Index(item, "@")+1:])
	}
	return addrs
}

// PeerList returns the addresses of --peers, by node id.
func (c *Cluster) PeerList() (map[int32]string, error) {
	peers, taken := map[int32]string{}, map[string]bool{}
	for _, item := range items(c.Peers) {
		text, addr, _ := strings.Cut(strings.Replace(item, "=", "@", 1), "@")
		id, err := strconv.ParseUint(text, 10, 31)
		if err != nil || addr == "" {
			return nil, usage.Errorf("--peers has %q; write each broker as id@host:port", item)
		}
		if err := checkReachable("--peers", addr); err != nil {
			return nil, err
		}
		if peers[int32(id)] != "" || taken[addr] {
			return nil, usage.Errorf("--peers has the id or the address of %q twice", item)
		}
		peers[int32(id)], taken[addr] = addr, true
	}
	if len(peers) > cluster.BrokersMax {
		return nil, usage.Errorf("--peers has %d brokers; %d are the most", len(peers),
			cluster.BrokersMax)
	}
	return peers, nil
}

// checkReachable refuses an address that nobody could connect to.
func checkReachable(flag, addr string) error {
	if err := flagvalue.Advertised(new(string)).Set(addr); err != nil {
		return usage.Errorf("%s has %q: %v", flag, addr, err)
	}
	return nil
}

// AdvertisedPeerAddr returns where other brokers reach this one.
func (c *Config) AdvertisedPeerAddr() string {
	peers, _ := c.Cluster.PeerList() // Check has refused a wrong one.
	return cmp.Or(c.Cluster.AdvertisedPeerAddr, peers[int32(c.NodeID)], c.Cluster.PeerAddr)
}

// checkCluster refuses flags of a cluster that do not go together.
func (c *Config) checkCluster() error {
	k := &c.Cluster
	if !k.IsOn() {
		if k.Peers+k.Join+k.AdvertisedPeerAddr+k.Cert+k.Key+k.CA != "" {
			return usage.Errorf("flags for a cluster are given, and --peer-addr is not; say where this" +
				" broker listens for the others")
		}
		return nil
	}
	peers, err := k.PeerList()
	for _, addr := range k.JoinList() {
		err = cmp.Or(err, checkReachable("--join", addr))
	}
	_, clientPort, _ := net.SplitHostPort(c.KafkaAddr)
	switch {
	case err != nil:
		return err
	case c.FsyncMode == "periodic":
		return usage.Errorf("--fsync-mode periodic could lose what a cluster has acknowledged; use batch")
	case len(peers) > 0 && k.Join != "":
		return usage.Errorf("--peers begins a cluster and --join enters one; give one of them")
	case len(peers) > 0 && peers[int32(c.NodeID)] == "":
		return usage.Errorf("--peers does not have this broker, whose --node-id is %d", c.NodeID)
	case clientPort == "0" && c.AdvertisedAddr == "":
		return usage.Errorf("--kafka-addr needs a fixed port in a cluster: other brokers tell it to" +
			" clients")
	case (k.Cert == "") != (k.Key == "") || (k.Cert == "") != (k.CA == ""):
		return usage.Errorf("--peer-cert, --peer-key and --peer-ca go together; give all three")
	case checkReachable("", c.AdvertisedPeerAddr()) != nil:
		return usage.Errorf("other brokers cannot connect to %s; set --advertised-peer-addr",
			c.AdvertisedPeerAddr())
	}
	return c.checkPlaintext()
}

// checkPlaintext refuses what the network would: other machines, without TLS or leave to do
// without.
func (c *Config) checkPlaintext() error {
	host, _, _ := net.SplitHostPort(c.AdvertisedPeerAddr())
	if ip := net.ParseIP(host); ip == nil || ip.IsLoopback() || c.Cluster.Cert != "" ||
		c.Cluster.AllowPlaintext {
		return nil
	}
	return usage.Errorf("brokers on other machines need TLS: give --peer-cert, --peer-key and" +
		" --peer-ca, or, in a network that you trust, --peer-allow-plaintext")
}

// LoadTLS reads the certificates; nil if none are given.
func (c *Cluster) LoadTLS(now time.Time) (*peer.Certificates, error) {
	if c.Cert == "" {
		return nil, nil //nolint:nilnil // No certificates are no error.
	}
	certificates, err := peer.LoadCertificates(c.readTLS, now)
	if err != nil {
		return nil, usage.Errorf("%v", err)
	}
	return certificates, nil
}

func (c *Cluster) readTLS() (files peer.Files, err error) {
	for i, file := range [][2]string{{"cert", c.Cert}, {"key", c.Key}, {"ca", c.CA}} {
		if files[i], err = os.ReadFile(file[1]); err != nil {
			return files, fmt.Errorf("--peer-%s: %w", file[0], err)
		}
	}
	return files, nil
}
