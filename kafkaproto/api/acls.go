package api

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// checkAuthorizer returns Kafka's error for an ACL request to a broker without an authorizer.
func (s *Service) checkAuthorizer() error {
	if s.o.Authorizer.Mode() == authz.Off {
		return refusef(kerr.SecurityDisabled, "No Authorizer is configured on the broker")
	}
	return nil
}

// DescribeAcls (key 29) lists the ACLs that a filter selects, grouped by resource pattern.
//
// Version notes:
//   - v1: pattern types; v2: flexible; v3: resources of type user
func (s *Service) describeACLs(c *call, r *kmsg.DescribeACLsRequest) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDescribeACLsResponse()
		out.Version = c.Version
		filter := acl.Filter{
			Type: acl.ResourceType(r.ResourceType), Pattern: acl.PatternType(r.ResourcePatternType),
			Name: r.ResourceName, Principal: r.Principal, Host: r.Host,
			Operation: acl.Operation(r.Operation), Permission: acl.Permission(r.PermissionType),
		}
		if err := cmp.Or(s.checkAuthorizer(), filter.Check()); err != nil {
			out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
			return out, nil
		}
		var previous acl.Rule
		for _, rule := range s.o.Replicas.Image().ACLs().Find(filter) {
			if rule.Type != previous.Type || rule.Name != previous.Name || rule.Pattern != previous.Pattern {
				out.Resources = append(out.Resources, kmsg.DescribeACLsResponseResource{
					ResourceType: kmsg.ACLResourceType(rule.Type), ResourceName: rule.Name,
					ResourcePatternType: kmsg.ACLResourcePatternType(rule.Pattern),
				})
			}
			to := &out.Resources[len(out.Resources)-1]
			to.ACLs = append(to.ACLs, kmsg.DescribeACLsResponseResourceACL{
				Principal: rule.Principal, Host: rule.Host, Operation: kmsg.ACLOperation(rule.Operation),
				PermissionType: kmsg.ACLPermissionType(rule.Permission),
			})
			previous = rule
		}
		return out, nil
	}), nil
}

// CreateAcls (key 30) creates all valid ACLs of the request atomically, so an Allow never takes
// effect without a Deny that was sent with it.
func (s *Service) createACLs(c *call, r *kmsg.CreateACLsRequest) (Reply, error) {
	return topicChange{func(*Waiter) (kmsg.Response, error) {
		var change metadata.ChangeACLs
		invalid := make([]error, len(r.Creations))
		for i, from := range r.Creations {
			rule := acl.Rule{
				Type: acl.ResourceType(from.ResourceType), Pattern: acl.PatternType(from.ResourcePatternType),
				Name: from.ResourceName, Principal: from.Principal, Host: from.Host,
				Operation: acl.Operation(from.Operation), Permission: acl.Permission(from.PermissionType),
			}
			invalid[i] = cmp.Or(s.checkAuthorizer(), rule.Check())
			if invalid[i] == nil {
				change.Create = append(change.Create, rule)
			}
		}
		var failed error
		if len(change.Create) > 0 {
			failed = s.o.Replicas.ChangeACLs(func(acl.Set) metadata.ChangeACLs { return change })
		}
		for _, rule := range change.Create {
			c.auditSecurityChange("create ACL: "+rule.String(), failed)
		}
		out := kmsg.NewPtrCreateACLsResponse()
		out.Version, out.Results = c.Version, make([]kmsg.CreateACLsResponseResult, len(r.Creations))
		for i := range out.Results {
			if err := cmp.Or(invalid[i], failed); err != nil {
				out.Results[i].ErrorCode, out.Results[i].ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
			} else {
				out.Results[i].ErrorMessage = c.warnOfPrincipal(r.Creations[i].Principal)
			}
		}
		return out, nil
	}}, nil
}

// warnOfPrincipal logs and returns a warning if an ACL for the principal can match no client. Kafka
// stores such an ACL too. Its clients ignore a message without an error code, and ours show it.
func (c *call) warnOfPrincipal(principal string) *string {
	err := c.s.o.Authenticator.CheckPrincipal(principal)
	if err == nil {
		return nil
	}
	warning := fmt.Sprintf("the ACLs of %q have no effect: %v", principal, err)
	c.s.o.ClientLog.Report(clientlog.Event{
		Message: "an ACL has no effect", Client: c.logClient(), API: c.client.API, Cause: warning,
		Level: zapcore.WarnLevel, Resource: clientlog.NoResource,
	})
	return &warning
}

// DeleteAcls (key 31) atomically deletes the ACLs that any valid filter selects. An ACL appears in
// the result of every filter that selects it.
func (s *Service) deleteACLs(c *call, r *kmsg.DeleteACLsRequest) (Reply, error) {
	return topicChange{func(*Waiter) (kmsg.Response, error) {
		found := make([][]acl.Rule, len(r.Filters))
		failed := s.checkAuthorizer()
		if failed == nil {
			failed = s.o.Replicas.ChangeACLs(func(set acl.Set) (change metadata.ChangeACLs) {
				// A change beyond the limit is rejected, so the search can stop there.
				for i := 0; i < len(r.Filters) && len(change.Delete) <= metadata.ACLChangesMax; i++ {
					found[i] = set.Find(aclFilterOf(&r.Filters[i])) // An invalid filter selects nothing.
					change.Delete = append(change.Delete, found[i]...)
				}
				return change
			})
		}
		out := kmsg.NewPtrDeleteACLsResponse()
		out.Version, out.Results = c.Version, make([]kmsg.DeleteACLsResponseResult, len(r.Filters))
		for i := range out.Results {
			to := &out.Results[i]
			for _, rule := range found[i] {
				c.auditSecurityChange("delete ACL: "+rule.String(), failed)
				to.MatchingACLs = append(to.MatchingACLs, deletedACL(rule))
			}
			if err := cmp.Or(failed, aclFilterOf(&r.Filters[i]).Check()); err != nil {
				to.ErrorCode, to.ErrorMessage, to.MatchingACLs = c.codeOf(err, aboutAll), textOf(err), nil
			}
		}
		return out, nil
	}}, nil
}

func aclFilterOf(f *kmsg.DeleteACLsRequestFilter) acl.Filter {
	return acl.Filter{
		Type: acl.ResourceType(f.ResourceType), Pattern: acl.PatternType(f.ResourcePatternType),
		Name: f.ResourceName, Principal: f.Principal, Host: f.Host,
		Operation: acl.Operation(f.Operation), Permission: acl.Permission(f.PermissionType),
	}
}

func deletedACL(r acl.Rule) kmsg.DeleteACLsResponseResultMatchingACL {
	return kmsg.DeleteACLsResponseResultMatchingACL{
		ResourceType: kmsg.ACLResourceType(r.Type), ResourceName: r.Name,
		ResourcePatternType: kmsg.ACLResourcePatternType(r.Pattern), Principal: r.Principal, Host: r.Host,
		Operation: kmsg.ACLOperation(r.Operation), PermissionType: kmsg.ACLPermissionType(r.Permission),
	}
}

// auditSecurityChange audits a change of users or ACLs. It also audits a failed change, because
// one that timed out can still take effect.
func (c *call) auditSecurityChange(detail string, err error) {
	if err != nil {
		detail = fmt.Sprintf("%s (error: %v)", detail, err)
	}
	c.s.o.Authorizer.Changed(c.client, acl.Alter, acl.OfCluster(), detail)
}
