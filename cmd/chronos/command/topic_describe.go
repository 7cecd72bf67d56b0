package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// topicDescribed is the output of chronos topic describe for one topic.
type topicDescribed struct {
	Topic      string            `json:"topic"`
	Internal   bool              `json:"internal,omitempty"`
	Configs    map[string]string `json:"configs"` // only explicitly set configs
	Partitions []topicPartition  `json:"partitions"`
	// Paused is set if the deliveries of any partition are paused.
	Paused bool `json:"paused,omitempty"`

	id       [16]byte
	pending  *int64 // the number of pending records, or nil if the broker does not report it
	hasState bool   // the broker has responded to the request for Paused and pending
}

// topicPartition describes one partition of a topic.
type topicPartition struct {
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"`
	Replicas  []int32 `json:"replicas"`
	// InSync is the ISR. It is omitted for an unreplicated topic on a single broker.
	InSync *[]int32 `json:"in_sync,omitempty"`
	Start  int64    `json:"start"` // log start offset, or -1 if Error is set
	End    int64    `json:"end"`   // end offset (exclusive), or -1 if Error is set
	Error  string   `json:"error,omitempty"`
	// Tiers is nil without tiering, and if the leader does not report them.
	Tiers *replication.RemoteReport `json:"tiers,omitempty"`
}

func (t *topicCommand) newDescribe() *cobra.Command {
	return t.NewAdminCommand(&cobra.Command{
		Use:     "describe TOPIC...",
		Short:   "Show the partitions and configs of topics, and whether deliveries are paused",
		Example: "  chronos topic describe orders\n  chronos topic describe orders -o json | jq .configs",
		Args:    AtLeastOne("TOPIC"),
	}, func(ctx context.Context, admin Admin, p *output.Printer, args []string) error {
		all, rejected, err := admin.describeTopics(ctx, args)
		if err != nil {
			return err
		}
		for i := range all {
			if i > 0 && !p.JSON {
				if err := p.Result(nil, ""); err != nil {
					return err
				}
			}
			if err := printTopic(p, &all[i]); err != nil {
				return err
			}
			if !all[i].hasState {
				fmt.Fprintln(p.Notices, remote.SilenceNote("whether "+all[i].Topic+" is paused"))
			}
		}
		return errors.Join(rejected...)
	})
}

// describeTopics is like describeContents, and adds the configs and the tiers.
func (c Admin) describeTopics(
	ctx context.Context, names []string,
) (all []topicDescribed, rejected []error, err error) {
	all, rejected, err = c.describeContents(ctx, names)
	if len(all) == 0 {
		return nil, rejected, err
	}
	var existing []string
	for _, d := range all {
		existing = append(existing, d.Topic)
	}
	resources, err := configs.Query{Kind: configs.Topic}.Describe(ctx, c.Raw, existing...)
	for _, r := range resources {
		if errors.Is(r.Err, kerr.TopicAuthorizationFailed) {
			err = r.Err // Otherwise the topic would seem to have the defaults.
		}
	}
	if err != nil {
		return nil, nil, err
	}
	for i := range all {
		all[i].Configs = changedConfigs(resources, all[i].Topic)
	}
	c.addTiers(ctx, all)
	return all, rejected, nil
}

// describeContents fetches the metadata, offsets and states of the named topics. The result
// rejected has an error for each topic that cannot be described. It needs only Describe, which
// Delete includes. Without DescribeConfigs, the state of a topic is unknown.
func (c Admin) describeContents(
	ctx context.Context, names []string,
) (all []topicDescribed, rejected []error, err error) {
	found, err := c.Metadata(ctx, names...)
	if err != nil {
		return nil, nil, err
	}
	topics := found.Topics
	var existing []string
	for _, one := range topics.Sorted() {
		if one.Err != nil {
			rejected = append(rejected, TopicError(one.Topic, one.Err, ""))
			continue
		}
		existing = append(existing, one.Topic)
	}
	if len(existing) == 0 {
		return nil, rejected, nil
	}
	starts, err := c.ListStartOffsets(ctx, existing...)
	if err = ignoreLeaderless(err); err != nil {
		return nil, nil, err
	}
	ends, err := c.ListEndOffsets(ctx, existing...)
	if err = ignoreLeaderless(err); err != nil {
		return nil, nil, err
	}
	states := remote.TopicStates(ctx, c.Raw, existing, metadata.StatePaused, metadata.StatePending)
	for _, name := range existing {
		one := topics[name]
		d := topicDescribed{
			Topic: name, Internal: one.IsInternal, id: one.ID,
			Partitions: []topicPartition{}, // [] instead of null in JSON
		}
		d.hasState = states[name] != nil
		d.Paused = states[name][metadata.StatePaused] > 0
		if pending, ok := states[name][metadata.StatePending]; ok {
			d.pending = &pending
		}
		for _, p := range one.Partitions.Sorted() {
			described := describedPartition(p, starts, ends)
			if len(found.Brokers) > 1 || one.Partitions.NumReplicas() > 1 {
				inSync := append([]int32{}, p.ISR...) // [] instead of null in JSON
				described.InSync = &inSync
			}
			d.Partitions = append(d.Partitions, described)
		}
		all = append(all, d)
	}
	return all, rejected, nil
}

func describedPartition(p kadm.PartitionDetail, starts, ends kadm.ListedOffsets) topicPartition {
	d := topicPartition{Partition: p.Partition, Leader: p.Leader, Replicas: p.Replicas}
	start, isStart := starts.Lookup(p.Topic, p.Partition)
	end, isEnd := ends.Lookup(p.Topic, p.Partition)
	if p.Err == nil && !(isStart && isEnd) {
		p.Err = kerr.LeaderNotAvailable // The partition went offline after the metadata request.
	}
	d.Start, d.End = start.Offset, end.Offset
	if err := cmp.Or(p.Err, start.Err, end.Err); err != nil {
		d.Start, d.End, d.Error = -1, -1, usage.OneLine(err)
	}
	return d
}

// changedConfigs returns the configs that were set explicitly for a topic.
func changedConfigs(all []configs.Resource, topic string) map[string]string {
	set := map[string]string{}
	for _, one := range all {
		if one.Name != topic {
			continue
		}
		for _, c := range one.Configs {
			if c.IsSet {
				set[c.Name] = c.Text
			}
		}
	}
	return set
}

// printTopic prints the configs and partitions of a topic.
func printTopic(p *output.Printer, d *topicDescribed) error {
	if p.JSON {
		return p.Object(d)
	}
	var set []string
	for name, value := range d.Configs {
		set = append(set, name+"="+output.Visible(&value, nil))
	}
	slices.Sort(set)
	if len(set) == 0 {
		set = []string{"the defaults"}
	}
	err := p.Result(nil, "%s: %s; configs: %s", output.Visible(&d.Topic, nil),
		output.CountOf(int64(len(d.Partitions)), "partition"), strings.Join(set, ", "))
	if err != nil {
		return err
	}
	rows := [][]string{{"PARTITION", "LEADER", "START", "END", "ERROR"}}
	for _, one := range d.Partitions {
		row := []string{
			strconv.Itoa(int(one.Partition)), strconv.Itoa(int(one.Leader)),
			strconv.FormatInt(one.Start, 10), strconv.FormatInt(one.End, 10), one.Error,
		}
		if one.InSync != nil {
			row = slices.Insert(row, 2, nodesCell(one.Replicas), nodesCell(*one.InSync))
		}
		rows = append(rows, row)
	}
	if len(rows[len(rows)-1]) > len(rows[0]) {
		rows[0] = slices.Insert(rows[0], 2, "REPLICAS", "IN SYNC")
	}
	if err := p.Table(rows); err != nil {
		return err
	}
	if err := printTiers(p, d); err != nil || !d.Paused {
		return err
	}
	return p.Result(nil, "%s", remote.PausedNote(d.Topic))
}

func nodesCell(nodes []int32) string {
	return cmp.Or(strings.ReplaceAll(output.NodeList(nodes), " ", ""), "-")
}
