package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file tests whether advertised addresses lead to their brokers.

// advertisement is the address that Kafka clients get for a broker.
type advertisement struct {
	node int32
	addr string
}

func joinAddr(host string, port int32) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

func advertisedIn(known *kmsg.MetadataResponse) (all []advertisement) {
	for _, b := range known.Brokers {
		all = append(all, advertisement{b.NodeID, joinAddr(b.Host, b.Port)})
	}
	return all
}

func clusterIDOf(known *kmsg.MetadataResponse) string { return *cmp.Or(known.ClusterID, new("")) }

// AddressRemedy says what to do about an AddressError.
const AddressRemedy = "set the broker's --advertised-addr, or --advertised-listeners for a named " +
	"listener, to an address at which its clients reach it"

// AddressError reports that an advertised address does not lead to its broker.
type AddressError struct {
	advertisement
	cause error
}

// These are causes of an AddressError, besides the errors of the network and of a login.
var (
	errOtherCluster = errors.New("another cluster")
	errOtherBroker  = errors.New("another broker")
	errSilent       = errors.New("no response")
)

// IsTaken reports whether another server responds at the address.
func (e *AddressError) IsTaken() bool {
	return errors.Is(e.cause, errOtherCluster) || errors.Is(e.cause, errOtherBroker)
}

// IsWrongAnywhere reports whether the address is taken, and no port mapping explains that. In a
// container, the host's port for one broker can be the inner port of another.
func (e *AddressError) IsWrongAnywhere() bool {
	host, _, _ := net.SplitHostPort(e.addr)
	mayBeMapped := errors.Is(e.cause, errOtherBroker) && flagvalue.IsLoopback(host)
	return e.IsTaken() && !mayBeMapped
}

// Summary returns the message without the remedy.
func (e *AddressError) Summary() string {
	finding := fmt.Sprintf("which is unreachable from here (%v)", e.cause)
	if e.IsTaken() {
		finding = fmt.Sprintf("but %v responds there", e.cause)
	}
	return output.Graphic(fmt.Sprintf("broker %d advertises %s, %s", e.node, e.addr, finding))
}

// Error returns the message.
func (e *AddressError) Error() string { return e.Summary() + "; " + AddressRemedy }

// Unwrap also makes the error a forbidden dial, which kgo returns at once. It retries other failed
// dials, and then reports only that the connection has died.
func (e *AddressError) Unwrap() []error { return []error{service.ErrMisadvertised, syscall.EPERM} }

// inspect reads the metadata over a new connection to b, which it then passes to more, unless that
// is nil. The timeout also covers the handshake, which no request's context does.
func (b Broker) inspect(
	ctx context.Context, timeout time.Duration, more func(context.Context, *kgo.Broker),
	opts ...kgo.Opt,
) (*kmsg.MetadataResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	client, err := b.NewClient("chronos-bootstrap", append(opts, kgo.WithContext(ctx))...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	seed := client.SeedBrokers()[0]
	known, err := service.Metadata(ctx, seed)
	if isHangUp(err) { // See firstMechanism.
		known, err = service.Metadata(ctx, seed)
	}
	if deadline, _ := ctx.Deadline(); err != nil && !clock.Real().Now().Before(deadline) {
		return nil, errSilent
	}
	if err == nil && more != nil {
		more(ctx, seed)
	}
	return known, err
}

// firstInspected returns the first bootstrap broker that responds, and its metadata.
func (t target) firstInspected(
	ctx context.Context, timeout time.Duration,
) (Broker, *kmsg.MetadataResponse, error) {
	type response struct {
		addr  string
		known *kmsg.MetadataResponse
	}
	r, err := firstSuccess(ctx, t.Bootstrap, func(ctx context.Context, addr string) (response, error) {
		known, err := t.broker(addr).inspect(ctx, timeout, nil)
		if err == nil {
			err = checkContact(known)
		}
		return response{addr, known}, err
	})
	return t.broker(r.addr), r.known, err
}

// wrongAmong dials all addresses at once, and returns those that do not lead to their brokers.
func (t target) wrongAmong(
	ctx context.Context, timeout time.Duration, clusterID string, all []advertisement,
) []*AddressError {
	wrong := make([]*AddressError, len(all))
	task.Each(len(all), len(all), func(i int) {
		if err := t.identify(ctx, timeout, clusterID, all[i]); err != nil {
			wrong[i] = &AddressError{all[i], err}
		}
	})
	return slices.DeleteFunc(wrong, func(e *AddressError) bool { return e == nil })
}

func (t target) identify(
	ctx context.Context, timeout time.Duration, clusterID string, a advertisement,
) error {
	isOtherNode := false
	known, err := t.broker(a.addr).inspect(ctx, timeout, func(ctx context.Context, b *kgo.Broker) {
		response, err := (&kmsg.ApiVersionsRequest{
			ClientSoftwareName: "chronos", ClientSoftwareVersion: "1", ClusterID: &clusterID, NodeID: a.node,
		}).RequestWith(ctx, b)
		isOtherNode = err == nil && response.ErrorCode == kerr.RebootstrapRequired.Code
	})
	op, isOp := errors.AsType[*net.OpError](err)
	switch {
	case isOp:
		return op.Err // Its own text repeats the address.
	case isHangUp(err):
		return errors.New("the connection is closed")
	case err != nil:
		return err
	case clusterIDOf(known) != clusterID:
		return errOtherCluster
	case isOtherNode:
		return errOtherBroker
	default:
		return nil
	}
}
