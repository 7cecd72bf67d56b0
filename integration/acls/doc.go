// Package acls tests the ACL checks that involve real group coordinators and several brokers.
package acls
