package remote

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Named is one of several clusters of a command. Neither the environment nor the current profile
// applies to it, so the credentials of one cluster never reach another.
type Named struct {
	target target
	watch  *addressWatch
}

// NamedBy resolves the value of a flag, which has bootstrap addresses or the name of a profile.
// warn is told of wrong advertised addresses.
func NamedBy(flag, value string, warn func(error)) (n Named, err error) {
	switch value = strings.TrimSpace(value); {
	case value == "":
		return n, usage.Errorf("%s is required; give HOST:PORT or the name of a profile", flag)
	case strings.ContainsAny(value, ":,"):
		if err := flagvalue.Brokers(&n.target.Bootstrap).Set(value); err != nil {
			return n, usage.Errorf("%s %q: %v", flag, value, err)
		}
	default:
		n.target, err = fromProfile(value, flag+", where an address needs a port")
		if err != nil {
			return n, err
		}
	}
	n.target.credentials.flag = flag
	err = n.target.credentials.load()
	n.watch = newAddressWatch(n.target, clock.Real(), func(err error) {
		warn(fmt.Errorf("%s: %w", flag, err))
	})
	return n, err
}

// NewStreamClient is like that of Broker, but the client knows all bootstrap addresses.
func (n Named) NewStreamClient(id string, more ...kgo.Opt) (*kgo.Client, error) {
	all := append([]kgo.Opt{kgo.SeedBrokers(n.target.Bootstrap...)}, more...)
	b := n.target.broker(n.target.Bootstrap[0])
	b.watch = n.watch
	return b.NewStreamClient(id, all...)
}

// Explain adds the remedy to a failure of TLS or of the login, and reports whether it is one.
func (n Named) Explain(ctx context.Context, failure error) (isFinal bool, _ error) {
	if service.IsAnswer(failure) && n.target.credentials.classify("", failure) == nil {
		return false, failure
	}
	if err := n.target.broker(n.target.Bootstrap[0]).diagnose(ctx, failure); err != nil {
		return true, err
	}
	return false, failure
}
