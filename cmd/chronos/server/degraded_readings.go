package server

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

// Names of the health conditions for brokers that are alive, but hold the cluster up.
const (
	slowDisksCondition = "slow_disks"
	linksCondition     = "broker_links"
)

// namedMax limits the disks or links that a summary names.
const namedMax = 4

func slowDisksReading(r *topology.Report) condition.Reading {
	if len(r.SlowDisks) == 0 {
		return condition.Reading{Name: slowDisksCondition}
	}
	var cases []string
	for _, d := range r.SlowDisks {
		cases = append(cases, fmt.Sprintf("a flush takes %v on broker %d, and %v on the others",
			d.Flush, d.Node, d.Others))
	}
	node := r.SlowDisks[0].Node
	return condition.Reading{
		Name: slowDisksCondition, Level: condition.Near,
		Summary: "a disk is slow: " + nameSome(cases) + outOfSyncText(r, node),
		Remedy:  drainAdvice(r, node) + "; check its disk, and what else uses it",
	}
}

func linksReading(r *topology.Report) condition.Reading {
	if len(r.BadLinks) == 0 {
		return condition.Reading{Name: linksCondition}
	}
	var cases []string
	for _, l := range r.BadLinks {
		state := "too slow for its traffic"
		if l.IsDead {
			state = "dead"
		}
		cases = append(cases, fmt.Sprintf("the link from broker %d to %d is %s", l.From, l.To, state))
	}
	reading := condition.Reading{
		Name: linksCondition, Level: condition.Near, Summary: nameSome(cases),
		Remedy: "check the network between the brokers; no single broker explains this",
	}
	if node, isGuess := topology.Suspect(r.BadLinks); node != topology.NoNode {
		reading.Summary += outOfSyncText(r, node)
		reading.Remedy = drainAdvice(r, node) + "; check its network and firewall"
		if isGuess {
			reading.Remedy += ", and also those of the other end, which may be at fault instead"
		}
	}
	return reading
}

func nameSome(cases []string) string {
	text := strings.Join(cases[:min(len(cases), namedMax)], ", and ")
	if more := len(cases) - namedMax; more > 0 {
		text += fmt.Sprintf(", and %d more", more)
	}
	return text
}

func drainAdvice(r *topology.Report, node int32) string {
	if slices.ContainsFunc(r.Brokers, func(b topology.BrokerState) bool {
		return b.Node == node && b.IsDrained
	}) {
		return fmt.Sprintf("keep broker %d drained", node)
	}
	return fmt.Sprintf("let the others lead in place of broker %d, with: chronos cluster drain %[1]d",
		node)
}

// outOfSyncText continues a summary with the reason why a broker fails /health/synced, if it does.
func outOfSyncText(r *topology.Report, node int32) string {
	isBehind := func(m topology.MemberReport) bool { return m.Node == node && m.IsOutOfSync() }
	if !slices.ContainsFunc(r.Groups, func(g topology.GroupReport) bool {
		return g.IsConfirmed && slices.ContainsFunc(g.Members, isBehind)
	}) {
		return ""
	}
	return fmt.Sprintf("; broker %d is out of sync, so no other broker may stop", node)
}
