// Package backup creates, lists, opens, verifies and prunes backups. It is a client: it reads cuts
// from a server (package cut), and writes objects to a store (package objectstore).
//
// DESIGN.md has the order of writes and the crash cases, and FORMAT.md specifies the objects.
package backup
