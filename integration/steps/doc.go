// Command steps runs the project's checks, and remembers which have passed. .ci/run and .ci/test
// start it in the repository root. integration/DESIGN.md describes both.
//
// table.go lists the steps. inputs.go decides which files can change a step's result, and hashes
// them. A pass is recorded under that hash, so it holds in every clone until one of them changes.
package main
