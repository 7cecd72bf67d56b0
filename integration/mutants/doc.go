// Command mutants checks that the tests can detect bugs. It enables each fault that package
// log/mutant defines, and requires a named test to fail.
//
// Each package is built once with the build tag mutants, so that a build error cannot count as a
// detection. Each test first runs without a fault and must pass. It then runs up to five times with
// each of its faults, and must report a failure once. A skip, a timeout or an earlier crash of the
// test binary does not count.
//
// If a test does not pass without a fault, or has no result with one, its entire output goes to
// stderr, including the seed. Tests that run the server find its binary, built with the same tag,
// through CHRONOS_BIN.
package main
