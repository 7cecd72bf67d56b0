// Package healthcheck implements chronos healthcheck, and the Responder in chronos serve that it
// asks.
//
// The command cannot know the server's addresses, because they may be on the server's command line.
// The two therefore meet at a Unix socket in Linux's abstract namespace, which needs no writable
// directory. The Responder writes one word to each connection, and reads nothing. Like the probes
// over HTTP, it needs no login and tells only the status.
package healthcheck
