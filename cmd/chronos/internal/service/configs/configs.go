package configs

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// These are the kinds of resources that have configs.
const (
	Topic  = kmsg.ConfigResourceTypeTopic
	Group  = kmsg.ConfigResourceTypeGroupConfig
	Broker = kmsg.ConfigResourceTypeBroker
	// Loggers has a broker's log levels, which only that broker serves.
	Loggers = kmsg.ConfigResourceTypeBrokerLogger
)

var nouns = map[kmsg.ConfigResourceType]string{
	Topic: "topic", Group: "group", Broker: "broker", Loggers: "the loggers of broker",
}

// Query selects the configs of resources of one kind.
type Query struct {
	Kind              kmsg.ConfigResourceType
	Keys              []string // nil selects all configs
	WithDocumentation bool
	withSynonyms      bool
}

// Config is the value in effect of one config.
type Config struct {
	kmsg.DescribeConfigsResponseResourceConfig
	Text  string // the value, or "" if it is null
	IsSet bool   // the value is the resource's own, and not a default
}

// Resource has the configs of a topic, a group or a broker by name, unless Err is set.
type Resource struct {
	Name    string
	Configs map[string]Config
	Err     error
}

// Describe returns the named resources.
func (q Query) Describe(
	ctx context.Context, broker kmsg.Requestor, names ...string,
) (all []Resource, _ error) {
	request := kmsg.DescribeConfigsRequest{
		IncludeDocumentation: q.WithDocumentation, IncludeSynonyms: q.withSynonyms,
	}
	for _, name := range names {
		request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: q.Kind, ResourceName: name, ConfigNames: q.Keys,
		})
	}
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	own := map[kmsg.ConfigResourceType]kmsg.ConfigSource{
		Topic: kmsg.ConfigSourceDynamicTopicConfig, Group: kmsg.ConfigSourceGroupConfig,
		Broker: kmsg.ConfigSourceDynamicBrokerConfig,
	}[q.Kind]
	for _, r := range response.Resources {
		one := Resource{Name: r.ResourceName, Configs: map[string]Config{}}
		step := "read the configs of " + nouns[q.Kind]
		one.Err = service.Refused(step, one.Name, r.ErrorCode, r.ErrorMessage)
		for _, c := range r.Configs {
			text := one.Configs[c.Name].Text + *cmp.Or(c.Value, new("")) // A long value has several entries.
			one.Configs[c.Name] = Config{c, text, c.Source == own}
		}
		all = append(all, one)
	}
	return all, nil
}

// Get returns the configs of one resource.
func (q Query) Get(
	ctx context.Context, broker kmsg.Requestor, name string,
) (map[string]Config, error) {
	all, err := q.Describe(ctx, broker, name)
	if len(all) == 0 {
		return nil, err
	}
	return all[0].Configs, all[0].Err
}

// OfBroker returns the ID and one config of a broker, given its metadata. Both are empty if the
// broker does not report the config.
func OfBroker(
	ctx context.Context, broker kmsg.Requestor, known *kmsg.MetadataResponse, key string,
) (id, value string, _ error) {
	// Metadata does not say which broker has responded, but a broker describes only its own configs.
	var ids []string
	for _, one := range known.Brokers {
		ids = append(ids, strconv.Itoa(int(one.NodeID)))
	}
	all, err := Query{Kind: Broker, Keys: []string{key}}.Describe(ctx, broker, ids...)
	for _, r := range all {
		if c := r.Configs[key]; c.Value != nil {
			return r.Name, c.Text, nil
		}
	}
	return "", "", err
}

// Change is an atomic change of one resource.
type Change struct {
	Kind kmsg.ConfigResourceType
	Name string
	Set  map[string]*string // a nil value restores the default
	// Defaults names more configs to restore. The server refuses one that is also in Set.
	Defaults []string
}

// checkDefaults refuses to restore a config that does not exist, which a broker would accept. The
// broker may know more configs than this program. If it does not answer, the names pass.
func (c Change) checkDefaults(ctx context.Context, broker kmsg.Requestor) error {
	defs := metadata.ConfigDefs
	if c.Kind == Group {
		defs = metadata.GroupConfigDefs
	}
	for _, name := range c.Defaults {
		if slices.ContainsFunc(defs, func(d metadata.ConfigDef) bool { return d.Name == name }) {
			continue
		}
		known, err := Query{Kind: c.Kind}.Get(ctx, broker, c.Name)
		if _, ok := known[name]; !ok && err == nil {
			return service.Codef(kerr.InvalidConfig, "there is no config %q to reset; %s", name,
				usage.Suggest(name, slices.Sorted(maps.Keys(known)), "%s", "check its spelling"))
		}
	}
	return nil
}

// Alter applies or validates changes, and returns the first refusal.
func Alter(ctx context.Context, broker kmsg.Requestor, validateOnly bool, all ...Change) error {
	request := kmsg.IncrementalAlterConfigsRequest{ValidateOnly: validateOnly}
	for _, c := range all {
		if err := c.checkDefaults(ctx, broker); err != nil {
			return err
		}
		r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: c.Kind, ResourceName: c.Name}
		for _, name := range append(slices.Sorted(maps.Keys(c.Set)), c.Defaults...) {
			one := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: c.Set[name]}
			if one.Value == nil {
				one.Op = kmsg.IncrementalAlterConfigOpDelete
			}
			r.Configs = append(r.Configs, one)
		}
		if len(r.Configs) > 0 {
			request.Resources = append(request.Resources, r)
		}
	}
	if len(request.Resources) == 0 {
		return nil
	}
	response, err := request.RequestWith(ctx, broker)
	for i := 0; err == nil && i < len(response.Resources); i++ {
		r := &response.Resources[i]
		step := "configure " + nouns[r.ResourceType]
		err = service.Refused(step, r.ResourceName, r.ErrorCode, r.ErrorMessage)
	}
	return err
}
