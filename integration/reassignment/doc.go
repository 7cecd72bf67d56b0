// Package reassignment tests the commands that drain and remove brokers and move replicas, with
// real processes under the load of package workload.
//
// TestGrowAndShrink grows three brokers to five and shrinks them to a different three, while it
// kills brokers and commands at random. A seed reproduces its choices, but not their timing. The
// flags -reassignment.rounds and -reassignment.kills make it longer. Its load includes a share
// group.
//
//	go test ./integration/reassignment -v -run GrowAndShrink -timeout 1h \
//		-reassignment.rounds 5 -reassignment.kills 4
package reassignment
