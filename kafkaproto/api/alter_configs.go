package api

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// AlterConfigs (key 33): replace all configs of topics or groups.
//
// Behavior:
//   - What a topic or group sets is replaced by what the request says; all other configs return to
//     their defaults. The change is durable when the answer says so, and in force from the next
//     append or check, or a member's next heartbeat, on.
//   - A group need not exist. Of Kafka's group configs there are those of consumer groups:
//     consumer.session.timeout.ms and consumer.heartbeat.interval.ms, within the bounds of
//     group.consumer.* of the server.
//   - All changes of a resource are made, or none. A resource that stands twice in a request, or a
//     config that stands twice in a resource, gets INVALID_REQUEST.
//   - Of this broker, or of all by the empty name, the defaults of topic configs can be changed,
//     such as log.retention.ms: for topics that do not set their own, at once. All other configs
//     are read-only: INVALID_REQUEST, as in Kafka for those that are.
//   - In a cluster those defaults are changed for all brokers only.
//   - validate_only says what would happen and changes nothing.
//
// Version notes:
//   - v2: flexible
func (s *Service) alterConfigs(c *call, r *kmsg.AlterConfigsRequest) (Reply, error) {
	return topicChange{func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrAlterConfigsResponse()
		out.Version = c.Version
		wanted := make([]alteration, len(r.Resources))
		for i := range r.Resources {
			from := &r.Resources[i]
			wanted[i] = alteration{
				at:      askedResource{from.ResourceType, from.ResourceName},
				replace: true, validateOnly: r.ValidateOnly,
			}
			for j := range from.Configs {
				f := &from.Configs[j]
				wanted[i].ops = append(wanted[i].ops, configOp{name: f.Name, value: f.Value})
			}
		}
		for i, err := range s.alterAll(c.ctx, wanted) {
			to := kmsg.NewAlterConfigsResponseResource()
			to.ResourceType, to.ResourceName = wanted[i].at.kind, wanted[i].at.name
			to.ErrorCode, to.ErrorMessage = c.codeOf(err, wanted[i].at.subject()), textOf(err)
			out.Resources = append(out.Resources, to)
		}
		return out, nil
	}}, nil
}

// alteration is what a request wants of one resource.
type alteration struct {
	at           askedResource
	ops          []configOp
	replace      bool // what is not named returns to its default
	validateOnly bool
}

// configOp is one change; the zero op sets.
type configOp struct {
	name  string
	op    kmsg.IncrementalAlterConfigOp
	value *string
}

// alterAll makes the alterations, and returns why one was refused. A resource that stands twice is
// not changed at all.
func (s *Service) alterAll(ctx context.Context, wanted []alteration) []error {
	times := map[askedResource]int{}
	for i := range wanted {
		times[wanted[i].at]++
	}
	if err := s.catchUp(ctx); err != nil {
		return slices.Repeat([]error{err}, len(wanted))
	}
	errs := make([]error, len(wanted))
	for i, a := range wanted {
		if times[a.at] > 1 {
			errs[i] = refusef(kerr.InvalidRequest, "Each resource must appear at most once.")
			continue
		}
		errs[i] = s.alterResource(a)
	}
	return errs
}

// alterResource makes all changes of one resource, or none.
func (s *Service) alterResource(a alteration) error {
	if err := checkOps(a.ops); err != nil {
		return err
	}
	switch a.at.kind {
	case kmsg.ConfigResourceTypeTopic:
		if a.at.name == "" { // kafka.server.ControllerConfigurationValidator
			return refusef(kerr.InvalidRequest, "Default topic resources are not allowed.")
		}
		topic, err := findNamedTopic(s.o.Replicas.Image(), a.at.name)
		if err != nil {
			return err
		}
		return s.o.Replicas.ChangeConfigs(topic.ID, a.change(), a.validateOnly)
	case kmsg.ConfigResourceTypeGroupConfig:
		if a.at.name == "" {
			return refusef(kerr.InvalidRequest, "Default group resources are not allowed.")
		}
		return s.o.Replicas.ChangeGroupConfigs(a.at.name, a.change(), a.validateOnly)
	case kmsg.ConfigResourceTypeBroker:
		return s.alterBroker(a)
	default:
		return refusef(kerr.InvalidRequest,
			"configs of %v resources are not supported by this version", a.at.kind)
	}
}

// checkOps judges what concerns every resource (kafka.server.ConfigAdminManager).
func checkOps(ops []configOp) error {
	seen := map[string]bool{}
	var null []string
	for _, op := range ops {
		if seen[op.name] {
			return refusef(kerr.InvalidRequest, "Error due to duplicate config keys")
		}
		seen[op.name] = true
		if op.value == nil && op.op != kmsg.IncrementalAlterConfigOpDelete {
			null = append(null, op.name)
		}
		if op.op < kmsg.IncrementalAlterConfigOpSet || op.op > kmsg.IncrementalAlterConfigOpSubtract {
			return refusef(kerr.InvalidRequest, "Unknown operations type %d", op.op)
		}
	}
	if len(null) > 0 {
		return refusef(kerr.InvalidRequest,
			"Null value not supported for : %s", strings.Join(null, ", "))
	}
	return nil
}

// replicationRates bound what replicas cost while they are moved. None is ever moved, so no
// rate can be set; Kafka's tool for that removes them at its end all the same.
var replicationRates = []string{
	"leader.replication.throttled.rate", "follower.replication.throttled.rate",
	"replica.alter.log.dirs.io.max.bytes.per.second",
}

// alterBroker changes the defaults of topic configs, for all brokers by the empty name, or for a
// single node by its id. Other configs are flags of the command line.
func (s *Service) alterBroker(a alteration) error {
	if own := strconv.Itoa(int(s.o.Replicas.NodeID())); a.at.name != "" && a.at.name != own {
		return refusef(kerr.InvalidRequest,
			"Unexpected broker id, expected %s, but received %s", own, a.at.name)
	}
	a.ops = slices.DeleteFunc(a.ops, func(op configOp) bool {
		return op.op == kmsg.IncrementalAlterConfigOpDelete && slices.Contains(replicationRates, op.name)
	})
	isRate := func(op configOp) bool { return slices.Contains(replicationRates, op.name) }
	if s.o.Cluster != nil && slices.ContainsFunc(a.ops, isRate) {
		return refusef(kerr.InvalidRequest,
			"copies between brokers cannot be held to a rate; leave out --throttle")
	}
	if a.at.name != "" && s.o.Cluster != nil {
		if len(a.ops) == 0 {
			return nil
		}
		return refusef(kerr.InvalidRequest, "no config can be changed for broker %s alone; change the"+
			" defaults of all (--entity-default), or a flag of chronos serve", a.at.name)
	}
	var fixed []string
	for i := range a.ops {
		op, text := &a.ops[i], ""
		if op.value != nil {
			text = *op.value
		}
		def, value, found := metadata.DefaultFor(op.name, text)
		if !found || def.ReadOnly {
			fixed = append(fixed, op.name)
			continue
		}
		if op.name = def.Name; op.value != nil {
			op.value = &value
		}
	}
	if len(fixed) > 0 {
		return refusef(kerr.InvalidRequest,
			"Cannot update these configs dynamically: %s. Only defaults of topic configs change while the "+
				"server runs; what else it has is a flag of chronos serve", strings.Join(fixed, ", "))
	}
	if err := checkOps(a.ops); err != nil { // Two names may mean one.
		return err
	}
	return s.o.Replicas.ChangeDefaults(a.change(), a.validateOnly)
}

// change is what an alteration makes of the configs that a topic or group sets.
func (a alteration) change() replication.ConfigChange {
	return func(now map[string]string) (map[string]*string, error) {
		set := map[string]*string{}
		if a.replace {
			for name := range now {
				set[name] = nil
			}
		}
		for _, op := range a.ops {
			value, err := op.apply(now)
			if err != nil {
				return nil, err
			}
			set[op.name] = value
		}
		return set, nil
	}
}
