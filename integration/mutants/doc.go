// Command mutants checks that the tests can detect bugs. A mutant is a deliberate bug, such as a
// missing fsync. The command enables each mutant in turn, and requires its tests to fail. Run it in
// the repository root.
//
// Mutants test judges: models, oracles, simulations and assertions, which could pass without
// checking anything. A test of one example needs none, because its author has seen it fail.
//
// # The catalog
//
// The files in the directory catalog describe the mutants:
//
//	mutant allow-without-rule
//	> It allows a request that no rule matches.
//	test replication/metadata/acl TestModel
//	edit replication/metadata/acl/decide.go
//	- return q.allow != nil, q.allow
//	+ return q.allow != nil || mutant.On("allow-without-rule"), q.allow
//
// A mutant may have several tests and several edits. A test is a directory and a name, which is
// TestA/b for a subtest. With "assert" in place of "test", the test is built with the tag
// assertions, and must stop at a broken invariant. A line that begins with # is a comment.
//
// An edit removes its - lines, adds its + lines, and keeps its = lines, which only locate it. The
// - and = lines together must match exactly one run of whole lines in the file. Indentation, blank
// lines and comment lines are ignored. While its switch is off, an edit must change no behavior.
//
// Every edit is matched against the unchanged file, and only one may remove a given line. Mutants
// that change the same line therefore share one edit, which has the switches of all of them.
//
// If you change a line that an edit quotes, go test ./integration/mutants names the entry. Update
// it, and run make mutants ARGS='-only NAME -v'.
//
// # A run
//
// All edits are applied to temporary copies, which go build -overlay compiles in place of the
// originals, with the caller's GOFLAGS. Each package is built once, so a build error cannot count
// as a detection. The environment variable CHRONOS_MUTANT then turns on one switch. Package mutant
// exists only in the overlay, so a file in the repository that imports it does not compile.
//
// Each test first runs without a mutant and must pass. It then runs up to five times with each of
// its mutants, and must report a failure once. A skip, a timeout or an earlier crash of the test
// binary does not count.
//
// If a test does not pass without a mutant, or has no result with one, its entire output goes to
// stderr, including the seed. Tests that run the server find its binary, built with the same
// overlay, through CHRONOS_BIN.
package main
