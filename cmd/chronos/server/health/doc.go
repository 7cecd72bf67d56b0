// Package health tells probes and people how a server is: /health and the routes below it, and the
// lines of the log about what is wrong.
//
// A Watcher has Figures read every few seconds, lets package condition judge them, writes what is
// due into the log and keeps the Outlook. Probes answers from that, and before and after with what
// the server is busy with. Who starts the Watcher says what is read: nothing here knows the
// server's parts.
package health
