package api

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// IncrementalAlterConfigs (key 44) changes individual configs of topics or groups.
//
// Behavior:
//   - SET and DELETE apply to all configs. APPEND and SUBTRACT apply to lists, and start from the
//     default if the topic has no override. Appending a present item or subtracting an absent one
//     is a no-op.
//   - BROKER_LOGGER changes the log levels of this broker until it restarts. DELETE makes a logger
//     follow the root.
//   - The other rules of AlterConfigs apply.
//
// Version notes:
//   - v1: flexible
func (s *Service) incrementalAlterConfigs(
	c *call, r *kmsg.IncrementalAlterConfigsRequest,
) (Reply, error) {
	return topicChange{func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrIncrementalAlterConfigsResponse()
		out.Version = c.Version
		alterations := make([]alteration, len(r.Resources))
		for i := range r.Resources {
			from := &r.Resources[i]
			alterations[i] = alteration{
				resource:     configResource{from.ResourceType, from.ResourceName},
				validateOnly: r.ValidateOnly,
			}
			for j := range from.Configs {
				f := &from.Configs[j]
				alterations[i].ops = append(alterations[i].ops, configOp{
					name: f.Name, op: f.Op, value: f.Value,
				})
			}
		}
		for i, err := range s.alterAll(c, alterations) {
			to := kmsg.NewIncrementalAlterConfigsResponseResource()
			to.ResourceType, to.ResourceName = alterations[i].resource.kind, alterations[i].resource.name
			to.ErrorCode, to.ErrorMessage = c.codeOf(err, alterations[i].resource.subject()), textOf(err)
			out.Resources = append(out.Resources, to)
		}
		return out, nil
	}}, nil
}

// apply returns the new value of the config. nil resets it to the default.
func (o configOp) apply(current map[string]string) (*string, error) {
	switch o.op {
	case kmsg.IncrementalAlterConfigOpDelete:
		return nil, nil //nolint:nilnil // A nil value resets the config.
	case kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract:
		return o.changeList(current)
	default:
		return new(metadata.WithoutRepetitions(o.name, *o.value)), nil
	}
}

// changeList appends to a list or subtracts from it (ConfigurationControlManager).
func (o configOp) changeList(current map[string]string) (*string, error) {
	def, ok := metadata.LookupConfig(o.name)
	if !ok || def.Type != metadata.ConfigList {
		return nil, refusef(kerr.InvalidConfig,
			"Can't %v to key %s because its type is not LIST.", o.op, o.name)
	}
	old, ok := current[o.name]
	if !ok {
		old = def.Default
	}
	items := listItems(old)
	for _, item := range listItems(*o.value) {
		has := slices.Contains(items, item)
		switch {
		case o.op == kmsg.IncrementalAlterConfigOpAppend && !has:
			items = append(items, item)
		case o.op == kmsg.IncrementalAlterConfigOpSubtract && has:
			items = slices.DeleteFunc(items, func(s string) bool { return s == item })
		}
	}
	value := strings.Join(items, ",")
	if len(value) > stringBytesMax {
		return nil, refusef(kerr.InvalidConfig,
			"The value of %s would have %d bytes, but the limit is %d.", o.name, len(value), stringBytesMax)
	}
	return &value, nil
}

func listItems(text string) (items []string) {
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
