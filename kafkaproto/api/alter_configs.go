package api

import (
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// AlterConfigs (key 33) replaces all configs of topics or groups.
//
// Behavior:
//   - The configs in the request replace the resource's overrides, and all other configs return to
//     their defaults. A successful response means that the change is durable. It takes effect at
//     the next append or periodic check, or at a member's next heartbeat.
//   - A group need not exist. The consumer group configs are consumer.session.timeout.ms and
//     consumer.heartbeat.interval.ms, bounded by the server's group.consumer.* settings.
//   - The changes to one resource are atomic. A duplicate resource in a request, or a duplicate
//     config in a resource, gets INVALID_REQUEST.
//   - On a broker resource (this broker's ID, or the empty name for all brokers), only topic config
//     defaults such as log.retention.ms can be changed. They apply immediately to topics without an
//     override. All other broker configs get INVALID_REQUEST, like Kafka's read-only configs.
//   - In a cluster, these defaults can only be changed for all brokers together.
//   - validate_only reports the result without changing anything.
//
// Version notes:
//   - v2: flexible
func (s *Service) alterConfigs(c *call, r *kmsg.AlterConfigsRequest) (Reply, error) {
	return topicChange{func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrAlterConfigsResponse()
		out.Version = c.Version
		alterations := make([]alteration, len(r.Resources))
		for i := range r.Resources {
			from := &r.Resources[i]
			alterations[i] = alteration{
				resource: configResource{from.ResourceType, from.ResourceName},
				replace:  true, validateOnly: r.ValidateOnly,
			}
			for j := range from.Configs {
				f := &from.Configs[j]
				alterations[i].ops = append(alterations[i].ops, configOp{name: f.Name, value: f.Value})
			}
		}
		for i, err := range s.alterAll(c, alterations) {
			to := kmsg.NewAlterConfigsResponseResource()
			to.ResourceType, to.ResourceName = alterations[i].resource.kind, alterations[i].resource.name
			to.ErrorCode, to.ErrorMessage = c.codeOf(err, alterations[i].resource.subject()), textOf(err)
			out.Resources = append(out.Resources, to)
		}
		return out, nil
	}}, nil
}

// alteration holds the requested config changes for one resource.
type alteration struct {
	resource     configResource
	ops          []configOp
	replace      bool // reset configs that are not in ops to their defaults
	validateOnly bool
}

// describe returns the changes for the audit log. No config that can be changed is a secret.
func (a alteration) describe() string {
	changes := make([]string, len(a.ops))
	for i, op := range a.ops {
		changes[i] = strings.ToLower(op.op.String()) + " " + op.name
		if op.value != nil {
			changes[i] += "=" + *op.value
		}
	}
	if a.replace {
		changes = append(changes, "delete all other configs")
	}
	return strings.Join(changes, "; ")
}

// configOp is a change to one config. The zero value of op is SET.
type configOp struct {
	name  string
	op    kmsg.IncrementalAlterConfigOp
	value *string
}

// alterAll applies the alterations and returns an error, or nil, for each. A resource that appears
// twice is not changed at all.
func (s *Service) alterAll(c *call, alterations []alteration) []error {
	counts := map[configResource]int{}
	for i := range alterations {
		counts[alterations[i].resource]++
	}
	if err := s.catchUp(c.ctx); err != nil {
		return slices.Repeat([]error{err}, len(alterations))
	}
	errs := make([]error, len(alterations))
	for i, a := range alterations {
		if counts[a.resource] > 1 {
			errs[i] = refusef(kerr.InvalidRequest, "Each resource must appear at most once.")
			continue
		}
		detail := a.describe() // alterBroker rewrites the operations.
		if errs[i] = s.alterResource(c, a); !a.validateOnly {
			c.auditChange(errs[i], acl.AlterConfigs, a.resource.inACLs(), detail)
		}
	}
	return errs
}

// alterResource applies all changes to one resource atomically.
func (s *Service) alterResource(c *call, a alteration) error {
	if err := checkOps(a.ops); err != nil {
		return err
	}
	if err := c.authorize(acl.AlterConfigs, a.resource.inACLs()); err != nil {
		return err
	}
	switch a.resource.kind {
	case kmsg.ConfigResourceTypeTopic:
		if a.resource.name == "" { // kafka.server.ControllerConfigurationValidator
			return refusef(kerr.InvalidRequest, "Default topic resources are not allowed.")
		}
		topic, err := findNamedTopic(s.o.Replicas.Image(), a.resource.name)
		if err != nil {
			return err
		}
		return s.o.Replicas.ChangeConfigs(topic.ID, a.change(), a.validateOnly)
	case kmsg.ConfigResourceTypeGroupConfig:
		if a.resource.name == "" {
			return refusef(kerr.InvalidRequest, "Default group resources are not allowed.")
		}
		return s.o.Replicas.ChangeGroupConfigs(a.resource.name, c.guardDeadLetters(a), a.validateOnly)
	case kmsg.ConfigResourceTypeBroker:
		return s.alterBroker(a)
	default:
		return refusef(kerr.InvalidRequest,
			"configs of %v resources are not supported by this version", a.resource.kind)
	}
}

// checkOps runs the checks that apply to every resource type (kafka.server.ConfigAdminManager).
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

// replicationRates are Kafka's reassignment throttles. They cannot be set, because reassignment is
// not supported. Deleting them must succeed, because Kafka's reassignment tool always deletes them
// when it finishes.
var replicationRates = []string{
	"leader.replication.throttled.rate", "follower.replication.throttled.rate",
	"replica.alter.log.dirs.io.max.bytes.per.second",
}

// alterBroker changes topic config defaults. The resource name is empty for all brokers; a
// single-node server also accepts its own ID. Other broker configs are command-line flags.
func (s *Service) alterBroker(a alteration) error {
	if own := strconv.Itoa(int(s.o.Replicas.NodeID())); a.resource.name != "" &&
		a.resource.name != own {
		return refusef(kerr.InvalidRequest,
			"Unexpected broker id, expected %s, but received %s", own, a.resource.name)
	}
	a.ops = slices.DeleteFunc(a.ops, func(op configOp) bool {
		return op.op == kmsg.IncrementalAlterConfigOpDelete && slices.Contains(replicationRates, op.name)
	})
	isRate := func(op configOp) bool { return slices.Contains(replicationRates, op.name) }
	if s.o.Cluster != nil && slices.ContainsFunc(a.ops, isRate) {
		return refusef(kerr.InvalidRequest,
			"replication between brokers cannot be throttled; leave out --throttle")
	}
	if a.resource.name != "" && s.o.Cluster != nil {
		if len(a.ops) == 0 {
			return nil
		}
		return refusef(kerr.InvalidRequest, "configs cannot be changed for broker %s alone; change the "+
			"cluster-wide defaults (--entity-default), or a flag of chronos serve", a.resource.name)
	}
	var readOnly []string
	for i := range a.ops {
		op, text := &a.ops[i], ""
		if op.value != nil {
			text = *op.value
		}
		def, value, found := metadata.DefaultFor(op.name, text)
		if !found || def.ReadOnly {
			readOnly = append(readOnly, op.name)
			continue
		}
		if op.name = def.Name; op.value != nil {
			op.value = &value
		}
	}
	if len(readOnly) > 0 {
		return refusef(kerr.InvalidRequest,
			"Cannot update these configs dynamically: %s. Only topic config defaults can be changed at "+
				"run time; other settings are flags of chronos serve", strings.Join(readOnly, ", "))
	}
	if err := checkOps(a.ops); err != nil { // Two synonyms may resolve to the same config.
		return err
	}
	return s.o.Replicas.ChangeDefaults(a.change(), a.validateOnly)
}

// change returns a function that computes the updates to a resource's current config overrides.
func (a alteration) change() replication.ConfigChange {
	return func(current map[string]string) (map[string]*string, error) {
		set := map[string]*string{}
		if a.replace {
			for name := range current {
				set[name] = nil
			}
		}
		for _, op := range a.ops {
			value, err := op.apply(current)
			if err != nil {
				return nil, err
			}
			set[op.name] = value
		}
		return set, nil
	}
}
