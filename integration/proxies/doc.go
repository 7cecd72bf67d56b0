// Package proxies tests HTTP producers and workers behind nginx and HAProxy. It takes their
// configurations from docs/queues/http-workers.md, and changes only the addresses.
package proxies
