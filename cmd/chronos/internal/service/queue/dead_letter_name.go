package queue

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// nameDeadLetters chooses the dead-letter topic of a group that has none.
//
// Scripts expect it to be named after the queue's topic. It is named after the group if the ACLs
// give only that name to the caller, or to the group's workers. The topic then belongs to another
// team, which would get the dead jobs. The choice depends on nothing else, so every interface and
// every repetition of an interrupted run makes the same one.
func (a admin) nameDeadLetters(ctx context.Context, o *options, prefix string) (string, error) {
	ofTopic, ofGroup := prefix+o.name, prefix+o.group
	if ofGroup == ofTopic || metadata.ValidTopicName(ofGroup) != nil {
		return ofTopic, nil
	}
	granted, err := operationsOn(ctx, a, ofTopic, ofGroup)
	if err != nil || !granted[ofGroup].includes(acl.Write, acl.DescribeConfigs) {
		return ofTopic, err
	}
	if !granted[ofTopic].includes(acl.Write, acl.DescribeConfigs) {
		return ofGroup, nil
	}
	// The server logs each refusal, so only a caller who may list the ACLs asks for them.
	if granted[ofTopic] == unrestricted || granted[ofGroup] == unrestricted {
		return ofTopic, nil
	}
	request := kmsg.DescribeClusterRequest{EndpointType: 1, IncludeClusterAuthorizedOperations: true}
	cluster, err := request.RequestWith(ctx, a)
	if err != nil || !operations(cluster.ClusterAuthorizedOperations).includes(acl.Describe) {
		return ofTopic, err
	}
	rules, err := accounts.Client{Broker: a, ErrorOf: service.ErrorOf}.DescribeACLs(ctx, nil)
	if errors.Is(err, kerr.ClusterAuthorizationFailed) || errors.Is(err, kerr.SecurityDisabled) {
		return ofTopic, nil
	}
	if workersNeed(rules, o.group, ofGroup, ofTopic) {
		return ofGroup, nil
	}
	return ofTopic, err
}

// workersNeed reports whether somebody who may read a group may read one topic, but not the other.
func workersNeed(rules []acl.Rule, group, topic, other string) bool {
	set := acl.NewSet(rules...)
	return slices.ContainsFunc(rules, func(r acl.Rule) bool {
		if r.Type != acl.Group || !r.Covers(group) {
			return false
		}
		client := acl.Client{Principal: r.Principal, Addr: addressIn(r.Host)}
		reads := func(resource acl.Resource) bool {
			isAllowed, _ := set.Decide(client, acl.Read, resource)
			return isAllowed
		}
		return reads(acl.OfGroup(group)) && reads(acl.OfTopic(topic)) && !reads(acl.OfTopic(other))
	})
}

// addressIn returns an address that the host of an ACL matches.
func addressIn(host string) netip.Addr {
	if network, err := netip.ParsePrefix(host); err == nil {
		return network.Addr()
	}
	addr, _ := netip.ParseAddr(host) // The wildcard also matches the zero value.
	return addr
}

// operations has a bit for each operation that the caller has on a resource.
type operations int32

// unrestricted stands for the operations on a missing topic of a server without ACLs.
const unrestricted operations = -1

func (o operations) includes(ops ...acl.Operation) bool {
	return !slices.ContainsFunc(ops, func(op acl.Operation) bool { return o&(1<<op) == 0 })
}

// Permitted reports whether the caller has an operation on a topic, which need not exist.
func Permitted(
	ctx context.Context, broker kmsg.Requestor, topic string, op acl.Operation,
) (bool, error) {
	granted, err := operationsOn(ctx, broker, topic)
	return granted[topic].includes(op), err
}

// operationsOn returns the caller's operations by topic.
func operationsOn(
	ctx context.Context, broker kmsg.Requestor, topics ...string,
) (map[string]operations, error) {
	request := kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true}
	for _, name := range topics {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	granted := map[string]operations{}
	for _, t := range response.Topics {
		if t.Topic != nil && t.ErrorCode != kerr.TopicAuthorizationFailed.Code {
			granted[*t.Topic] = max(operations(t.AuthorizedOperations), unrestricted)
		}
	}
	return granted, nil
}
