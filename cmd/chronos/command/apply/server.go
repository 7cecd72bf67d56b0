package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	records "github.com/chronosdb/chronosdb/replication/pending"
)

const (
	// stepTimeout limits the Kafka requests for one entry, and outlasts a leader change.
	stepTimeout = 30 * time.Second
	// triesMax and retryPause bound the wait for a partition, or for a delivery, to settle.
	triesMax, retryPause = 8, 500 * time.Millisecond
	// readsAtOnce bounds the concurrent reads of recurring records that may be pruned.
	readsAtOnce = 8
)

// unsettled is an error that may go away within seconds.
type unsettled struct{ error }

func unsettledf(format string, args ...any) error { return unsettled{fmt.Errorf(format, args...)} }

// server sends the requests of one run.
type server struct {
	clock  clock.Clock
	broker remote.Broker
	http   *remote.HTTPClient
	// producer sends all records, because a connection and its login cost more than one of them.
	producer *kgo.Client
}

func (s *server) connect() (service.Cluster, error) { return s.broker.Connect("chronos-apply") }

// retry repeats a request while a partition is unavailable, or the server is busy.
func (s *server) retry(ctx context.Context, request func() error) error {
	for try := 1; ; try++ {
		err := request()
		p, isProblem := errors.AsType[*httpapi.Problem](err)
		isBusy := isProblem &&
			(p.Status == http.StatusServiceUnavailable || p.Status == http.StatusTooManyRequests)
		mayPass := isBusy || errors.As(err, new(unsettled))
		if !mayPass || try == triesMax || !task.Sleep(s.clock, retryPause, ctx.Done()) {
			return err
		}
	}
}

func (s *server) get(ctx context.Context, path string, into any) error {
	return s.retry(ctx, func() error { return s.http.Call(ctx, http.MethodGet, path, nil, into) })
}

// setUp validates or applies a topic or a queue.
func (s *server) setUp(ctx context.Context, r *resource, dryRun bool) (*queue.Plan, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	r.creation.SetDryRun(dryRun)
	p, err := r.creation.Run(ctx, s.clock, s.connect)
	if r.creation.IsUnreachable(err) {
		err = s.unreachable(err)
	}
	return p, err
}

func (s *server) unreachable(err error) error {
	return fmt.Errorf("%s: %w; %w", s.broker.Addr, err, remote.ErrNoBroker)
}

// destination describes a topic of recurring records. planned is the file's plan for it, or nil.
func (s *server) destination(
	ctx context.Context, name string, planned *queue.Part,
) (*destination, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	client, err := s.connect()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	request := kmsg.MetadataRequest{
		Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}, IncludeTopicAuthorizedOperations: true,
	}
	response, err := request.RequestWith(ctx, client.Bootstrap())
	if err != nil {
		return nil, s.unreachable(err)
	}
	d := &destination{mayWrite: true}
	for _, t := range response.Topics {
		if t.AuthorizedOperations >= 0 { // Without ACLs, a missing topic has none.
			d.mayWrite = t.AuthorizedOperations&(1<<kmsg.ACLOperationWrite) != 0
		}
	}
	if planned != nil {
		d.values = planned.Values()
	} else {
		d.values, err = queue.TopicValues(ctx, client, name)
		if err == nil && d.values == nil {
			err = fmt.Errorf("there is no topic %s; check its spelling, or add it to topics or queues", name)
		}
	}
	return d, err
}

// now returns the server's time at its latest HTTP response.
func (s *server) now() clock.UnixMs { return s.http.ServerTime(clock.ToMs(s.clock.Now())) }

// list returns a page of pending records. It fails if the page may be incomplete.
func (s *server) list(ctx context.Context, query url.Values) (page httpapi.Page, _ error) {
	err := s.http.Call(ctx, http.MethodGet, "/v1/schedules?"+query.Encode(), nil, &page)
	switch {
	case len(page.Unreachable) > 0:
		err = unsettledf("the partitions of broker %d are unavailable", page.Unreachable[0])
	case len(page.Offline) > 0:
		err = unsettledf("%s", page.Offline.Clause())
	case page.Lagging:
		err = unsettledf("%s", httpapi.LagClause)
	}
	return page, err
}

// lookUp returns the pending record with an ID, or nil. A list by ID sees all acknowledged records.
func (s *server) lookUp(ctx context.Context, id jobID) (found *pending, _ error) {
	err := s.retry(ctx, func() (err error) {
		page, err := s.list(ctx, url.Values{"topic": {id.topic}, "id": {id.id}})
		if err != nil || len(page.Schedules) == 0 {
			return err
		}
		if found, err = s.read(ctx, new(remote.Newest(page))); err == nil && found == nil {
			err = unsettledf("another client keeps replacing the record")
		}
		return err
	})
	return found, err
}

// ended reads the server's memory of a record. A refusal, as for a topic that the file has yet to
// create, counts as no memory. The error says that the server has not answered.
func (s *server) ended(ctx context.Context, id jobID) (*httpapi.EndedRecord, error) {
	var response httpapi.EndedResponse
	query := url.Values{"topic": {id.topic}, "id": {id.id}}
	if err := s.get(ctx, httpapi.EndedPath+"?"+query.Encode(), &response); remote.IsUnanswered(err) {
		return nil, err
	}
	return response.Ended, nil
}

// past reads the history of a record. A refusal does not fail the run.
func (s *server) past(ctx context.Context, id jobID) past {
	var h httpapi.History
	query := url.Values{"topic": {id.topic}, "id": {id.id}}
	err := s.get(ctx, httpapi.HistoryPath+"?"+query.Encode(), &h)
	if p, ok := errors.AsType[*httpapi.Problem](err); ok && p.Status == http.StatusNotFound {
		return past{}
	}
	if remote.IsUnanswered(err) {
		return past{idleSince: s.now(), err: err}
	}
	if err != nil || h.Searched.TopicsOff > 0 {
		return past{idleSince: s.now()}
	}
	if len(h.Topics) == 0 {
		return past{idleSince: h.Searched.SinceMs}
	}
	return pastOf(&h.Topics[0])
}

func pathOf(topic string, partition int32, position string) string {
	return fmt.Sprintf("/v1/schedules/%s/%d/%s", url.PathEscape(topic), partition, position)
}

// read returns a listed record with its value and headers, or nil if it is not pending any more.
func (s *server) read(ctx context.Context, listed *httpapi.Schedule) (*pending, error) {
	var one httpapi.Schedule
	err := s.get(ctx, pathOf(listed.Topic, listed.Partition, listed.Position), &one)
	if p, ok := errors.AsType[*httpapi.Problem](err); ok && strings.HasSuffix(p.Type, ":not-pending") {
		return nil, nil
	}
	decode := func(text, base64 *string) []byte {
		value, decodeErr := httpapi.Octets{Text: text, Base64: base64}.Bytes("value")
		err = cmp.Or(err, decodeErr)
		return value
	}
	p := &pending{
		jobID:     jobID{one.Topic, string(decode(one.ID, one.IDBase64))},
		partition: one.Partition, position: one.Position, state: stateOf(&one),
	}
	p.fields.Key, p.fields.Value = decode(one.Key, one.KeyBase64), decode(one.Value, one.ValueBase64)
	for _, h := range one.Headers {
		p.fields.Headers = append(p.fields.Headers,
			batch.Header{Key: h.Name, Value: decode(h.Value, h.ValueBase64)})
	}
	return p, err
}

// undeclared calls visit for each page of the recurring records that have an ID and are not in the
// file. It covers all topics that the user may read, and fails unless each partition responds.
func (s *server) undeclared(ctx context.Context, f *file, visit func([]*pending)) error {
	isSeen := map[jobID]bool{} // A record that runs during the scan can be listed twice.
	for _, one := range f.records {
		isSeen[one.jobID] = true
	}
	query := url.Values{"recurring": {"true"}, "limit": {strconv.Itoa(records.LimitMax)}}
	for {
		var page httpapi.Page
		if err := s.retry(ctx, func() (err error) {
			page, err = s.list(ctx, query)
			return err
		}); err != nil {
			return err
		}
		found := make([]*pending, len(page.Schedules))
		reads, readCtx := errgroup.WithContext(ctx)
		reads.SetLimit(readsAtOnce)
		for i, listed := range page.Schedules {
			if listed.ID != nil && !isSeen[jobID{listed.Topic, *listed.ID}] {
				isSeen[jobID{listed.Topic, *listed.ID}] = true
				reads.Go(func() (err error) {
					found[i], err = s.read(readCtx, &listed)
					return err
				})
			}
		}
		if err := reads.Wait(); err != nil {
			return err
		}
		visit(slices.DeleteFunc(found, func(p *pending) bool { return p == nil }))
		if page.NextCursor == "" {
			return nil
		}
		query.Set("cursor", page.NextCursor)
	}
}

// noPosition is a position that no record has.
const noPosition = "2147483647.9223372036854775806.0"

// checkPrune fails if the user may not cancel records in a topic. The request has no validate-only
// mode, so it names a record that cannot exist.
func (s *server) checkPrune(ctx context.Context, old *pending) error {
	return s.retry(ctx, func() error {
		return s.http.Call(ctx, http.MethodDelete, pathOf(old.topic, old.partition, noPosition), nil,
			new(httpapi.CommandResponse))
	})
}

// prune cancels a record by its position. A cancellation by ID would also reach a record that has
// replaced it since the plan was made, and the runs that wait in queues.
func (s *server) prune(ctx context.Context, old *pending) error {
	return s.retry(ctx, func() error {
		var response httpapi.CommandResponse
		path := pathOf(old.topic, old.partition, old.position)
		if err := s.http.Call(ctx, http.MethodDelete, path, nil, &response); err != nil || response.Done {
			return err
		}
		still, err := s.read(ctx,
			&httpapi.Schedule{Topic: old.topic, Partition: old.partition, Position: old.position})
		if err == nil && still != nil {
			err = unsettledf("the record was not cancelled, because %s", response.Reason)
		}
		return err
	})
}

// declare sends a recurring record, and reports whether the server has found it to have no effect.
func (s *server) declare(
	ctx context.Context, one *declared, partition int32,
) (isUnchanged bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, remote.ProduceTimeout)
	defer cancel()
	accepted, err := remote.Produce(ctx, s.broker, s.producer, remote.Message{
		Topic: one.topic, Partition: partition, Record: one.fields, Created: s.now(),
	})
	return accepted.Unchanged, err
}
