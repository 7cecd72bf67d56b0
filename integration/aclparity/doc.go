// Package aclparity tests that ChronosDB gives the same authorization verdicts as Apache Kafka with
// its StandardAuthorizer.
//
// Each user has one set of ACLs (users_test.go), and runs the scenarios in testdata/scenarios.txt.
// A verdict is a response reduced to its names, error codes and authorized operations, and to any
// data in a refused item (verdict_test.go). Kafka's verdicts are recorded in testdata/kafka.golden,
// so the test needs no Kafka. differences_test.go lists the intended differences and their reasons.
//
// After you change a user or a scenario, record the verdicts again. This needs Maven and Java 17.
// With -run, only the selected scenarios are recorded.
//
//	go test ./integration/aclparity -aclparity.record
package aclparity
