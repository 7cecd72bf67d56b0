package config

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

// Cluster holds the settings of a broker. If PeerAddr is empty, the server is a single node.
type Cluster struct {
	PeerAddr, AdvertisedPeerAddr string
	Peers, Join                  string // unparsed lists; see PeerList and JoinList
	Rack                         string
	Weight                       int64
	Cert, Key, CA                string // paths
	TLS                          PeerTLS
	AllowPlaintext, AcceptLoss   bool
}

const weightDefault = 100

// IsEnabled reports whether the server is a broker of a cluster.
func (c *Cluster) IsEnabled() bool { return c.PeerAddr != "" }

// splitList splits a list at commas, semicolons and white space.
func splitList(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool {
		return r == ',' || r == ';' || unicode.IsSpace(r)
	})
}

// JoinList returns the addresses in --join. It drops an "id@" prefix, so that entries can be copied
// from --peers.
func (c *Cluster) JoinList() (addrs []string) {
	for _, item := range splitList(c.Join) {
		addrs = append(addrs, item[strings.Index(item, "@")+1:])
	}
	return addrs
}

// PeerList returns the addresses in --peers, by node ID.
func (c *Cluster) PeerList() (map[int32]string, error) {
	peers, taken := map[int32]string{}, map[string]bool{}
	for _, item := range splitList(c.Peers) {
		text, addr, _ := strings.Cut(strings.Replace(item, "=", "@", 1), "@")
		id, err := strconv.ParseUint(text, 10, 31)
		if err != nil || addr == "" {
			return nil, usage.Errorf("--peers has %q; write each broker as id@host:port", item)
		}
		if err := checkReachable("--peers", addr); err != nil {
			return nil, err
		}
		if peers[int32(id)] != "" || taken[addr] {
			return nil, usage.Errorf("--peers lists the ID or the address of %q twice", item)
		}
		peers[int32(id)], taken[addr] = addr, true
	}
	if len(peers) > topology.BrokersMax {
		return nil, usage.Errorf("--peers has %d brokers; the maximum is %d", len(peers),
			topology.BrokersMax)
	}
	return peers, nil
}

// checkReachable rejects an address that cannot be dialed, such as a wildcard address.
func checkReachable(flag, addr string) error {
	if err := flagvalue.Advertised(new(string)).Set(addr); err != nil {
		return usage.Errorf("%s has %q: %v", flag, addr, err)
	}
	return nil
}

// AdvertisedPeerAddr returns the address at which other brokers reach this broker.
func (c *Config) AdvertisedPeerAddr() string {
	peers, _ := c.Cluster.PeerList() // Check has validated the list.
	return cmp.Or(c.Cluster.AdvertisedPeerAddr, peers[int32(c.NodeID)], c.Cluster.PeerAddr)
}

// checkCluster rejects inconsistent cluster flags.
func (c *Config) checkCluster() error {
	k := &c.Cluster
	if !k.IsEnabled() {
		if k.Peers+k.Join+k.AdvertisedPeerAddr+k.Cert+k.Key+k.CA != "" || k.TLS != (PeerTLS{}) {
			return usage.Errorf("cluster flags require --peer-addr; set it to the address on which this " +
				"broker listens for other brokers")
		}
		return nil
	}
	peers, err := k.PeerList()
	for _, addr := range k.JoinList() {
		err = cmp.Or(err, checkReachable("--join", addr))
	}
	switch {
	case err != nil:
		return err
	case c.FsyncMode == "periodic":
		return usage.Errorf(
			"--fsync-mode periodic could lose writes that a cluster has acknowledged; use batch")
	case len(peers) > 0 && k.Join != "":
		return usage.Errorf(
			"--peers bootstraps a new cluster and --join joins an existing one; give only one of them")
	case len(peers) > 0 && peers[int32(c.NodeID)] == "" &&
		slices.Contains(slices.Collect(maps.Values(peers)), c.AdvertisedPeerAddr()):
		return usage.Errorf("--peers lists this broker's address %s with another ID than its "+
			"--node-id %d; correct one of them", c.AdvertisedPeerAddr(), c.NodeID)
	case checkReachable("", c.AdvertisedPeerAddr()) != nil:
		return usage.Errorf("other brokers cannot connect to %s; set --advertised-peer-addr",
			c.AdvertisedPeerAddr())
	}
	return cmp.Or(k.checkTLS(), c.checkPlaintext())
}

// checkPlaintext rejects a non-loopback peer IP address unless TLS is configured or plaintext is
// allowed. The peer network would reject such connections later.
func (c *Config) checkPlaintext() error {
	host, _, _ := net.SplitHostPort(c.AdvertisedPeerAddr())
	if ip := net.ParseIP(host); ip == nil || ip.IsLoopback() || c.Cluster.Cert != "" ||
		c.Cluster.AllowPlaintext {
		return nil
	}
	return usage.Errorf("brokers on other machines need TLS: give --peer-cert, --peer-key and" +
		" --peer-ca, or, in a network that you trust, --peer-allow-plaintext")
}
