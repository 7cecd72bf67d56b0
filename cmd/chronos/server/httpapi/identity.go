package httpapi

// A command that has only Kafka addresses finds the HTTP API through these two names.
const (
	// ListenerConfig is the read-only broker config that holds the HTTP listener's bound address.
	ListenerConfig = "chronos.http.listener"
	// IdentityHeader is the response header that holds the server's Identity, once the server
	// accepts Kafka clients.
	IdentityHeader = "Chronos-Broker"
)

// Identity returns the value of IdentityHeader for a broker or a single node.
func Identity(clusterID, nodeID string) string { return clusterID + "/" + nodeID }
