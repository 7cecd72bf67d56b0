package main

import (
	"context"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	requestBytesMax  = 1 << 20 // the size limit of every API except Produce and those of groups
	duplicateClients = 2
	duplicateTopic   = "x" // an existing topic; populate uses this name for every string
)

// listAPI is an API whose request contains a list. times builds a request with n copies of one
// entry.
type listAPI struct {
	api   string
	times func(n int) kmsg.Request
}

// duplicates returns the scenarios whose requests repeat one entry up to the size limit. Each API
// with a high cost per entry has its own scenario, and the other APIs share one.
func duplicates() (all []scenario) {
	costly := costlyLists()
	for _, l := range costly {
		all = append(all, scenario{
			name: "doubled-" + l.api, clients: duplicateClients,
			about: "two clients repeat one entry to fill 1 MB of " + l.api + ", over and over",
			setup: sendingLists(l),
		})
	}
	return append(all, scenario{
		name: "doubled-others", clients: duplicateClients,
		about: "two clients repeat one entry to fill 1 MB of each other API in turn",
		setup: sendingLists(otherLists()...),
	})
}

// sendingLists returns the setup for clients that cycle through maximum-size requests of the given
// APIs.
func sendingLists(lists ...listAPI) func(context.Context, *noisyClients) (clientFunc, error) {
	return func(ctx context.Context, c *noisyClients) (clientFunc, error) {
		requests := make([][]byte, len(lists))
		for i, l := range lists {
			requests[i] = frame(l.times(l.capacity()))
		}
		s, err := c.dialKafka(ctx)
		if err != nil {
			return nil, err
		}
		return func(ctx context.Context, i int) error {
			from := i * len(requests) / duplicateClients
			return c.sendLoop(ctx, func(n int) []byte { return requests[(from+n)%len(requests)] })
		}, create(s, duplicateTopic, 2)
	}
}

// capacity returns the number of entries that fit in a request.
func (l listAPI) capacity() int {
	one, two := len(frame(l.times(1))), len(frame(l.times(2)))
	const countBytes = 8 // allows for a longer encoding of the list's length
	return (requestBytesMax - one - countBytes) / (two - one)
}

func costlyLists() []listAPI {
	return []listAPI{
		{"DescribeGroups", func(n int) kmsg.Request {
			r := kmsg.NewPtrDescribeGroupsRequest()
			r.Groups = slices.Repeat([]string{""}, n)
			return r
		}},
		{"ConsumerGroupDescribe", func(n int) kmsg.Request {
			r := kmsg.NewPtrConsumerGroupDescribeRequest()
			r.Groups = slices.Repeat([]string{"g"}, n)
			return r
		}},
		{"FindCoordinator", func(n int) kmsg.Request {
			r := kmsg.NewPtrFindCoordinatorRequest()
			r.Version, r.CoordinatorKeys = 4, slices.Repeat([]string{"g"}, n)
			return r
		}},
		{"DeleteTopics", func(n int) kmsg.Request {
			r := kmsg.NewPtrDeleteTopicsRequest()
			r.Version, r.TopicNames = 1, slices.Repeat([]string{"t"}, n)
			return r
		}},
		{"DescribeProducers", func(n int) kmsg.Request {
			r := kmsg.NewPtrDescribeProducersRequest()
			t := kmsg.NewDescribeProducersRequestTopic()
			t.Topic, t.Partitions = duplicateTopic, make([]int32, n)
			r.Topics = append(r.Topics, t)
			return r
		}},
		{"DescribeConfigs", func(n int) kmsg.Request {
			r := kmsg.NewPtrDescribeConfigsRequest()
			t := kmsg.NewDescribeConfigsRequestResource()
			t.ResourceType, t.ResourceName = kmsg.ConfigResourceTypeTopic, duplicateTopic
			r.Version, r.Resources = 1, slices.Repeat([]kmsg.DescribeConfigsRequestResource{t}, n)
			return r
		}},
		{"DescribeTransactions", func(n int) kmsg.Request {
			r := kmsg.NewPtrDescribeTransactionsRequest()
			r.TransactionalIDs = slices.Repeat([]string{"t"}, n)
			return r
		}},
	}
}

// otherLists returns the remaining APIs with lists, in versions that use names rather than IDs.
func otherLists() (all []listAPI) {
	for _, r := range []struct {
		key     kmsg.Key
		version int16
	}{
		{kmsg.Fetch, 4},
		{kmsg.ListOffsets, 1},
		{kmsg.Metadata, 4},
		{kmsg.OffsetCommit, 2},
		{kmsg.OffsetFetch, 8},
		{kmsg.LeaveGroup, 3},
		{kmsg.SyncGroup, 0},
		{kmsg.ListGroups, 4},
		{kmsg.CreateTopics, 2},
		{kmsg.DeleteRecords, 0},
		{kmsg.OffsetForLeaderEpoch, 2},
		{kmsg.AddPartitionsToTxn, 0},
		{kmsg.WriteTxnMarkers, 1},
		{kmsg.TxnOffsetCommit, 0},
		{kmsg.AlterConfigs, 0},
		{kmsg.DescribeLogDirs, 1},
		{kmsg.DeleteGroups, 0},
		{kmsg.IncrementalAlterConfigs, 0},
		{kmsg.OffsetDelete, 0},
		{kmsg.ListTransactions, 0},
		{kmsg.ConsumerGroupHeartbeat, 0},
	} {
		all = append(all, listAPI{r.key.Name(), func(n int) kmsg.Request {
			request := r.key.Request()
			v := reflect.ValueOf(request).Elem()
			populate(v)
			for _, f := range v.Fields() {
				if f.Kind() == reflect.Slice {
					f.Set(repeated(f.Index(0), n))
				}
			}
			request.SetVersion(r.version)
			return request
		}})
	}
	return all
}

// repeated returns a slice with n copies of element.
func repeated(element reflect.Value, n int) reflect.Value {
	all := reflect.MakeSlice(reflect.SliceOf(element.Type()), n, n)
	for i := range n {
		all.Index(i).Set(element)
	}
	return all
}
