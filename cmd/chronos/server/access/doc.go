// Package access builds a server's certificates, authenticator, authorizer and audit log from its
// settings. The Kafka listeners and the HTTP API share them.
//
// They are opened before storage, because the HTTP listener serves during recovery. They see no
// stored users or ACLs until Control.UseMetadata, because a broker that has been down may still
// hold a deleted user or ACL. Until then only super users have any permission.
package access
