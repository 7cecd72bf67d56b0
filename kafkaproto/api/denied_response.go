package api

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// deniedResponse builds the response to a request that is denied as a whole. The response repeats
// only what the request contained.
func deniedResponse(c *call, request kmsg.Request, err error) kmsg.Response {
	d := deniedItems{c.codeOf(err, aboutDenied(err)), textOf(err)}
	out := d.response(request)
	out.SetVersion(c.Version)
	// kmsg has no interface for the top-level error, but its fields have the same names in all APIs.
	fields := reflect.ValueOf(out).Elem()
	if code := fields.FieldByName("ErrorCode"); code.IsValid() {
		code.SetInt(int64(d.code))
	}
	if text := fields.FieldByName("ErrorMessage"); text.IsValid() {
		text.Set(reflect.ValueOf(d.text))
	}
	return out
}

// deniedItems builds responses in which every item has the same error.
type deniedItems struct {
	code int16
	text *string
}

// response returns an empty response if the API reports a denial only at the top level.
func (d deniedItems) response(request kmsg.Request) kmsg.Response {
	switch r := request.(type) {
	case *kmsg.InitProducerIDRequest:
		return &kmsg.InitProducerIDResponse{ProducerID: -1, ProducerEpoch: -1}
	case *kmsg.CreateACLsRequest:
		result := []kmsg.CreateACLsResponseResult{{ErrorCode: d.code, ErrorMessage: d.text}}
		return &kmsg.CreateACLsResponse{Results: slices.Repeat(result, len(r.Creations))}
	case *kmsg.DeleteACLsRequest:
		result := []kmsg.DeleteACLsResponseResult{{ErrorCode: d.code, ErrorMessage: d.text}}
		return &kmsg.DeleteACLsResponse{Results: slices.Repeat(result, len(r.Filters))}
	case *kmsg.OffsetCommitRequest:
		return d.offsetCommit(r)
	case *kmsg.TxnOffsetCommitRequest:
		return d.txnOffsetCommit(r)
	case *kmsg.AddPartitionsToTxnRequest:
		return d.addPartitionsToTxn(r)
	case *kmsg.ElectLeadersRequest:
		return d.electLeaders(r)
	case *kmsg.AlterPartitionAssignmentsRequest:
		return d.reassignments(r)
	case *kmsg.AlterReplicaLogDirsRequest:
		return d.alterReplicaLogDirs(r)
	case *kmsg.WriteTxnMarkersRequest:
		return d.writeTxnMarkers(r)
	case *kmsg.AlterClientQuotasRequest:
		return d.alterClientQuotas(r)
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		return d.alterCredentials(r)
	}
	return request.ResponseKind()
}

func (d deniedItems) offsetCommit(r *kmsg.OffsetCommitRequest) kmsg.Response {
	out := kmsg.NewPtrOffsetCommitResponse()
	for _, t := range r.Topics {
		to := kmsg.OffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			to.Partitions = append(to.Partitions, kmsg.OffsetCommitResponseTopicPartition{
				Partition: p.Partition, ErrorCode: d.code,
			})
		}
		out.Topics = append(out.Topics, to)
	}
	return out
}

func (d deniedItems) txnOffsetCommit(r *kmsg.TxnOffsetCommitRequest) kmsg.Response {
	out := kmsg.NewPtrTxnOffsetCommitResponse()
	for _, t := range r.Topics {
		to := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			to.Partitions = append(to.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{
				Partition: p.Partition, ErrorCode: d.code,
			})
		}
		out.Topics = append(out.Topics, to)
	}
	return out
}

func (d deniedItems) addPartitionsToTxn(r *kmsg.AddPartitionsToTxnRequest) kmsg.Response {
	out := kmsg.NewPtrAddPartitionsToTxnResponse()
	for _, t := range r.Topics {
		topic := kmsg.AddPartitionsToTxnRequestTransactionTopic(t)
		codes := slices.Repeat([]int16{d.code}, len(t.Partitions))
		out.Topics = append(out.Topics, addedTopic(topic, codes))
	}
	return out
}

func (d deniedItems) electLeaders(r *kmsg.ElectLeadersRequest) kmsg.Response {
	out := kmsg.NewPtrElectLeadersResponse()
	for _, t := range r.Topics {
		to := kmsg.ElectLeadersResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			to.Partitions = append(to.Partitions, kmsg.ElectLeadersResponseTopicPartition{
				Partition: p, ErrorCode: d.code, ErrorMessage: d.text,
			})
		}
		out.Topics = append(out.Topics, to)
	}
	return out
}

func (d deniedItems) reassignments(r *kmsg.AlterPartitionAssignmentsRequest) kmsg.Response {
	out := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	for _, t := range r.Topics {
		to := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			to.Partitions = append(to.Partitions, kmsg.AlterPartitionAssignmentsResponseTopicPartition{
				Partition: p.Partition, ErrorCode: d.code, ErrorMessage: d.text,
			})
		}
		out.Topics = append(out.Topics, to)
	}
	return out
}

func (d deniedItems) alterReplicaLogDirs(r *kmsg.AlterReplicaLogDirsRequest) kmsg.Response {
	out := kmsg.NewPtrAlterReplicaLogDirsResponse()
	for _, dir := range r.Dirs {
		for _, t := range dir.Topics {
			to := kmsg.AlterReplicaLogDirsResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				to.Partitions = append(to.Partitions, kmsg.AlterReplicaLogDirsResponseTopicPartition{
					Partition: p, ErrorCode: d.code,
				})
			}
			out.Topics = append(out.Topics, to)
		}
	}
	return out
}

func (d deniedItems) writeTxnMarkers(r *kmsg.WriteTxnMarkersRequest) kmsg.Response {
	out := kmsg.NewPtrWriteTxnMarkersResponse()
	for _, m := range r.Markers {
		marker := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for _, t := range m.Topics {
			to := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				to.Partitions = append(to.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{
					Partition: p, ErrorCode: d.code,
				})
			}
			marker.Topics = append(marker.Topics, to)
		}
		out.Markers = append(out.Markers, marker)
	}
	return out
}

func (d deniedItems) alterClientQuotas(r *kmsg.AlterClientQuotasRequest) kmsg.Response {
	out := kmsg.NewPtrAlterClientQuotasResponse()
	for _, entry := range mergeByKey(r.Entries, entityName, keepLast) {
		to := kmsg.AlterClientQuotasResponseEntry{ErrorCode: d.code, ErrorMessage: d.text}
		for _, part := range entry.Entity {
			to.Entity = append(to.Entity, kmsg.AlterClientQuotasResponseEntryEntity{
				Type: part.Type, Name: part.Name,
			})
		}
		out.Entries = append(out.Entries, to)
	}
	return out
}

func (d deniedItems) alterCredentials(r *kmsg.AlterUserSCRAMCredentialsRequest) kmsg.Response {
	out := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	var users []string
	for i := range r.Deletions {
		users = append(users, r.Deletions[i].Name)
	}
	for i := range r.Upsertions {
		users = append(users, r.Upsertions[i].Name)
	}
	for _, user := range distinct(users) {
		out.Results = append(out.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{
			User: user, ErrorCode: d.code, ErrorMessage: d.text,
		})
	}
	return out
}
