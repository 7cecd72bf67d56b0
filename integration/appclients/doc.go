// Package appclients tests the client libraries in packaging/clients as an application gets them:
// from the npm tarball and the wheel, in a directory outside the checkout.
//
// One table of scenarios runs against both libraries and `chronos queue work`. The test is the
// handler of every job: a worker connects to it, names the job, and waits for a verdict. TestValues
// passes generated values from each language to each. The tests of the manual's workers and the
// benchmark also install the libraries with this package.
//
// TestWorkflowTable plays the scripts in testdata/workflows with each library, and demands the same
// effects and stored values from all. The README there describes their language.
//
// packaging/clients/DESIGN.md has the commands and their options.
package appclients
