package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// transactionTimeout is how long a dead instance without a successor blocks the consumers.
	transactionTimeout     = 30 * time.Second
	transactionCoordinator = 1
)

// explicitTransactions selects the requests in which the client adds partitions itself. Every
// broker with transactions has them.
func explicitTransactions() kgo.Opt {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.Produce.Int16(), 11)
	versions.SetMaxKeyVersion(kmsg.AddPartitionsToTxn.Int16(), 3)
	versions.SetMaxKeyVersion(kmsg.EndTxn.Int16(), 4)
	return kgo.MaxVersions(versions)
}

// transactions is one epoch of a transactional ID. It must not be used after an error. A nil value
// does nothing.
type transactions struct {
	clock       clock.Clock
	client      *kgo.Client
	coordinator kmsg.Requestor // nil until it is found
	id          string
	producer    int64
	epoch       int16
	added       map[*lane]bool // to the open transaction
	// isSpent is set once a request was repeated without a response. The original could still arrive
	// and end a later transaction, so the epoch may only finish the open one.
	isSpent bool
}

// fence ends the transaction of any earlier epoch, and begins a new epoch.
func fence(
	ctx context.Context, client *kgo.Client, id string, c clock.Clock,
) (*transactions, error) {
	t := &transactions{clock: c, client: client, id: id, producer: -1, added: map[*lane]bool{}}
	err := t.retry(ctx, "use the transactional ID", func() (int16, error) {
		request := kmsg.NewPtrInitProducerIDRequest()
		request.TransactionalID = &id
		request.TransactionTimeoutMillis = int32(transactionTimeout.Milliseconds())
		response, err := request.RequestWith(ctx, t.coordinator)
		if err != nil {
			return 0, err
		} else if response.ErrorCode == 0 {
			t.producer, t.epoch = response.ProducerID, response.ProducerEpoch
		}
		return response.ErrorCode, nil
	})
	if errors.Is(err, kerr.TransactionalIDAuthorizationFailed) {
		err = fmt.Errorf("%w; grant Write on it, or accept duplicates with --at-least-once", err)
	} else if err != nil && !isPassing(err) && !errors.As(err, new(net.Error)) {
		err = fmt.Errorf("%w; if the target cannot offer transactions, use --at-least-once", err)
	}
	return t, err
}

// isPassing reports whether a broker's response asks for another attempt.
func isPassing(err error) bool {
	return kerr.IsRetriable(err) && !errors.Is(err, kerr.CorruptMessage) ||
		errors.Is(err, kerr.ConcurrentTransactions)
}

// retry repeats a request while the coordinator moves or is ending a transaction, until ctx ends.
// A fence that gets no response is not repeated, because its member may have been deposed since.
func (t *transactions) retry(ctx context.Context, step string, try func() (int16, error)) error {
	for pause := time.Millisecond; ; pause = min(pause*3/2, heartbeatInterval) {
		code, err := t.find(ctx)
		if err == nil && code == 0 {
			code, err = try()
			t.isSpent = t.isSpent || err != nil
		}
		mayRepeat := t.producer >= 0 && !service.IsAnswer(err)
		if err != nil {
			err = fmt.Errorf("cannot %s %s: %w", step, t.id, err)
		} else {
			err = service.Refused(step, t.id, code, nil)
			mayRepeat = isPassing(err)
		}
		if !mayRepeat || !task.Sleep(t.clock, pause, ctx.Done()) {
			return err
		}
		if !errors.Is(err, kerr.ConcurrentTransactions) {
			t.coordinator, pause = nil, max(pause, backoff.Min)
		}
	}
}

// find looks the coordinator up, unless it is known.
func (t *transactions) find(ctx context.Context) (code int16, _ error) {
	if t.coordinator != nil {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	request := kmsg.FindCoordinatorRequest{
		CoordinatorType: transactionCoordinator, CoordinatorKey: t.id,
	}
	found, err := request.RequestWith(ctx, t.client)
	if err != nil {
		return 0, err
	} else if found.ErrorCode == 0 {
		t.coordinator = broker(t.client, found.NodeID)
	}
	return found.ErrorCode, nil
}

// add makes the partitions of lanes part of the open transaction, or begins one with them.
func (t *transactions) add(ctx context.Context, lanes []*lane) error {
	if t == nil {
		return nil
	}
	missing := map[string][]int32{}
	for _, l := range lanes {
		if !t.added[l] {
			t.added[l], missing[l.topic] = true, append(missing[l.topic], l.partition)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	request := kmsg.AddPartitionsToTxnRequest{
		TransactionalID: t.id, ProducerID: t.producer, ProducerEpoch: t.epoch,
	}
	for name, partitions := range missing {
		request.Topics = append(request.Topics,
			kmsg.AddPartitionsToTxnRequestTopic{Topic: name, Partitions: partitions})
	}
	return t.retry(ctx, "begin a transaction of", func() (code int16, _ error) {
		response, err := request.RequestWith(ctx, t.coordinator)
		if err != nil {
			return 0, err
		}
		for _, topic := range response.Topics {
			for _, p := range topic.Partitions {
				if p.ErrorCode == kerr.TopicAuthorizationFailed.Code {
					return 0, service.Refused("write to topic", topic.Topic, p.ErrorCode, nil)
				} else if p.ErrorCode != 0 && (code == 0 || p.ErrorCode != kerr.OperationNotAttempted.Code) {
					code = p.ErrorCode
				}
			}
		}
		return code, nil
	})
}

func (t *transactions) end(ctx context.Context, commit bool) error {
	if t == nil {
		return nil
	}
	clear(t.added)
	request := kmsg.EndTxnRequest{
		TransactionalID: t.id, ProducerID: t.producer, ProducerEpoch: t.epoch, Commit: commit,
	}
	return t.retry(ctx, "end a transaction of", func() (int16, error) {
		response, err := request.RequestWith(ctx, t.coordinator)
		if err != nil {
			return 0, err
		}
		return response.ErrorCode, nil
	})
}
