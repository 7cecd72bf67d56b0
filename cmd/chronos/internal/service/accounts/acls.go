package accounts

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// ACLsAtOnce limits the ACLs in one request, which may not exceed 1 MiB. The broker applies each
// request atomically.
const ACLsAtOnce = 250

// ResourceWords has the name of each resource type in messages and on the command line.
var ResourceWords = map[acl.ResourceType]string{
	acl.Topic: "topic", acl.Group: "group", acl.Cluster: "cluster", acl.User: "user",
	acl.TransactionalID: "transactional-id", acl.DelegationToken: "delegation-token",
}

var topicCharacters = regexp.MustCompile(`^[a-zA-Z0-9._-]+$`)

// FormatOperations joins the names of operations with commas.
func FormatOperations(all []acl.Operation) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(all), "[]"), " ", ", ")
}

// CheckEffect rejects a rule that no request can match. Kafka's API accepts such a rule, so the
// check does not apply to deletions.
func CheckEffect(r acl.Rule) error {
	isWildcard := r.Name == acl.Wildcard && r.Pattern == acl.Literal
	_, notAddr := netip.ParseAddr(r.Host)
	_, notRange := netip.ParsePrefix(r.Host)
	operations := r.Type.Operations()
	if r.Type == acl.Cluster {
		operations = append(operations, acl.Read) // It permits backups, which Kafka does not have.
	}
	switch {
	case r.Type == acl.Topic && !isWildcard && !topicCharacters.MatchString(r.Name):
		return fmt.Errorf("%q matches no topic; want * alone, or one name or prefix of letters, "+
			"digits, '.', '_' and '-'", r.Name)
	case r.Operation != acl.All && !slices.Contains(operations, r.Operation):
		return fmt.Errorf("%s does not apply to a %s; want one of %s", r.Operation,
			ResourceWords[r.Type], FormatOperations(operations))
	case r.Host != acl.Wildcard && notAddr != nil && notRange != nil:
		return fmt.Errorf("host %q matches no client; want an IP address or a CIDR range", r.Host)
	}
	return r.Check()
}

// DescribeACLs returns the sorted ACLs of a principal, or all ACLs if principal is nil.
func (c Client) DescribeACLs(ctx context.Context, principal *string) (all []acl.Rule, _ error) {
	response, err := (&kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Principal: principal, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}).RequestWith(ctx, c.Broker)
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
	return all, c.ErrorOf(response.ErrorCode, response.ErrorMessage)
}

// CreateACLs stores the rules. It skips those that exist. It returns the broker's warnings.
func (c Client) CreateACLs(ctx context.Context, rules []acl.Rule) (warnings []string, _ error) {
	for some := range slices.Chunk(rules, ACLsAtOnce) {
		request := kmsg.NewPtrCreateACLsRequest()
		for _, r := range some {
			request.Creations = append(request.Creations, kmsg.CreateACLsRequestCreation{
				ResourceType: kmsg.ACLResourceType(r.Type), ResourceName: r.Name,
				ResourcePatternType: kmsg.ACLResourcePatternType(r.Pattern), Principal: r.Principal,
				Host: r.Host, Operation: kmsg.ACLOperation(r.Operation),
				PermissionType: kmsg.ACLPermissionType(r.Permission),
			})
		}
		response, err := request.RequestWith(ctx, c.Broker)
		if err != nil {
			return nil, err
		}
		for _, result := range response.Results {
			if err := c.ErrorOf(result.ErrorCode, result.ErrorMessage); err != nil {
				return nil, fmt.Errorf("create ACLs: %w", err)
			}
			if text := result.ErrorMessage; text != nil && *text != "" {
				warnings = append(warnings, *text)
			}
		}
	}
	return slices.Compact(warnings), nil
}

// DeleteACLs deletes exactly the given rules. Each filter has all its fields set, so it cannot
// match an ACL that the user was not shown.
func (c Client) DeleteACLs(ctx context.Context, rules []acl.Rule) error {
	for some := range slices.Chunk(rules, ACLsAtOnce) {
		request := kmsg.NewPtrDeleteACLsRequest()
		for _, r := range some {
			request.Filters = append(request.Filters, kmsg.DeleteACLsRequestFilter{
				ResourceType: kmsg.ACLResourceType(r.Type), ResourceName: &r.Name,
				ResourcePatternType: kmsg.ACLResourcePatternType(r.Pattern), Principal: &r.Principal,
				Host: &r.Host, Operation: kmsg.ACLOperation(r.Operation),
				PermissionType: kmsg.ACLPermissionType(r.Permission),
			})
		}
		response, err := request.RequestWith(ctx, c.Broker)
		if err != nil {
			return err
		}
		for _, result := range response.Results {
			err := c.ErrorOf(result.ErrorCode, result.ErrorMessage)
			for _, match := range result.MatchingACLs {
				err = cmp.Or(err, c.ErrorOf(match.ErrorCode, match.ErrorMessage))
			}
			if err != nil {
				return fmt.Errorf("delete ACLs: %w", err)
			}
		}
	}
	return nil
}
