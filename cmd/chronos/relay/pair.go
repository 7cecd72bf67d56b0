package relay

import (
	"cmp"
	"context"
	"maps"
	"slices"
)

// Pair is a topic of ChronosDB that stands beside Kafka. Producers write to Input, and consumers
// read Output.
type Pair struct{ Input, Topic, Output string }

// side is a route's part in a pair.
type side int

const (
	alone    side = iota // the route has a command of its own
	inbound              // from Kafka to a topic that waits for it
	outbound             // back to Kafka
)

// Beside returns the options of both routes of each pair. In o, From is Kafka and To is ChronosDB.
// The routes have the IDs that they have alone, so either form continues the other's positions.
func Beside(o Options, pairs []Pair) (all []Options) {
	for _, p := range pairs {
		there, back := Route{p.Input, p.Topic}, Route{p.Topic, p.Output}
		in := o
		in.RejectedTopic = cmp.Or(in.RejectedTopic, p.Topic+".rejected")
		out := in
		// Only a transaction is exempt from the limit on pending records.
		in.side, in.Routes, in.partner, in.AtLeastOnce = inbound, []Route{there}, back, false
		out.side, out.Routes, out.partner, out.From, out.To = outbound, []Route{back}, there, o.To, o.From
		all = append(all, in)
		// Several inputs may share a topic, which has only one route to each output.
		isBack := func(o Options) bool { return o.side == outbound && o.Routes[0] == back }
		if !slices.ContainsFunc(all, isBack) {
			all = append(all, out)
		}
	}
	return all
}

// ACL is a permission that a route needs.
type ACL struct {
	Resource, Name, Operations string
	Purpose                    string // empty if it is always needed
}

// Needs lists what a route uses in its two clusters.
type Needs struct {
	IsOutbound             bool // The source is ChronosDB, and the target Kafka.
	Source, Target         []Topic
	SourceACLs, TargetACLs []ACL
}

// Needs returns the topics and ACLs of each route, in the order of the options. It changes nothing.
// The topics fit the sources that exist and can be read, and the clusters' defaults otherwise.
func (r *Relay) Needs(ctx context.Context) (all []Needs, _ error) {
	for _, one := range r.routes {
		n, err := one.needs(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, n)
	}
	return all, nil
}

func (r *route) needs(ctx context.Context) (n Needs, _ error) {
	cluster, name := r.o.From, r.Source
	if r.o.side == outbound { // Its source may not exist yet, and follows the partner's.
		cluster, name = r.o.To, r.o.partner.Source
	}
	client, err := cluster.NewStreamClient(DefaultName, quickRetries...)
	if err != nil {
		return n, err
	}
	defer client.Close()
	model, l := describe(ctx, client, name)[name], limits{messageBytes: messageBytesDefault}
	partitions := int32(-1)
	if model.err == nil {
		l = limitsOf(ctx, client, name)
		partitions = int32(len(model.leaders))
	} else if model.cluster == "" {
		_, err := cluster.Explain(ctx, model.err)
		r.logger.Warn("the topics have default sizes, because " + name + " cannot be read: " + err.Error())
	}
	switch r.o.side {
	case inbound:
		input := r.inputTopic(model)
		input.Partitions = partitions
		n.Source = []Topic{input}
	case outbound:
		l.messageBytes, n.IsOutbound = l.messageBytes+headroomBytes, true
	case alone:
	}
	target := r.targetTopic(partitions, l, model)
	n.Target = append([]Topic{target}, r.ownTopics(target.Replicas, l)...)
	n.SourceACLs, n.TargetACLs = r.sourceACLs(), r.targetACLs(n.Target)
	return n, nil
}

// Settings returns the configs together with the limits.
func (t Topic) Settings() map[string]string {
	all := map[string]string{}
	maps.Copy(all, t.Configs)
	maps.Copy(all, t.Limits)
	return all
}

const unlessItExists, forScheduleIDs = "unless it exists", "to copy schedule IDs"

func (r *route) sourceACLs() []ACL {
	all := []ACL{
		{"Topic", r.Source, "Read", ""},
		{"Topic", r.Source, "DescribeConfigs", "to give new topics its limits"},
		{"Group", r.id, "Read", "to show the lag in dashboards"},
	}
	if r.o.side == inbound {
		all = append(all, ACL{"Topic", r.Source, "Create", unlessItExists},
			ACL{"Topic", r.Source, "AlterConfigs", "unless it has " + logAppendTime})
	} else if r.o.side == alone {
		all = append(all, ACL{"Topic", r.Source, "AlterConfigs", forScheduleIDs})
	}
	return all
}

func (r *route) targetACLs(topics []Topic) (all []ACL) {
	for _, t := range topics {
		operations := "Write"
		if t.Name == r.id {
			operations = "Read, Write"
		}
		all = append(all, ACL{"Topic", t.Name, operations, ""}, ACL{"Topic", t.Name, "Create", unlessItExists})
	}
	if r.o.side == inbound {
		all = append(all, ACL{"Topic", r.Target, "AlterConfigs", "unless it lists the route"})
	} else if r.o.side == alone {
		all = append(all, ACL{"Topic", r.Target, "AlterConfigs", forScheduleIDs})
	}
	all = append(all, ACL{"Topic", r.id, "DescribeConfigs", "to check that it is compacted"},
		ACL{"Group", r.id, "Read", ""})
	if !r.o.AtLeastOnce {
		all = append(all, ACL{"TransactionalId", r.id, "Write", ""})
	}
	return all
}
