// Package chronostest runs a ChronosDB server inside a Go test, with a clock that the test can move
// forward. Any Kafka client can connect to it.
//
//	func TestReminder(t *testing.T) {
//		server := chronostest.Start(t)
//		app := startApp(t, server.Addr())
//		app.SignUp("ada") // schedules a reminder with a delay of 14 days
//		server.Advance(14 * 24 * time.Hour)
//		// The reminder is in its topic.
//	}
//
// Each server has its own ports, clock and temporary directory, so tests can run in parallel. It is
// the server of chronos serve --dev, and creates a topic when a client asks for that.
//
// # Time
//
// The server's clock runs at the normal rate, and [Server.Advance] adds to it. Delays count from
// the server's time. Compute an absolute due time from [Server.Now], not from time.Now.
//
// An advance delivers scheduled records, expires scheduled records and message IDs, and ends the
// retry backoffs of share groups. It does not affect retention.ms, group sessions, acquisition
// locks, committed offsets, producers or open transactions, which keep to the real time. Clients
// may stamp records with either time.
//
// # Logs
//
// The server's warnings and errors go to the test's log. Its other recent log lines are added if
// the test fails.
package chronostest
