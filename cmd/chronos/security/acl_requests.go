package security

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// describeACLs returns the sorted ACLs of a principal, or all ACLs if principal is nil.
func (a admin) describeACLs(ctx context.Context, principal *string) (all []acl.Rule, _ error) {
	response, err := (&kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Principal: principal, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}).RequestWith(ctx, a)
	if err != nil {
		return nil, err
	}
	for _, r := range response.Resources {
		for _, one := range r.ACLs {
			all = append(all, acl.Rule{
				Type: acl.ResourceType(r.ResourceType), Name: r.ResourceName,
				Pattern: acl.PatternType(r.ResourcePatternType), Principal: one.Principal, Host: one.Host,
				Operation: acl.Operation(one.Operation), Permission: acl.Permission(one.PermissionType),
			})
		}
	}
	slices.SortFunc(all, acl.Compare)
	return all, responseError(response.ErrorCode, response.ErrorMessage)
}

func (a admin) createACLs(ctx context.Context, rules []acl.Rule) error {
	for some := range slices.Chunk(rules, requestItemsMax) {
		request := kmsg.NewPtrCreateACLsRequest()
		for _, r := range some {
			request.Creations = append(request.Creations, kmsg.CreateACLsRequestCreation{
				ResourceType: kmsg.ACLResourceType(r.Type), ResourceName: r.Name,
				ResourcePatternType: kmsg.ACLResourcePatternType(r.Pattern), Principal: r.Principal,
				Host: r.Host, Operation: kmsg.ACLOperation(r.Operation),
				PermissionType: kmsg.ACLPermissionType(r.Permission),
			})
		}
		response, err := request.RequestWith(ctx, a)
		if err != nil {
			return err
		}
		for _, result := range response.Results {
			if err := responseError(result.ErrorCode, result.ErrorMessage); err != nil {
				return fmt.Errorf("create ACLs: %w", err)
			}
		}
	}
	return nil
}

// deleteACLs deletes exactly the given rules. Each filter has all its fields set, so it cannot
// match an ACL that the user was not shown.
func (a admin) deleteACLs(ctx context.Context, rules []acl.Rule) error {
	for some := range slices.Chunk(rules, requestItemsMax) {
		request := kmsg.NewPtrDeleteACLsRequest()
		for _, r := range some {
			request.Filters = append(request.Filters, kmsg.DeleteACLsRequestFilter{
				ResourceType: kmsg.ACLResourceType(r.Type), ResourceName: &r.Name,
				ResourcePatternType: kmsg.ACLResourcePatternType(r.Pattern), Principal: &r.Principal,
				Host: &r.Host, Operation: kmsg.ACLOperation(r.Operation),
				PermissionType: kmsg.ACLPermissionType(r.Permission),
			})
		}
		response, err := request.RequestWith(ctx, a)
		if err != nil {
			return err
		}
		for _, result := range response.Results {
			err := responseError(result.ErrorCode, result.ErrorMessage)
			for _, match := range result.MatchingACLs {
				err = cmp.Or(err, responseError(match.ErrorCode, match.ErrorMessage))
			}
			if err != nil {
				return fmt.Errorf("delete ACLs: %w", err)
			}
		}
	}
	return nil
}
