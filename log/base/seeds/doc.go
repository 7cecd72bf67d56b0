// Package seeds gives random tests their seeds. The seeds are the same in every run, so that an old
// bug cannot fail an unrelated change. `make explore` finds such bugs: it passes fresh seeds with
// -random.seed. A seed that has failed is added to its test for good.
//
// A test takes [New], [Many] or [First]. A test that can run a single history may also have a flag
// of its own, whose name ends in "seed". No other randomness decides what a test does.
//
// [Count], [Stride] and [Long] make tests smaller in a short run, which package testenv defines.
package seeds
