package httpauth

import "github.com/chronosdb/chronosdb/kafkaproto/audit"

// ConnectionEnded audits that the server has closed a connection because of its certificate.
func (g *Gate) ConnectionEnded(remote string, cause error) {
	g.o.Audit.LoginFailed(audit.Client{Addr: parseAddr(remote), Listener: listenerName}, cause.Error())
}
