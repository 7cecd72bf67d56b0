// Package server runs a ChronosDB server in the calling process, as a single node or as a broker of
// a cluster. It handles no signals and does not exit the process, so a program can run several.
//
//	c := config.Default()
//	c.DataDir, c.KafkaAddr, c.HTTPAddr = dir, "127.0.0.1:0", "127.0.0.1:0"
//	s, err := server.Start(ctx, server.Options{Config: c})
//	if err != nil {
//		return err
//	}
//	defer s.Close() // Until then, clients can connect to s.KafkaAddr().
//
// Start opens the HTTP listener first, so that /health can report the progress of recovery. It then
// opens the peer network, storage, the coordinators, share groups and the Kafka listeners. Close
// transfers a broker's leaderships, drains requests and closes the components in reverse order.
//
// Package config builds the settings from flags, environment and file. Package httpserver serves
// health, metrics and httpapi. Package process reads the resource limits of the machine. Package
// access holds the certificates, the authenticator, the authorizer and the audit log, which all
// listeners share. The server only opens the coordinators and the queues: groups/coordinators and
// groups/queues connect them to the partitions.
//
// dev.go has the server for tests (--dev), whose clock Advance moves forward.
//
// For health checks, the readings files collect the state of each component. Package condition
// assigns the severities, and package health repeats the check every few seconds and logs changes.
// snapshot.go collects the values that package metrics exports to Prometheus. Package
// overview combines the health, traffic and pending records of all brokers for the web console.
package server
