// Package authz decides what a client may do. The Kafka APIs and the HTTP API share one Authorizer.
//
// The Authorizer adds super users, the authorization mode and the audit log to the rules of package
// acl. Each check reads the current ACLs, so a change applies at once to open connections. There is
// no cache of verdicts, because a check is only a few binary searches and does not allocate.
package authz
