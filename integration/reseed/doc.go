// Command reseed runs every seeded test with fresh random seeds until the time limit. After a
// failure it prints the command that reproduces it, and goes on with the other tests. Runs that
// were invalid because the machine was too busy are counted separately.
//
// It finds the tests by parsing their source. A test is seeded if it uses package log/base/seeds or
// a flag whose name ends in "seed", directly or through a helper. TestEveryRandomTestTakesASeed
// fails if any test is random without a seed.
package main
