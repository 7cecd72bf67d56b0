package overview

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

// BrokerList is the response of /v1/brokers.
type BrokerList struct {
	Brokers     []BrokerDetail `json:"brokers"` // sorted by node ID
	Unreachable []int32        `json:"unreachable,omitempty"`
}

// BrokerDetail describes one broker, or a single node.
type BrokerDetail struct {
	Node         int32  `json:"node"`
	State        string `json:"state"`
	IsController bool   `json:"controller"`
	KafkaAddr    string `json:"kafka_addr"`
	Rack         string `json:"rack,omitempty"`
	Leaders      int    `json:"leaders"`
	Replicas     int    `json:"replicas"`
	OutOfSync    int    `json:"out_of_sync"`
	// KafkaProtocol is set only for a single node. The state of a cluster has all its listeners.
	KafkaProtocol string `json:"kafka_protocol,omitempty"`
	// The remaining fields are empty if the broker is unreachable.
	Version      string        `json:"version,omitempty"`
	StartedMs    int64         `json:"started_ms,omitempty"`
	Disk         *Disk         `json:"disk,omitempty"`
	Certificates []Certificate `json:"certificates"`
}

// Disk describes the file system of a data directory.
type Disk struct {
	TotalBytes int64 `json:"total_bytes"`
	FreeBytes  int64 `json:"free_bytes"`
	DataBytes  int64 `json:"data_bytes"` // the partition logs and the staging logs
}

// Certificate is the certificate that expires first among those for one use.
type Certificate struct {
	Use       string `json:"use"`
	Subject   string `json:"subject"`
	ExpiresMs int64  `json:"expires_ms"`
}

// Brokers combines the reports with the state of the cluster, which is nil on a single node.
// stateOf returns the API's name for the state of a broker.
func (g *Gathered) Brokers(
	c *topology.Report, stateOf func(topology.BrokerState) string,
) BrokerList {
	list := BrokerList{Brokers: []BrokerDetail{}, Unreachable: g.Unreachable}
	if c == nil {
		d := g.detailOf(g.Reports[0].Node)
		d.State, d.IsController, d.KafkaAddr = "up", true, g.KafkaAddr
		d.Leaders, d.Replicas, d.KafkaProtocol = g.Partitions, g.Partitions, g.KafkaProtocol
		list.Brokers = append(list.Brokers, d)
		return list
	}
	for _, s := range c.Brokers {
		d := g.detailOf(s.Node)
		d.State, d.IsController = stateOf(s), s.Node == c.Controller
		d.KafkaAddr, d.Rack = s.ClientAddr, s.Rack
		for i := range c.Groups {
			d.count(&c.Groups[i])
		}
		list.Brokers = append(list.Brokers, d)
	}
	return list
}

// detailOf returns what a broker has reported about itself.
func (g *Gathered) detailOf(node int32) BrokerDetail {
	d := BrokerDetail{Node: node, Certificates: []Certificate{}}
	if i := slices.IndexFunc(g.Reports, func(r Report) bool { return r.Node == node }); i >= 0 {
		r := &g.Reports[i]
		d.Version, d.StartedMs, d.Disk = r.Version, r.StartedMs, r.Disk
		d.Certificates = append(d.Certificates, r.Certificates...)
	}
	return d
}

// count adds the broker's partitions in a Raft group.
func (d *BrokerDetail) count(g *topology.GroupReport) {
	if g.Node == d.Node && !g.IsLeaderless() {
		d.Leaders += g.Partitions
	}
	for _, m := range g.Members {
		if m.Node != d.Node {
			continue
		}
		d.Replicas += g.Partitions
		if m.IsOutOfSync() {
			d.OutOfSync += g.Partitions
		}
	}
}
