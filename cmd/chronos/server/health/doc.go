// Package health serves /health and the routes below it, and logs changes in the server's health.
//
// A Watcher collects Stats every few seconds, evaluates them with package condition, logs the
// changes and keeps the latest Result. Probes serves that result over HTTP. During startup and
// shutdown, Probes reports the current phase instead. The caller of StartWatcher supplies the
// function that collects the Stats, so this package does not depend on the server's components.
package health
