package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const queueDeleteHelp = `Delete a queue with all its jobs: the topic, the dead-letter topic, and the
share group with its configs. A workflow queue loses all its runs. Stop the workers first.

The command keeps a topic that another group reads or writes its dead letters to, and says so. It
also keeps a share group that reads other topics, with its dead-letter topic. It cannot see
consumers without a group, or groups that the ACLs hide from you. HTTP workers only cause a warning,
because they count for 30 s after they have stopped.

The group is deleted last, so you can run an interrupted command again.`

// queuePart is the JSON output of chronos queue delete for one topic or group.
type queuePart struct {
	DryRun   bool   `json:"dry_run"`
	Resource string `json:"resource"`
	Name     string `json:"name"`
	Deleted  bool   `json:"deleted"`
	Reason   string `json:"reason,omitempty"` // why the part is kept
	// detail and losses describe what a deletion destroys. apply is nil if the part needs no change.
	detail string
	losses service.Losses
	apply  func(context.Context) error
}

func (q *queuePart) text(deleted, kept string) string {
	name := q.Resource + " " + output.Visible(&q.Name, nil)
	if q.Deleted {
		return deleted + ": " + name + q.detail
	}
	return kept + ": " + name + ", because " + q.Reason
}

// queueParts are the parts of a queue, in the order of their deletion.
type queueParts []queuePart

func (all queueParts) preview(p *output.Printer) error {
	for _, part := range all {
		part.DryRun = true
		if err := p.Result(part, "%s", part.text("would delete", "would keep")); err != nil {
			return err
		}
	}
	return nil
}

// losses returns what the deletion destroys.
func (all queueParts) losses() (losses service.Losses) {
	for _, part := range all {
		if part.Deleted {
			losses = append(append(losses, part.Resource+" "+part.Name), part.losses...)
		}
	}
	return losses
}

func (all queueParts) delete(ctx context.Context, p *output.Printer) error {
	for _, part := range all {
		if part.apply != nil {
			if err := part.apply(ctx); err != nil {
				return err
			}
		}
		if err := p.Result(part, "%s", part.text("deleted", "kept")); err != nil {
			return err
		}
	}
	return nil
}

func (s *shareCommand) newQueueDelete() *cobra.Command {
	var cmd *cobra.Command
	id, dryRun, yes := "", false, false
	cmd = s.NewAdminCommand(&cobra.Command{
		Use:     "delete NAME",
		Short:   "Delete a queue with its jobs and dead letters",
		Long:    queueDeleteHelp,
		Example: "  chronos queue delete mails --dry-run\n  chronos queue delete mails --yes",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return usage.Errorf("%s requires NAME; chronos queue list shows the queues",
					cmd.CommandPath())
			}
			return nil
		},
	}, func(ctx context.Context, admin command.Admin, p *output.Printer, args []string) error {
		c, name, groupID := deleter{admin}, args[0], cmp.Or(id, args[0])
		parts, err := c.planQueueDeletion(ctx, name, groupID)
		if err != nil {
			return err
		}
		p.Warn(group.DeletionWarnings(ctx, admin.Raw, groupID)...)
		switch {
		case dryRun:
			return cmp.Or(parts.preview(p), commonflag.EndDryRun(p))
		case yes:
			return parts.delete(ctx, p)
		}
		return commonflag.Change[service.Losses]{
			Preview: func(p *output.Printer) (service.Losses, string, error) {
				return parts.losses(), "Delete this queue?", parts.preview(p)
			},
			Apply: func(shown service.Losses) (err error) {
				// During the question, jobs may have arrived, and others may have begun to use a topic.
				ctx, cancel := context.WithTimeout(cmd.Context(), command.Timeout)
				defer cancel()
				parts, err = c.planQueueDeletion(ctx, name, groupID)
				if err = cmp.Or(err, service.Unshown(parts.losses(), shown)); err != nil {
					return err
				}
				return parts.delete(ctx, p)
			},
		}.Confirm(cmd)
	})
	cmd.Flags().Var(flagvalue.Name(&id), "group", "ID of the queue's share group (default NAME)")
	commonflag.DryRun(cmd.Flags(), &dryRun)
	commonflag.Yes(cmd.Flags(), &yes)
	return cmd
}

// deleter sends the requests of chronos queue delete.
type deleter struct{ command.Admin }

// groupUse says which topics a group uses.
type groupUse struct {
	isShare         bool
	runsWorkflows   bool
	members         int
	reads           []string
	deadLetterTopic string
	configs         []string // the names of those that are set
	// err is why the other fields are incomplete.
	err error
}

func (c deleter) planQueueDeletion(
	ctx context.Context, name, group string,
) (parts queueParts, _ error) {
	uses, err := c.groupUses(ctx)
	own, id := uses[group], output.Visible(&group, nil)
	switch {
	case err != nil:
		return nil, err
	case own == nil || !own.isShare:
		return nil, service.Errorf("there is no share group %s; chronos queue list shows the queues", id)
	case own.err != nil:
		return nil, command.GroupError(group, own.err)
	case own.members > 0:
		return nil, service.Errorf("group %s has %s; stop them first, or use chronos queue purge", id,
			output.CountOf(int64(own.members), "worker"))
	case len(own.reads) > 0 && !slices.Contains(own.reads, name):
		return nil, service.Errorf("group %s does not read a topic %s, but %s; name that topic and add "+
			"--group, or use chronos group delete", id, output.Visible(&name, nil), own.reads[0])
	}
	delete(uses, group)
	topics := []queuePart{{Resource: "topic", Name: name}}
	if len(own.reads) == 0 { // A topic of this name, if there is one, is not the queue's.
		topics = nil
	}
	last := queuePart{Resource: "share group", Name: group, Deleted: true}
	last.apply = func(ctx context.Context) error { return c.deleteShareGroup(ctx, group, own.configs) }
	others := slices.DeleteFunc(own.reads, func(topic string) bool { return topic == name })
	if len(others) > 0 {
		last.Deleted, last.Reason = false, "it also reads "+strings.Join(others, ", ")
		last.apply = func(ctx context.Context) error { return c.leaveTopic(ctx, group, name) }
	} else if own.deadLetterTopic != "" && own.deadLetterTopic != name {
		topics = append(topics, queuePart{Resource: "dead-letter topic", Name: own.deadLetterTopic})
	}
	if len(topics) > 1 && name != group && strings.HasSuffix(own.deadLetterTopic, group) {
		// The dead-letter topic is named after the group, so the topic may be another team's.
		may, err := queue.Permitted(ctx, c.Raw, name, acl.Delete)
		if err != nil {
			return nil, err
		}
		if !may {
			topics[0].Reason = "you may not delete it"
			parts, topics = append(parts, topics[0]), topics[1:]
		}
	}
	for _, part := range topics {
		if exists, err := c.planTopicDeletion(ctx, &part, uses); err != nil {
			return nil, err
		} else if exists {
			if own.runsWorkflows && part.Name == name { // Its records are only wake-ups.
				part.detail = ", with all its runs and their results"
			}
			parts = append(parts, part)
		}
	}
	return append(parts, last), nil
}

func (c deleter) planTopicDeletion(
	ctx context.Context, part *queuePart, others map[string]*groupUse,
) (exists bool, _ error) {
	listed, err := c.ListTopics(ctx, part.Name)
	if err = cmp.Or(err, listed[part.Name].Err); errors.Is(err, kerr.UnknownTopicOrPartition) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	for _, group := range slices.Sorted(maps.Keys(others)) {
		switch use, id := others[group], output.Visible(&group, nil); {
		case slices.Contains(use.reads, part.Name):
			part.Reason = fmt.Sprintf("group %s reads it", id)
		case use.deadLetterTopic == part.Name:
			part.Reason = fmt.Sprintf("group %s writes its dead letters to it", id)
		case use.err != nil:
			part.Reason = fmt.Sprintf("group %s cannot be inspected, and may use it", id)
		default:
			continue
		}
		part.Reason += "; chronos topic delete deletes it"
		return true, nil
	}
	part.detail, err = c.Contents(ctx, part.Name, &part.losses)
	name := part.Name
	part.Deleted, part.apply = true, func(ctx context.Context) error {
		response, err := c.DeleteTopic(ctx, name)
		if response.Err != nil {
			return command.TopicError(name, response.Err, response.ErrMessage)
		}
		return err
	}
	return true, err
}

// groupUses returns the topics of all groups, by group ID.
func (c deleter) groupUses(ctx context.Context) (map[string]*groupUse, error) {
	all, err := c.Groups(ctx, nil, nil)
	uses := map[string]*groupUse{}
	var consumers, sharers []string
	for _, g := range all {
		uses[g.Group] = (&groupUse{isShare: g.Type == "share"})
		if uses[g.Group].isShare {
			sharers = append(sharers, g.Group)
		} else {
			consumers = append(consumers, g.Group)
		}
	}
	if err == nil && len(sharers) > 0 {
		err = cmp.Or(c.addShareTopics(ctx, sharers, uses), c.addShareConfigs(ctx, sharers, uses))
	}
	if err != nil || len(consumers) == 0 {
		return uses, err
	}
	described, err := group.Read(ctx, c.Raw, consumers...)
	for _, g := range described {
		uses[g.ID].reads, uses[g.ID].err = g.Topics(), g.Err
	}
	return uses, err
}

func (c deleter) addShareTopics(
	ctx context.Context, groups []string, uses map[string]*groupUse,
) error {
	described, err := (&kmsg.ShareGroupDescribeRequest{GroupIDs: groups}).RequestWith(ctx, c.Raw)
	if err != nil {
		return err
	}
	var request kmsg.DescribeShareGroupOffsetsRequest
	for _, g := range described.Groups {
		use := uses[g.GroupID]
		use.members, use.err = len(g.Members), kerr.ErrorForCode(g.ErrorCode)
		for _, m := range g.Members {
			use.reads = append(use.reads, m.SubscribedTopicNames...)
		}
		request.Groups = append(request.Groups,
			kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: g.GroupID})
	}
	offsets, err := request.RequestWith(ctx, c.Raw)
	for i := 0; err == nil && i < len(offsets.Groups); i++ {
		g := &offsets.Groups[i]
		use := uses[g.GroupID]
		use.err = cmp.Or(use.err, kerr.ErrorForCode(g.ErrorCode))
		for _, t := range g.Topics {
			use.reads = append(use.reads, t.Topic)
		}
	}
	return err
}

func (c deleter) addShareConfigs(
	ctx context.Context, groups []string, uses map[string]*groupUse,
) error {
	all, err := configs.Query{Kind: configs.Group}.Describe(ctx, c.Raw, groups...)
	for _, r := range all {
		use := uses[r.Name]
		use.err = cmp.Or(use.err, r.Err)
		use.deadLetterTopic = r.Configs[metadata.ConfigDeadLetterTopic].Text
		use.runsWorkflows = strings.EqualFold(r.Configs[metadata.ConfigShareWorkflows].Text, "true")
		for name, config := range r.Configs {
			if config.IsSet {
				use.configs = append(use.configs, name)
			}
		}
	}
	return err
}

// deleteShareGroup also resets the configs, which would otherwise apply to a new queue.
func (c deleter) deleteShareGroup(ctx context.Context, group string, set []string) error {
	change := configs.Change{Kind: configs.Group, Name: group, Defaults: set}
	if err := configs.Alter(ctx, c.Raw, false, change); err != nil {
		return err
	}
	response, err := c.DeleteGroup(ctx, group)
	if response.Err != nil {
		return command.GroupError(group, response.Err)
	}
	return err
}

// leaveTopic deletes a share group's state in a topic, which may have been deleted.
func (c deleter) leaveTopic(ctx context.Context, group, topic string) error {
	response, err := (&kmsg.DeleteShareGroupOffsetsRequest{
		GroupID: group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}},
	}).RequestWith(ctx, c.Raw)
	if err != nil {
		return err
	}
	err = kerr.ErrorForCode(response.ErrorCode)
	for _, t := range response.Topics {
		if t.ErrorCode != kerr.UnknownTopicOrPartition.Code {
			err = cmp.Or(err, kerr.ErrorForCode(t.ErrorCode))
		}
	}
	return command.GroupError(group, err)
}
