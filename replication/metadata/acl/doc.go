// Package acl holds Kafka's access control lists and evaluates them.
//
// A Rule is one ACL. A Set is an immutable, indexed collection of rules, and is part of the
// metadata image. A matching Deny wins over a matching Allow, and an operation that no rule matches
// is denied. Super users and the audit mode belong to package kafkaproto/authz.
package acl
