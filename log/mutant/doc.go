// Package mutant lists deliberate bugs that the tests must detect. Each is guarded by a call of
// [On] in the product code.
//
// With the build tag mutants, the environment variable CHRONOS_MUTANT enables one bug by name, for
// example CHRONOS_MUTANT=no-fsync. `make mutants` then expects a specific test to fail. Without the
// tag, [On] is always false and the compiler removes the faulty branch, so a released binary cannot
// be made to misbehave.
package mutant
