package server

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/kafkaproto/peer"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestPeerReadings(t *testing.T) {
	now := time.Unix(1e9, 0)
	certificate := func(left time.Duration, err error) condition.Reading {
		return certificateReading("peer_certificate", "between brokers",
			&peer.CertificateState{Expires: now.Add(left), Flag: "--peer-ca", ReloadErr: err}, now)
	}
	advertising := func(addrs ...string) condition.Reading {
		var brokers []topology.BrokerState
		for i, addr := range addrs {
			brokers = append(brokers, topology.BrokerState{Broker: &metadata.Broker{Node: int32(i + 1), ClientAddr: addr}})
		}
		return addressesReading(nil, brokers)
	}
	clash := []cluster.AddressConflict{{Nodes: [2]int32{1, 2}, Kind: "client", Addr: "a:1"}}
	for i, c := range []struct {
		got   condition.Reading
		level condition.Level
		what  string
	}{
		{certificateReading("peer_certificate", "between brokers", nil, now), condition.Fine, ""},
		{certificate(2*certificateWarnPeriod, nil), condition.Fine, ""},
		{certificate(time.Hour, nil), condition.Near, "--peer-ca expires at 2001-09-09T02:46:40Z"},
		{certificate(-time.Second, nil), condition.Failing, "expired"},
		{certificate(2*certificateWarnPeriod, errors.New("cut short")), condition.Near, "cannot be used: cut short"},
		{advertising("127.0.0.1:1", "localhost:2"), condition.Fine, ""},
		{advertising("10.0.0.1:1", "b:1"), condition.Fine, ""},
		{advertising("127.0.0.1:1", "b:1"), condition.Near, "broker 1 advertises the address 127.0.0.1:1"},
		{addressesReading(clash, nil), condition.Failing, "brokers 1 and 2 both advertise the client address a:1"},
		{otherClusterReading(nil), condition.Fine, ""},
		{otherClusterReading(&cluster.Foreign{Node: 2}), condition.Near, "broker 2 of another cluster"},
		{otherClusterReading(&cluster.Foreign{IsSecond: true}), condition.Failing, "second cluster"},
	} {
		if c.got.Level != c.level || !strings.Contains(c.got.Summary, c.what) {
			t.Errorf("case %d: %+v", i, c.got)
		}
	}
}

func TestTheServiceStartsAfterTheClockIsSet(t *testing.T) {
	unit, err := os.ReadFile("../../../packaging/chronosdb.service")
	if err != nil || len(regexp.MustCompile(`(?m)^(After|Wants)=.*time-sync\.target`).FindAll(unit, -1)) != 2 {
		t.Errorf("the unit must list time-sync.target in Wants and After: %v", err)
	}
}
