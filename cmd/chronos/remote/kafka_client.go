package remote

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// metadataRetry is the backoff between retries, for example of a metadata request for a topic that
// is being created.
const metadataRetry = 50 * time.Millisecond

// RequestRetries is the number of times that a request is retried when its connection breaks or is
// refused.
const RequestRetries = 3

// NewKafkaClient returns a client with few retries and a short backoff, so that a command fails
// quickly.
func NewKafkaClient(addr, id string, more ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.ClientID(id), kgo.RequestRetries(RequestRetries),
		kgo.RetryBackoffFn(func(int) time.Duration { return metadataRetry }),
	}, more...)...)
}
