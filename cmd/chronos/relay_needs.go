package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/relay"
)

// printRelayNeeds prints a table of topics and one of ACLs, each sorted by cluster.
func printRelayNeeds(cmd *cobra.Command, r *relay.Relay, isBeside bool) error {
	all, err := r.Needs(cmd.Context())
	if err != nil {
		return err
	}
	topics := [][]string{{"CLUSTER", "TOPIC", "PARTITIONS", "REPLICAS", "CONFIGS"}}
	acls := [][]string{{"CLUSTER", "RESOURCE", "NAME", "OPERATIONS", "NEEDED"}}
	add := func(cluster string, some []relay.Topic, permissions []relay.ACL) {
		for _, t := range some {
			topics = append(topics, topicRow(cluster, t))
		}
		for _, a := range permissions {
			acls = append(acls, []string{cluster, a.Resource, a.Name, a.Operations, cmp.Or(a.Purpose, "always")})
		}
	}
	for _, n := range all {
		source, target := "source", "target"
		if n.IsOutbound {
			source, target = "chronos", "kafka"
		} else if isBeside {
			source, target = "kafka", "chronos"
		}
		add(source, n.Source, n.SourceACLs)
		add(target, n.Target, n.TargetACLs)
	}
	for _, table := range []*[][]string{&topics, &acls} {
		slices.SortFunc((*table)[1:], slices.Compare)
		*table = slices.CompactFunc(*table, slices.Equal)
	}
	p := &output.Printer{Out: cmd.OutOrStdout(), Notices: cmd.ErrOrStderr()}
	if err := p.Table(topics); err != nil {
		return err
	}
	return p.Section(acls)
}

func topicRow(cluster string, t relay.Topic) []string {
	count := func(n int) string {
		if n < 0 {
			return "default"
		}
		return fmt.Sprint(n)
	}
	var pairs []string
	settings := t.Settings()
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		pairs = append(pairs, key+"="+settings[key])
	}
	return []string{
		cluster, t.Name, count(int(t.Partitions)), count(int(t.Replicas)), strings.Join(pairs, " "),
	}
}
