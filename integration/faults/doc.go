// Package faults runs a mixed workload on three broker processes while it kills or freezes them,
// corrupts their files or partitions their network. It then compares the responses that clients
// received with the final contents of each replica.
//
// Package workload has the clients and the oracles, and explains the letter at the start of each
// failure message.
//
// Each fault scenario is one entry of the table rows. With -short=false, go test runs a few of
// them, and make faults runs all.
//
// TestApplications checks the guarantees as applications see them, through franz-go, librdkafka and
// the Java client with their default timeouts, with and without TLS. One event adds producers with
// short timeouts. The events are in the table lanes, and the oracles in package workload/apps.
// make faults runs it too.
// With -short=false, go test runs a short form with librdkafka alone.
//
// # Options
//
// With -faults.all or -faults.clients, the tests limit the time of each recovery, and need the
// machine to themselves.
//
// make faults prints the longest stalls. It needs pip, a JDK, Maven and root, because each broker
// gets a network namespace. Without root, ARGS=-faults.loopback runs the scenarios that need no
// network partition. -faults.rounds and -faults.hold lengthen some scenarios. This selects one, and
// its size:
//
//	make faults ARGS='-run TestRows/^35 -faults.timers 1000000'
//
// The next command takes the three libraries through 40 of each outage of a broker, and five of
// each change and limit. The oracles require what each producer's settings promise.
// -run TestApplications/full_disks selects one kind, and -artifacts keeps the libraries' logs.
//
//	make faults ARGS='-run TestApplications -faults.outages 40 -faults.others 5'
//
// make clients runs franz-go, sarama, kafka-go, librdkafka, kcat and the Java client against three
// brokers. It kills partition leaders, coordinators and the metadata leader, between test steps and
// at random moments. It also stops the brokers thirty times with SIGTERM, under clients with
// default settings, which must see no error. Package shareclients has its tests of share groups.
package faults
