package api

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/audit"
)

// DirectRequest is a Kafka request of a client that has authenticated by another protocol.
type DirectRequest struct {
	Client       audit.Client
	Key, Version int16
	// Body is encoded, so that it passes the same checks as the body of a connection's request.
	Body []byte
}

// Do runs a request without a connection, with the ACL checks and audit lines of its API. It serves
// admin APIs and OffsetCommit. It must not be used for APIs that need the state of a connection,
// such as Produce, Fetch and those of SASL. Its errors are those of Start, or the error of ctx.
func (s *Service) Do(ctx context.Context, d DirectRequest) (kmsg.Response, error) {
	r, known := s.rows[d.Key]
	if !known || d.Version < r.servedFrom() || d.Version > r.max {
		return nil, fmt.Errorf("%w: %s version %d", ErrRefused, nameOf(d.Key), d.Version)
	}
	session := &Session{
		Client: d.Client, clientHost: d.Client.Addr.String(), isDirect: true,
		order: newOrder(),
	}
	request := kmsg.RequestForKey(d.Key)
	request.SetVersion(d.Version)
	if err := r.decode(request, d.Body, session, len(d.Body)); err != nil {
		return nil, err
	}
	h := Header{Key: d.Key, Version: d.Version, ClientID: d.Client.ClientID}
	c := &call{s: s, ctx: ctx, session: session, client: d.Client, Header: h}
	reply, err := s.dispatch(r, c, request)
	if err != nil {
		return nil, err
	}
	w := &Waiter{Ctx: ctx, Clock: s.o.Clock}
	switch reply := reply.(type) {
	case deferredReply:
		return reply(w)
	case topicChange:
		return reply.deferredReply(w)
	case promise:
		select {
		case response := <-reply.result:
			return response, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	default:
		return nil, fmt.Errorf("%w: %s needs a connection", ErrRefused, r.name)
	}
}
