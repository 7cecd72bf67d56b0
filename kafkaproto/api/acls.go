package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// noAuthorizer returns Kafka's error for an ACL request to a broker without an authorizer.
func noAuthorizer() error {
	return refusef(kerr.SecurityDisabled, "No Authorizer is configured on the broker")
}

// DescribeAcls (key 29) always fails with SECURITY_DISABLED, because ACLs are not supported.
//
// Version notes:
//   - v1: pattern types; v2: flexible; v3: resources of type user
func (s *Service) describeACLs(c *call, _ *kmsg.DescribeACLsRequest) (Reply, error) {
	out := kmsg.NewPtrDescribeACLsResponse()
	out.Version = c.Version
	err := noAuthorizer()
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
	return ready{Response: out}, nil
}

// CreateAcls (key 30) rejects each ACL with SECURITY_DISABLED.
func (s *Service) createACLs(c *call, r *kmsg.CreateACLsRequest) (Reply, error) {
	out := kmsg.NewPtrCreateACLsResponse()
	out.Version = c.Version
	err := noAuthorizer()
	code, text := c.codeOf(err, aboutAll), textOf(err)
	for range r.Creations {
		out.Results = append(out.Results, kmsg.CreateACLsResponseResult{
			ErrorCode: code, ErrorMessage: text,
		})
	}
	return ready{out, int64(len(r.Creations)) * elementBytes}, nil
}

// DeleteAcls (key 31) rejects each filter with SECURITY_DISABLED.
func (s *Service) deleteACLs(c *call, r *kmsg.DeleteACLsRequest) (Reply, error) {
	out := kmsg.NewPtrDeleteACLsResponse()
	out.Version = c.Version
	err := noAuthorizer()
	code, text := c.codeOf(err, aboutAll), textOf(err)
	for range r.Filters {
		out.Results = append(out.Results, kmsg.DeleteACLsResponseResult{
			ErrorCode: code, ErrorMessage: text,
		})
	}
	return ready{out, int64(len(r.Filters)) * elementBytes}, nil
}
