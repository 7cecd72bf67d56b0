package acl

import "strconv"

// The values of these types are those of the Kafka protocol, and are stored on disk.
type (
	// ResourceType is the kind of resource that a rule protects.
	ResourceType int8
	// PatternType says how a rule's name is compared with a resource's name.
	PatternType int8
	// Operation is an action on a resource.
	Operation int8
	// Permission says whether a rule allows or denies.
	Permission int8
)

// These are the resource types. AnyResource occurs only in filters.
const (
	AnyResource ResourceType = iota + 1
	Topic
	Group
	Cluster
	TransactionalID
	DelegationToken
	User
)

// These are the pattern types. AnyPattern and Match occur only in filters.
const (
	AnyPattern PatternType = iota + 1
	Match
	Literal
	Prefixed
)

// These are the operations. AnyOperation occurs only in filters.
const (
	AnyOperation Operation = iota + 1
	All
	Read
	Write
	Create
	Delete
	Alter
	Describe
	ClusterAction
	DescribeConfigs
	AlterConfigs
	IdempotentWrite
	CreateTokens
	DescribeTokens
	TwoPhaseCommit
)

// These are the permissions. AnyPermission occurs only in filters.
const (
	AnyPermission Permission = iota + 1
	Deny
	Allow
)

// String returns Kafka's name of the resource type.
func (t ResourceType) String() string {
	return nameOf(t, "Any", "Topic", "Group", "Cluster", "TransactionalId", "DelegationToken", "User")
}

// String returns Kafka's name of the pattern type.
func (t PatternType) String() string { return nameOf(t, "Any", "Match", "Literal", "Prefixed") }

// String returns Kafka's name of the operation.
func (o Operation) String() string {
	return nameOf(o, "Any", "All", "Read", "Write", "Create", "Delete", "Alter", "Describe",
		"ClusterAction", "DescribeConfigs", "AlterConfigs", "IdempotentWrite", "CreateTokens",
		"DescribeTokens", "TwoPhaseCommit")
}

// String returns Kafka's name of the permission.
func (p Permission) String() string { return nameOf(p, "Any", "Deny", "Allow") }

func nameOf[T ~int8](value T, names ...string) string {
	if value < 1 || int(value) > len(names) {
		return "Unknown(" + strconv.Itoa(int(value)) + ")"
	}
	return names[value-1]
}

// Operations returns the operations that apply to resources of this type.
func (t ResourceType) Operations() []Operation {
	switch t {
	case Topic:
		return []Operation{Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs}
	case Group:
		return []Operation{Read, Delete, Describe, DescribeConfigs, AlterConfigs}
	case Cluster:
		return []Operation{
			Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite,
		}
	case TransactionalID:
		return []Operation{Write, Describe, TwoPhaseCommit}
	case DelegationToken:
		return []Operation{Describe}
	case User:
		return []Operation{CreateTokens, DescribeTokens}
	default:
		return nil
	}
}

// implies reports whether an Allow of o also allows another operation.
func (o Operation) implies(other Operation) bool {
	return other == Describe && (o == Read || o == Write || o == Delete || o == Alter) ||
		other == DescribeConfigs && o == AlterConfigs
}
