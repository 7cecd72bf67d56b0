// Package apitest provides in-memory backends for tests of the HTTP API and of the commands that
// call it. They implement ordering, filters, paging and repeated commands, and support fault
// injection.
package apitest
