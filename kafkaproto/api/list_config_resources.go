package api

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// listedResources are the resource types that can have configs.
var listedResources = []int8{
	int8(kmsg.ConfigResourceTypeTopic), int8(kmsg.ConfigResourceTypeBroker),
	int8(kmsg.ConfigResourceTypeBrokerLogger), int8(kmsg.ConfigResourceTypeClientMetrics),
	int8(kmsg.ConfigResourceTypeGroupConfig),
}

// ListConfigResources (key 74) lists the resources that have or can have configs.
//
// Behavior:
//   - The response lists topics, brokers, their loggers, and groups with config overrides. The list
//     of client metrics is empty, because DescribeConfigs refuses those.
//
// Version notes:
//   - v0: client metrics only; v1: the requested resource types, or all types
func (s *Service) listConfigResources(
	c *call, r *kmsg.ListConfigResourcesRequest,
) (Reply, error) {
	out := kmsg.NewPtrListConfigResourcesResponse()
	out.Version = c.Version
	if c.Version < 1 {
		return ready{Response: out}, nil
	}
	types := r.ResourceTypes
	if len(types) == 0 {
		types = listedResources
	}
	for _, t := range types {
		if !slices.Contains(listedResources, t) {
			out.ErrorCode = c.codeOf(refusef(kerr.UnsupportedVersion,
				"resources of type %d have no configs", t), aboutAll)
			return ready{Response: out}, nil
		}
	}
	for _, t := range listedResources {
		if !slices.Contains(types, t) {
			continue
		}
		for _, name := range s.resourceNames(c, kmsg.ConfigResourceType(t)) {
			out.ConfigResources = append(out.ConfigResources,
				kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: t})
		}
	}
	return ready{out, int64(len(out.ConfigResources)) * elementBytes}, nil
}

// resourceNames returns the names of the config resources of type t.
func (s *Service) resourceNames(c *call, t kmsg.ConfigResourceType) (names []string) {
	image := s.o.Replicas.Image()
	switch t {
	case kmsg.ConfigResourceTypeTopic:
		for _, topic := range image.Topics() {
			names = append(names, topic.Name)
		}
	case kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger:
		for _, b := range s.brokers(c, s.view()) {
			names = append(names, strconv.Itoa(int(b.node)))
		}
	case kmsg.ConfigResourceTypeGroupConfig:
		for _, g := range image.Groups() {
			names = append(names, g.ID)
		}
	default: // There are no client metrics.
	}
	return names
}
