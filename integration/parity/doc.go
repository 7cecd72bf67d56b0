// Package parity tests that ChronosDB responds as Apache Kafka does. A verdict is a response
// reduced to what a test is about. Kafka's verdicts are recorded in testdata/*.golden, so the tests
// need no Kafka.
//
//   - TestACLs compares authorization with Kafka's StandardAuthorizer. Each user has one set of
//     ACLs (users_test.go), and runs the scenarios in testdata/scenarios.txt.
//   - TestJoins sends each kind of newcomer to each kind of group, under each migration policy and
//     with full groups.
//   - TestConfigs describes, sets, reads back and deletes each topic config and group config.
//
// kafkaproto/APIS.md lists the intended differences. For each of its rows, one of the files
// *_differences_test.go says how the verdicts change.
//
// After you change a test's inputs, record the verdicts again. This needs Maven and Java 25. With
// -run, only the selected scenarios are recorded.
//
//	go test ./integration/parity -parity.record
package parity
