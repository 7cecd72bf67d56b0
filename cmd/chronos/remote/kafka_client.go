package remote

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// metadataRetry is the pause before asking again for a topic that is just being created.
const metadataRetry = 50 * time.Millisecond

// RequestRetries is how often a request is sent again when its connection breaks or is refused.
const RequestRetries = 3

// NewKafkaClient returns a client for a command, which does not try for long.
func NewKafkaClient(addr, id string, more ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.ClientID(id), kgo.RequestRetries(RequestRetries),
		kgo.RetryBackoffFn(func(int) time.Duration { return metadataRetry }),
	}, more...)...)
}
