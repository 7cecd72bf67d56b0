package httpapi_test

import (
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/backup/intake"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// These are for TestRouteMatrix. The group is "idle", in base64.
const (
	beginBody = ` {"topic":"orders","backup":"b","taken_at_ms":1,"leader_epoch":1,"replication_factor":1,` +
		`"groups":["aWRsZQ=="],"configured_groups":["aWRsZQ=="]}`
	positionBody = ` {"group":"aWRsZQ==","configs":{"a":"b"}}`
	pieceQuery   = "?topic_id=0123456789abcdef0123456789abcdef&partition=0&log=staging&first=0&from=0&gaps_below=0"
)

var (
	restores      = append(grant(acl.OfTopic("orders"), acl.Write, acl.Create), grant(acl.OfCluster(), acl.Alter)...)
	restoresGroup = slices.Concat(restores, grant(acl.OfGroup("idle"), acl.Read, acl.AlterConfigs))
)

// noRestores is the backend of a node on which every topic exists, and none is being restored.
type noRestores struct{ httpapi.TopicRestores }

func (noRestores) Intake() *intake.Service {
	return intake.NewService(nil, cluster.Alone(1, nil), func() *metadata.Image { return new(metadata.Image) })
}

func (noRestores) UnfinishedTopicRestores(context.Context) (incoming, held []*metadata.Topic, _ error) {
	return nil, nil, nil
}

func (noRestores) HeldTopic(context.Context, string) (*metadata.Topic, error) { return nil, nil }

func (noRestores) BeginTopicRestore(context.Context, *intake.Spec, bool) (replication.BegunRestore, error) {
	return replication.BegunRestore{}, metadata.ErrTopicExists
}

func (noRestores) PublishTopic(context.Context, string, metadata.TopicID) error {
	return intake.ErrGone
}

func (noRestores) AbortTopicRestore(context.Context, string) (*metadata.Topic, error) {
	return nil, nil
}
