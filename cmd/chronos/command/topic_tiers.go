package command

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func (d *topicDescribed) isTiered() bool {
	return metadata.EnablesRemote(d.Configs[metadata.ConfigRemoteStorageEnable])
}

// addTiers asks the leaders of tiered partitions for their reports.
func (c Admin) addTiers(ctx context.Context, all []topicDescribed) {
	ctx, cancel := context.WithTimeout(ctx, remote.ExtraTimeout)
	defer cancel()
	led := map[int32]map[string][]*topicPartition{}
	for _, d := range all {
		for i, p := range d.Partitions {
			if !d.isTiered() || p.Leader < 0 {
				continue
			}
			if led[p.Leader] == nil {
				led[p.Leader] = map[string][]*topicPartition{}
			}
			led[p.Leader][d.Topic] = append(led[p.Leader][d.Topic], &d.Partitions[i])
		}
	}
	var requests sync.WaitGroup
	for leader, topics := range led {
		requests.Go(func() { fetchTiers(ctx, c.Raw.Broker(int(leader)), topics) })
	}
	requests.Wait()
}

// fetchTiers leaves the partitions as they are after an error, which printTiers then mentions.
func fetchTiers(ctx context.Context, leader kmsg.Requestor, topics map[string][]*topicPartition) {
	q := configs.Query{Kind: configs.Topic, Keys: []string{metadata.StateRemote}}
	all, _ := q.Describe(ctx, leader, slices.Collect(maps.Keys(topics))...)
	for _, r := range all {
		var reports map[int32]*replication.RemoteReport
		if json.Unmarshal([]byte(r.Configs[metadata.StateRemote].Text), &reports) != nil {
			continue
		}
		for _, p := range topics[r.Name] {
			p.Tiers = reports[p.Partition]
		}
	}
}

func printTiers(p *output.Printer, d *topicDescribed) error {
	if !d.isTiered() {
		return nil
	}
	if !slices.ContainsFunc(d.Partitions, func(p topicPartition) bool { return p.Tiers != nil }) {
		return p.Result(nil, "no leader has reported the local and remote sizes; they need the "+
			"permission Describe on the cluster")
	}
	rows := [][]string{{"PARTITION", "LOCAL START", "LOCAL", "REMOTE", "UPLOAD LAG"}}
	var problems []string
	for _, one := range d.Partitions {
		index, r := fmt.Sprint(one.Partition), one.Tiers
		if r == nil {
			rows = append(rows, []string{index, "-", "-", "-", "-"})
			continue
		}
		lag := flagvalue.RoundedSize(r.LagBytes)
		if late := time.Duration(r.OverdueMs/1000) * time.Second; late > 0 && r.UploadProblem != "" {
			lag += ", overdue by " + flagvalue.ShortDuration(late)
		}
		rows = append(rows, []string{
			index, fmt.Sprint(r.LocalStart), flagvalue.RoundedSize(r.LocalBytes),
			flagvalue.RoundedSize(r.RemoteBytes), lag,
		})
		add := func(what, cause string) {
			if cause != "" {
				problems = append(problems, "partition "+index+" "+what+": "+cause)
			}
		}
		add("cannot upload", r.UploadProblem)
		add("is damaged", r.Damage)
		add("cannot delete old objects", r.CleanupProblem)
	}
	err := p.Section(rows)
	for i := 0; i < len(problems) && err == nil; i++ {
		err = p.Result(nil, "%s", output.Graphic(problems[i]))
	}
	return err
}
