package defaults

const (
	// DataDir is where a server keeps its data.
	DataDir = "./data"
	// KafkaAddr is where a server listens for Kafka clients.
	KafkaAddr = "127.0.0.1:9092"
	// HTTPAddr is where a server listens for /health, /metrics and the HTTP API.
	HTTPAddr = "127.0.0.1:8080"
)

// RequestBytesMax is the largest request that a server can be configured to accept. It equals
// Kafka's default request size limit.
const RequestBytesMax = 100 << 20
