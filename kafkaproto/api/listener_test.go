package api_test

import "github.com/chronosdb/chronosdb/kafkaproto/api"

func listenerAt(host string, port int32) []api.Listener {
	return []api.Listener{{Name: "default", Host: host, Port: port}}
}
