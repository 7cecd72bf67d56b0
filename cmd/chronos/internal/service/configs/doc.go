// Package configs reads and changes the configs of topics, groups and brokers with Kafka requests.
// The server validates the values. Its refusals wrap a *service.Error.
package configs
