package api

import "github.com/twmb/franz-go/pkg/kmsg"

// dispatch passes a decoded request to its handler.
func (s *Service) dispatch(r row, c *call, request kmsg.Request) (Reply, error) {
	return r.handle(s, c, request)
}
